//! Opens a database through the descriptor of its directory, with SQLite's VFS for Unix and two changes. Another container
//! may write to the volume, so no file in it may lead elsewhere:
//!
//! - Links in a path are not resolved. SQLite opens the last part with `O_NOFOLLOW`, and the container's user need not walk
//!   the node's directories.
//! - Other files than journals do not exist. A journal can name any path as its super-journal, which a rollback deletes.
#![allow(unsafe_code)] // A VFS is a table of C functions.
use super::query::Error;
use parking_lot::Mutex;
use rusqlite::{Connection, OpenFlags, ffi};
use rustix::{
    fs::{Mode, OFlags, openat},
    io::Errno,
};
use std::{
    ffi::{CStr, c_char, c_int},
    os::fd::{AsRawFd, OwnedFd},
    sync::Once,
};

const NAME: &CStr = c"volume";
const DESCRIPTORS: &str = "/proc/self/fd/";

/// Opens `NAME.db`, which is created with the mode 0600 if it is missing. Blocks.
pub(super) fn open(directory: &OwnedFd, name: &str) -> Result<Connection, Error> {
    static REGISTERED: Once = Once::new();
    // Closing the new file would release the locks that another thread has taken on it.
    static CREATING: Mutex<()> = Mutex::new(());
    REGISTERED.call_once(register);
    let file = format!("{name}.db");
    let _alone = CREATING.lock();
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    match openat(directory, file.as_str(), flags, Mode::RUSR | Mode::WUSR) {
        Ok(_) | Err(Errno::EXIST) => {}
        Err(error) => return Err(Error::Io(format!("cannot create {file} in the volume: {error}"))),
    }
    let path = format!("{DESCRIPTORS}{}/{file}", directory.as_raw_fd());
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    Ok(Connection::open_with_flags_and_vfs(path, flags, NAME)?)
}

/// After a failure no database opens.
fn register() {
    // SAFETY: the default VFS is static, and its copy is never freed.
    unsafe {
        if let Some(default) = ffi::sqlite3_vfs_find(std::ptr::null()).as_ref() {
            let own = ffi::sqlite3_vfs {
                zName: NAME.as_ptr(),
                xFullPathname: Some(full_pathname),
                xAccess: Some(access),
                ..*default
            };
            ffi::sqlite3_vfs_register(Box::into_raw(Box::new(own)), 0);
        }
    }
}

unsafe extern "C" fn full_pathname(
    _: *mut ffi::sqlite3_vfs,
    path: *const c_char,
    size: c_int,
    out: *mut c_char,
) -> c_int {
    // SAFETY: SQLite passes a C string, and another buffer of `size` bytes.
    unsafe {
        let length = CStr::from_ptr(path).count_bytes() + 1;
        if length > usize::try_from(size).unwrap_or(0) {
            return ffi::SQLITE_CANTOPEN;
        }
        out.copy_from_nonoverlapping(path, length);
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn access(_: *mut ffi::sqlite3_vfs, path: *const c_char, _: c_int, exists: *mut c_int) -> c_int {
    // SAFETY: SQLite passes a C string.
    let path = unsafe { CStr::from_ptr(path) }.to_str().ok();
    let found = match path.filter(|path| is_journal(path)).map(rustix::fs::lstat) {
        // As in the default VFS, an empty file does not count.
        Some(Ok(file)) => file.st_size > 0,
        None | Some(Err(Errno::NOENT)) => false,
        Some(Err(_)) => return ffi::SQLITE_IOERR_ACCESS,
    };
    // SAFETY: SQLite passes the place for the result.
    unsafe { exists.write(found.into()) };
    ffi::SQLITE_OK
}

fn is_journal(path: &str) -> bool {
    let is_in_directory = path
        .strip_prefix(DESCRIPTORS)
        .is_some_and(|rest| rest.matches('/').count() == 1);
    is_in_directory && (path.ends_with(".db-journal") || path.ends_with(".db-wal"))
}
