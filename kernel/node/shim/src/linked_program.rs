//! The program of the binary that a shim is a part of, if the shim was forked from a [`template`](crate::template). A
//! container's process calls it and executes nothing, so it keeps sharing the template's pages.
#![allow(unsafe_code)] // It replaces the environment and closes descriptors, as `execve` does.
use crate::{
    error::{ErrorContext, SetupError},
    protocol::{ContainerSpec, Rootfs},
    sys::{self, ThreadIdAddress},
};
use std::{convert::Infallible, ffi::CString, fs, os::unix::fs::MetadataExt, panic::catch_unwind};

/// Runs a program with these arguments, its path first, and returns its exit code.
pub type Main = fn(&[String]) -> u8;

/// Exit code of a Rust program that panics.
const PANIC_CODE: u8 = 101;

#[derive(Clone, Copy)]
pub struct LinkedProgram {
    main: Main,
    pub thread_id: ThreadIdAddress,
}

impl LinkedProgram {
    /// Returns `None` if a cloned process could not use threads. The program is then executed.
    pub fn new(main: Main) -> Option<LinkedProgram> {
        ThreadIdAddress::find().map(|thread_id| LinkedProgram { main, thread_id })
    }

    /// Runs the program in the state in which `execve` would leave this process, and exits with its code.
    ///
    /// # Safety
    /// The process must have one thread.
    pub unsafe fn run(self, args: &[String], env: &[CString]) -> Result<Infallible, SetupError> {
        // SAFETY: the caller guarantees one thread.
        unsafe { sys::replace_environment(env) }.doing(|| "cannot set the environment".to_owned())?;
        sys::ignore_broken_pipes();
        // SAFETY: once they are closed, the only thread exits without returning to their owners.
        unsafe { sys::close_from(3) }.doing(|| "cannot close the shim's descriptors".to_owned())?;

        let main = self.main;
        // A panic must not unwind the shim's frames, whose descriptors are closed.
        let code = catch_unwind(|| main(args)).unwrap_or(PANIC_CODE);
        std::process::exit(code.into())
    }
}

/// Returns whether a container runs this process's own binary. After an upgrade the path names another file, which must
/// be executed: the agent has compiled the component for that one. An AppArmor profile needs `execve` too.
pub fn is_program_of(spec: &ContainerSpec) -> bool {
    let file = |path: &str| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    let is_own = |path: &String| file(path).is_some_and(|named| Some(named) == file("/proc/self/exe"));
    spec.rootfs == Rootfs::Host && spec.apparmor_profile.is_none() && spec.args.first().is_some_and(is_own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_file_of_the_node_is_not_executed() {
        let of = |path: &str| ContainerSpec {
            args: vec![path.to_owned()],
            ..ContainerSpec::default()
        };
        let own = of(std::env::current_exe().unwrap().to_str().unwrap());
        assert!(is_program_of(&own));
        assert!(!is_program_of(&of("/bin/sh")) && !is_program_of(&of("/missing")));
        let (mut confined, mut of_image) = (own.clone(), own);
        confined.apparmor_profile = Some("strict".to_owned());
        of_image.rootfs = Rootfs::Overlay {
            lower: Vec::new(),
            upper: "upper".into(),
            work: "work".into(),
        };
        assert!(!is_program_of(&confined) && !is_program_of(&of_image));
    }
}
