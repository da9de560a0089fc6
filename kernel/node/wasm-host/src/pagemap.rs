//! Since Linux 6.7 `/proc/self/pagemap` tells which pages an instance has written. Wasmtime then restores only these for the
//! next instance, which is cheaper than dropping all pages and faulting them in again.
//!
//! Wasmtime opens the file once. A child of `clone3` inherits the descriptor, which still describes the parent: with it no
//! page would be restored, and an instance would see the memory of the one before.
#![allow(unsafe_code)] // dup3(2) onto a descriptor that Wasmtime owns.
use std::{
    fs::{self, File},
    io,
    os::fd::{AsRawFd, IntoRawFd, RawFd},
    path::Path,
    sync::LazyLock,
};
use wasmtime::PoolingAllocationConfig;

/// Wasmtime's descriptor. None if Linux cannot scan.
static DESCRIPTOR: LazyLock<Option<RawFd>> = LazyLock::new(|| {
    if !PoolingAllocationConfig::is_pagemap_scan_available() {
        return None;
    }
    let mut entries = fs::read_dir("/proc/self/fd").ok()?.flatten();
    let entry = entries.find(|entry| fs::read_link(entry.path()).is_ok_and(|file| is_pagemap(&file)))?;
    entry.file_name().to_str()?.parse().ok()
});

fn is_pagemap(file: &Path) -> bool {
    file.starts_with("/proc") && file.ends_with("pagemap")
}

pub(crate) fn is_available() -> bool {
    DESCRIPTOR.is_some()
}

/// Makes Wasmtime's descriptor describe this process. The process must not have changed its user.
///
/// # Errors
/// If the file cannot be opened.
///
/// # Safety
/// If Wasmtime's descriptor was closed, as after a fork, no other thread may open files meanwhile: one could get its number.
pub(crate) unsafe fn reopen() -> io::Result<()> {
    let Some(number) = *DESCRIPTOR else {
        return Ok(());
    };
    // The scan of another file fails, and Wasmtime then restores all pages.
    if fs::read_link(format!("/proc/self/fd/{number}")).is_ok_and(|file| !is_pagemap(&file)) {
        return Ok(());
    }
    let own = File::open("/proc/self/pagemap")?;
    if own.as_raw_fd() == number {
        // Wasmtime owns it from now on.
        let _ = own.into_raw_fd();
        return Ok(());
    }
    // SAFETY: the number is Wasmtime's, which never closes it, or it is free and the caller guarantees that it stays so.
    match unsafe { libc::dup3(own.as_raw_fd(), number, libc::O_CLOEXEC) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_descriptor_is_replaced() {
        // Without the scan there is nothing to replace.
        let Some(number) = *DESCRIPTOR else { return };
        let file = || fs::read_link(format!("/proc/self/fd/{number}")).unwrap();
        let (own, other) = (file(), File::open("/proc/thread-self/pagemap").unwrap());
        // SAFETY: Wasmtime's descriptor still describes this process.
        let replaced = unsafe { libc::dup3(other.as_raw_fd(), number, libc::O_CLOEXEC) };
        assert_eq!(replaced, number);
        assert_ne!(file(), own);
        // SAFETY: the descriptor is open.
        unsafe { reopen() }.unwrap();
        assert_eq!(file(), own);
    }
}
