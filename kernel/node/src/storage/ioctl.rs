//! Loop devices and frozen file systems, as `linux/loop.h` and `linux/fs.h` define their calls.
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

const _: () = assert!(size_of::<LoopInfo>() == 232 && size_of::<LoopConfig>() == 304);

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
            let (path, mut info) = (Path::new("/dev").join(entry.file_name()), LoopInfo::default());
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

/// Does nothing to a file system that is not frozen.
pub fn thaw(root: &File) -> io::Result<()> {
    // SAFETY: the call takes an `int`.
    match unsafe { ioctl(root, FITHAW, &mut 0) } {
        Err(error) if error.raw_os_error() != Some(libc::EINVAL) => Err(error),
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
