//! Private files on Windows: from their creation, their access control list names only the user and the system.
#![allow(unsafe_code)] // The standard library creates no file with a security descriptor.
use std::{
    fs::{self, File},
    io,
    os::windows::{
        ffi::OsStrExt,
        io::{HandleOrInvalid, OwnedHandle},
    },
    path::Path,
    ptr::null_mut,
};
use windows_sys::Win32::{
    Foundation::{GENERIC_READ, GENERIC_WRITE, HANDLE, LocalFree},
    Security::{
        Authorization::{
            ConvertSidToStringSidA, ConvertStringSecurityDescriptorToSecurityDescriptorA as parse_descriptor,
            SDDL_REVISION_1,
        },
        GetTokenInformation, SECURITY_ATTRIBUTES, TOKEN_USER, TokenUser,
    },
    Storage::FileSystem::{CREATE_ALWAYS, CREATE_NEW, CreateFileW, FILE_SHARE_DELETE, FILE_SHARE_READ},
};

/// The pseudo handle of `GetCurrentProcessToken`, which exists only in C's headers.
const PROCESS_TOKEN: HANDLE = -4_isize as HANDLE;

/// Creates a directory and its parents. They inherit their rights, which private files in them do not.
pub fn private_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)
}

pub fn create_private(path: &Path, is_new: bool) -> io::Result<File> {
    let rights = format!("D:P(A;;FA;;;{})(A;;FA;;;SY)\0", user_sid()?);
    let name: Vec<u16> = path.as_os_str().encode_wide().chain([0]).collect();
    let access = GENERIC_READ | GENERIC_WRITE;
    let sharing = FILE_SHARE_READ | FILE_SHARE_DELETE;
    let creation = if is_new { CREATE_NEW } else { CREATE_ALWAYS };
    let mut descriptor = null_mut();
    // SAFETY: both strings end in a NUL, the descriptor is freed after its last use, and the new handle has no other owner.
    unsafe {
        if parse_descriptor(rights.as_ptr(), SDDL_REVISION_1, &mut descriptor, null_mut()) == 0 {
            return Err(io::Error::last_os_error());
        }
        let security = SECURITY_ATTRIBUTES {
            nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
            lpSecurityDescriptor: descriptor,
            bInheritHandle: 0,
        };
        let handle = CreateFileW(name.as_ptr(), access, sharing, &security, creation, 0, null_mut());
        let handle = OwnedHandle::try_from(HandleOrInvalid::from_raw_handle(handle));
        let file = handle.map(File::from).map_err(|_| io::Error::last_os_error());
        LocalFree(descriptor);
        file
    }
}

/// Returns the user's security identifier. The file's owner would not do: that of an elevated process is a group.
fn user_sid() -> io::Result<String> {
    let mut buffer = [0_u64; 16];
    let mut length = 0;
    let mut text = null_mut();
    let size = size_of_val(&buffer) as u32;
    let user = buffer.as_mut_ptr().cast::<TOKEN_USER>();
    // SAFETY: the buffer is aligned and has `size` bytes. It and the text are read only after the call that fills them.
    unsafe {
        if GetTokenInformation(PROCESS_TOKEN, TokenUser, user.cast(), size, &mut length) == 0
            || ConvertSidToStringSidA((*user).User.Sid, &mut text) == 0
        {
            return Err(io::Error::last_os_error());
        }
        let sid = std::ffi::CStr::from_ptr(text.cast()).to_string_lossy().into_owned();
        LocalFree(text.cast());
        Ok(sid)
    }
}

/// Windows documents no sync of a directory. NTFS journals a rename, so a power failure leaves the old or the new file.
pub fn sync_dir(_: &Path) -> io::Result<()> {
    Ok(())
}
