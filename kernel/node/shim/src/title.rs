//! The name and the command line of a forked process, which would otherwise be those of its parent. `ps` shows them, and
//! tools find the processes of a node by them.
use crate::process;
use std::{ffi::CString, fs::File, os::unix::fs::FileExt};

/// The memory of this process, with the address and the length of its command line.
pub struct Title(Option<(File, (u64, usize))>);

impl Title {
    pub fn open() -> Title {
        let memory = File::options().write(true).open("/proc/self/mem");
        Title(memory.ok().zip(process::own_arguments()))
    }

    /// Replaces both, as far as the kernel allows. The command line is cut to the length of the one that was executed, and
    /// `std::env::args` is useless afterwards.
    pub fn set(&self, words: &[impl AsRef<str>]) {
        let program = words.first().and_then(|path| path.as_ref().rsplit('/').next());
        if let Some(name) = program.and_then(|name| CString::new(name).ok()) {
            let _ = rustix::thread::set_name(&name);
        }
        if let Some((memory, (start, length))) = &self.0 {
            let _ = memory.write_all_at(&command_line(words, *length), *start);
        }
    }
}

/// Returns `length` bytes. The last is zero, because the kernel would otherwise show the environment too.
fn command_line(words: &[impl AsRef<str>], length: usize) -> Vec<u8> {
    let bytes = words.iter().flat_map(|word| word.as_ref().bytes().chain([0]));
    let mut line: Vec<u8> = bytes.take(length.saturating_sub(1)).collect();
    line.resize(length, 0);
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_fills_its_place_and_ends_with_zero() {
        assert_eq!(command_line(&["ab", "c"], 7), b"ab\0c\0\0\0");
        assert_eq!(command_line(&["ab", "cde"], 5), b"ab\0c\0");
    }
}
