//! Loop devices, frozen file systems and project quotas, as `linux/loop.h`, `linux/fs.h`, `linux/quota.h` and
//! `linux/dqblk_xfs.h` define their calls.
//!
//! Keeps the invariant V4 of `docs/internals/storage.md`.
#![allow(unsafe_code)] // rustix has no wrappers of these calls.
use parking_lot::Mutex;
use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};

const LOOP_GET_STATUS64: u32 = 0x4C05;
const LOOP_SET_CAPACITY: u32 = 0x4C07;
const LOOP_CONFIGURE: u32 = 0x4C0A;
const LOOP_CTL_GET_FREE: u32 = 0x4C82;
const LO_FLAGS_AUTOCLEAR: u32 = 4;
const LO_FLAGS_DIRECT_IO: u32 = 16;
const FIFREEZE: u32 = 0xC004_5877;
const FITHAW: u32 = 0xC004_5878;
const FS_IOC_FSGETXATTR: u32 = 0x801C_581F;
const FS_IOC_FSSETXATTR: u32 = 0x401C_5820;
const FS_XFLAG_PROJINHERIT: u32 = 0x200;
const Q_GETQUOTA: u32 = 0x80_0007;
const Q_SETQUOTA: u32 = 0x80_0008;
const Q_XGETQSTATV: u32 = 0x5808;
const PRJQUOTA: u32 = 2;
const QIF_BLIMITS: u32 = 1;
const QIF_DQBLKSIZE: u64 = 1024;
const FS_QUOTA_PDQ_ENFD: u16 = 1 << 5;

/// Other processes may take a free device first.
const ATTEMPTS: usize = 64;

/// `struct loop_info64`
#[repr(C)]
#[derive(Default)]
struct LoopInfo {
    device: u64,
    inode: u64,
    unused: [u32; 9],
    flags: u32,
    names_and_keys: [u64; 22],
}

/// `struct loop_config`
#[repr(C)]
#[derive(Default)]
struct LoopConfig {
    fd: i32,
    block_size: u32,
    info: LoopInfo,
    reserved: [u64; 8],
}

/// `struct fsxattr`
#[repr(C)]
#[derive(Default)]
struct FileAttributes {
    flags: u32,
    extents: [u32; 2],
    project: u32,
    unused: [u32; 3],
}

/// `struct if_dqblk`
#[repr(C)]
#[derive(Default)]
struct Quota {
    /// The hard and soft limit and the use, of space and then of inodes.
    figures: [u64; 6],
    times: [u64; 2],
    valid: u32,
}

/// `struct fs_quota_statv`
#[repr(C)]
#[derive(Default)]
struct QuotaState {
    version: i8,
    padding: u8,
    flags: u16,
    in_memory: u32,
    unused: [u64; 19],
}

const _: () = assert!(size_of::<LoopInfo>() == 232 && size_of::<LoopConfig>() == 304);
const _: () = assert!(size_of::<FileAttributes>() == 28 && size_of::<Quota>() == 72 && size_of::<QuotaState>() == 160);

/// An open loop device. Linux frees it once it is neither open nor mounted, also after `kill -9`.
pub struct LoopDevice {
    pub path: PathBuf,
    file: File,
}

impl LoopDevice {
    /// Returns the device that an image has, or else a new one: two devices would corrupt it.
    pub fn of(image: &Path) -> io::Result<Self> {
        static ATTACHING: Mutex<()> = Mutex::new(());
        let _one_at_a_time = ATTACHING.lock();
        let device = File::options()
            .read(true)
            .write(true)
            .open(image)
            .and_then(|file| Self::find(&file)?.map_or_else(|| Self::attach(&file), Ok));
        device.map_err(|error| io::Error::other(format!("no loop device for {}: {error}", image.display())))
    }

    fn find(image: &File) -> io::Result<Option<Self>> {
        let wanted = image.metadata()?;
        for entry in fs::read_dir("/sys/block")? {
            let entry = entry?;
            if !entry.path().join("loop").exists() {
                continue;
            }
            let path = Path::new("/dev").join(entry.file_name());
            let mut info = LoopInfo::default();
            // SAFETY: the call writes one `loop_info64`.
            let opened =
                File::open(&path).and_then(|file| unsafe { ioctl(&file, LOOP_GET_STATUS64, &mut info) }.map(|_| file));
            match opened {
                Ok(file) if (info.device, info.inode) == (wanted.dev(), wanted.ino()) => {
                    return Ok(Some(LoopDevice { path, file }));
                }
                // Without these errors, the device was freed meanwhile or is not this node's.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM)) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(None)
    }

    fn attach(image: &File) -> io::Result<Self> {
        let control = File::open("/dev/loop-control")?;
        // Direct I/O keeps the data from being cached twice. Linux drops the flag where the disk does not allow it.
        let info = LoopInfo {
            flags: LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO,
            ..LoopInfo::default()
        };
        let mut config = LoopConfig {
            fd: image.as_raw_fd(),
            block_size: 4096,
            info,
            ..LoopConfig::default()
        };
        for _ in 0..ATTEMPTS {
            // SAFETY: the call has no argument.
            let number = unsafe { ioctl(&control, LOOP_CTL_GET_FREE, &mut 0) }?;
            let path = PathBuf::from(format!("/dev/loop{number}"));
            let writable = File::options().read(true).write(true).open(&path);
            // SAFETY: the call reads one `loop_config`.
            match writable.and_then(|file| unsafe { ioctl(&file, LOOP_CONFIGURE, &mut config) }.map(|_| file)) {
                // Some kernels do not mount a device that is open for writing.
                Ok(_writable) => return File::open(&path).map(|file| LoopDevice { path, file }),
                Err(error) if matches!(error.raw_os_error(), Some(libc::EBUSY | libc::ENXIO)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::ErrorKind::ResourceBusy.into())
    }

    /// Makes the device as long as its file.
    pub fn update_capacity(&self) -> io::Result<()> {
        // SAFETY: the call has no argument.
        unsafe { ioctl(&self.file, LOOP_SET_CAPACITY, &mut 0) }.map(drop)
    }
}

/// Writes a file system out, and blocks its writers until [`thaw`], also beyond the end of this process.
pub fn freeze(root: &File) -> io::Result<()> {
    // SAFETY: the call takes an `int`.
    unsafe { ioctl(root, FIFREEZE, &mut 0) }.map(drop)
}

/// Writes the changed pages of a file to its disk, without waiting for the disk's cache or journal.
pub fn write_back(file: &File) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes no pointer, and the file is open.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Does nothing to a file system that is not frozen.
pub fn thaw(root: &File) -> io::Result<()> {
    // SAFETY: the call takes an `int`.
    match unsafe { ioctl(root, FITHAW, &mut 0) } {
        Err(error) if error.raw_os_error() != Some(libc::EINVAL) => Err(error),
        _ => Ok(()),
    }
}

/// Returns whether the file system of a directory enforces project quotas. Before Linux 5.14 it is always false.
pub fn has_project_quotas(dir: &File) -> bool {
    let mut state = QuotaState {
        version: 1,
        ..QuotaState::default()
    };
    // SAFETY: the call reads and writes one `fs_quota_statv`.
    unsafe { quotactl(dir, Q_XGETQSTATV, 0, &mut state) }.is_ok() && state.flags & FS_QUOTA_PDQ_ENFD != 0
}

/// Returns whether a project has a limit or files.
pub fn is_project_used(dir: &File, project: u32) -> io::Result<bool> {
    let mut quota = Quota::default();
    // SAFETY: the call writes one `if_dqblk`.
    match unsafe { quotactl(dir, Q_GETQUOTA, project, &mut quota) } {
        // xfs has no record of an unused project.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        result => result.map(|()| quota.figures != [0; 6]),
    }
}

/// 0 removes the limit.
pub fn limit_project(dir: &File, project: u32, bytes: u64) -> io::Result<()> {
    let mut quota = Quota {
        figures: [bytes.div_ceil(QIF_DQBLKSIZE), 0, 0, 0, 0, 0],
        valid: QIF_BLIMITS,
        ..Quota::default()
    };
    // SAFETY: the call reads one `if_dqblk`.
    unsafe { quotactl(dir, Q_SETQUOTA, project, &mut quota) }
}

/// Puts a directory, and all files that it gets later, into a project.
pub fn set_project(dir: &File, project: u32) -> io::Result<()> {
    let mut attributes = FileAttributes::default();
    // SAFETY: the call writes one `fsxattr`.
    unsafe { ioctl(dir, FS_IOC_FSGETXATTR, &mut attributes) }?;
    attributes.project = project;
    attributes.flags |= FS_XFLAG_PROJINHERIT;
    // SAFETY: the call reads one `fsxattr`.
    unsafe { ioctl(dir, FS_IOC_FSSETXATTR, &mut attributes) }.map(drop)
}

/// # Safety
/// The command must access no more memory than one `T`.
unsafe fn quotactl<T>(file: &File, command: u32, project: u32, argument: &mut T) -> io::Result<()> {
    let command = command << 8 | PRJQUOTA;
    let argument = std::ptr::from_mut(argument);
    // SAFETY: the descriptor is open, and the caller vouches for the argument.
    match unsafe { libc::syscall(libc::SYS_quotactl_fd, file.as_raw_fd(), command, project, argument) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// # Safety
/// The request must access no more memory than one `T`.
unsafe fn ioctl<T>(file: &File, request: u32, argument: &mut T) -> io::Result<i32> {
    // SAFETY: the descriptor is open, and the caller vouches for the argument.
    match unsafe { libc::ioctl(file.as_raw_fd(), request as libc::Ioctl, std::ptr::from_mut(argument)) } {
        -1 => Err(io::Error::last_os_error()),
        result => Ok(result),
    }
}
