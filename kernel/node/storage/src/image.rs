//! File systems in files: formats, mounts, grows and copies them, with the node's e2fsprogs, xfsprogs and
//! btrfs-progs.
use super::ioctl::{self, LoopDevice};
use rustix::{
    fs::{FallocateFlags, SeekFrom, seek},
    io::Errno,
    mount::MountFlags,
};
use sampan_node_plugins::storage::Image;
use std::{
    fs::File,
    io::{self, Read},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    process::Command,
};

/// Returns the file systems that this node can create.
pub fn file_systems() -> Vec<String> {
    let known = ["ext4", "xfs", "btrfs"].into_iter();
    known
        .filter(|name| find(&format!("mkfs.{name}")).is_some())
        .map(str::to_owned)
        .collect()
}

pub struct ImageFile(pub PathBuf);

impl ImageFile {
    fn create(&self) -> io::Result<File> {
        File::options().write(true).create_new(true).mode(0o600).open(&self.0)
    }

    pub fn format(&self, image: &Image, bytes: u64) -> io::Result<()> {
        self.create()?.set_len(bytes)?;
        // The mkfs of a killed agent keeps its loop device, so it cannot write to the file of the next attempt.
        let device = LoopDevice::of(&self.0)?;
        if image.file_system == "xfs" {
            run("mkfs.xfs", &["-q", "-s", "size=4096"], &device.path)?;
        } else if image.file_system == "btrfs" {
            // A second copy of the metadata in the same file protects nothing.
            run("mkfs.btrfs", &["-q", "-m", "single"], &device.path)?;
        } else {
            // Lazy initialisation would punch holes into a preallocated file after the first mount.
            run(
                "mkfs.ext4",
                &["-q", "-m0", "-b4096", "-Elazy_itable_init=0"],
                &device.path,
            )?;
        }
        self.extend(image, bytes)
    }

    /// Makes the file at least this long. It may be longer after an expansion that was taken back.
    pub fn extend(&self, image: &Image, bytes: u64) -> io::Result<()> {
        let file = File::options().write(true).open(&self.0)?;
        let before = file.metadata()?.len();
        if image.preallocated {
            let allocated = rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes);
            allocated.inspect_err(|_| drop(file.set_len(before)))?;
        } else {
            file.set_len(bytes.max(before))?;
        }
        file.sync_all()
    }

    pub fn mount(&self, image: &Image, at: &Path, flags: MountFlags) -> io::Result<()> {
        let device = LoopDevice::of(&self.0)?;
        let kind = &image.file_system;
        // A copy has the UUID of its source.
        let options = match kind.as_str() {
            "xfs" => c"nouuid",
            // Discards would punch holes into a preallocated file.
            "btrfs" if image.preallocated => c"nodiscard",
            "btrfs" => c"",
            _ => c"errors=remount-ro",
        };
        rustix::mount::mount(&device.path, at, kind, flags, options)
            .map_err(|error| io::Error::other(format!("cannot mount {} as {kind}: {error}", self.0.display())))
    }

    /// Grows the file system to the length of the file.
    pub fn grow_mounted(&self, image: &Image, at: &Path) -> io::Result<()> {
        let device = LoopDevice::of(&self.0)?;
        device.update_capacity()?;
        match image.file_system.as_str() {
            "xfs" => run("xfs_growfs", &[], at)?,
            "btrfs" => run("btrfs", &["filesystem", "resize", "max"], at)?,
            _ => run("resize2fs", &[], &device.path)?,
        }
        Ok(rustix::fs::syncfs(File::open(at)?)?)
    }

    /// Gives a copy of btrfs its own UUID before it gets a device: Linux would take it for a device of its source.
    pub fn separate_from_source(&self, image: &Image) -> io::Result<()> {
        if image.file_system != "btrfs" {
            return Ok(());
        }
        run("btrfstune", &["-f", "-u"], &self.0)
    }

    /// Checks and grows an unmounted ext4. e2fsck and resize2fs open the device exclusively, which prevents a mount meanwhile.
    pub fn grow_unmounted_ext4(&self) -> io::Result<()> {
        let device = LoopDevice::of(&self.0)?;
        let check = || run("e2fsck", &["-f", "-p"], &device.path);
        // e2fsck also exits with an error after a successful repair, so a second run decides.
        check().or_else(|_| check())?;
        run("resize2fs", &[], &device.path)
    }

    /// Copies the image as of one moment. Writers of a mounted image wait meanwhile. `make_room` gets the bytes of a copy
    /// that cannot share the image's blocks.
    pub fn copy(&self, mounted_at: Option<&Path>, target: &ImageFile, make_room: impl FnOnce(u64)) -> io::Result<()> {
        let from = File::open(&self.0)?;
        let to = target.create()?;
        let root = mounted_at.map(File::open).transpose()?;
        root.iter().try_for_each(ioctl::freeze)?;
        let copied = rustix::fs::ioctl_ficlone(&to, &from).or_else(|_| copy_sparse(&from, &to, make_room));
        root.iter().try_for_each(ioctl::thaw)?;
        copied.and_then(|()| to.sync_all())
    }
}

fn copy_sparse(from: &File, to: &File, make_room: impl FnOnce(u64)) -> io::Result<()> {
    let bytes = from.metadata()?.blocks() * 512;
    make_room(bytes);
    // A copy that fills the disk would cause I/O errors in all sparse images.
    let disk = rustix::fs::fstatvfs(to)?;
    if bytes > disk.f_bavail * disk.f_frsize {
        return Err(io::Error::other(
            "the node does not have enough free storage for the copy",
        ));
    }
    copy_extents(from, to)
}

/// Copies the parts of a file that are no holes into an empty one.
pub fn copy_extents(from: &File, mut to: &File) -> io::Result<()> {
    let mut end = 0;
    loop {
        let start = match seek(from, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => return to.set_len(from.metadata()?.len()),
            start => start?,
        };
        end = match seek(from, SeekFrom::Hole(start)) {
            // A writer has shortened the file.
            Err(Errno::NXIO) => start,
            end => end?,
        };
        seek(from, SeekFrom::Start(start))?;
        seek(to, SeekFrom::Start(start))?;
        io::copy(&mut from.take(end - start), &mut to)?;
    }
}

/// Searches the PATH, and the directories for root that it may lack.
fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    dirs.map(|dir| dir.join(program))
        .find(|path| path.is_absolute() && path.is_file())
}

fn run(program: &str, options: &[&str], target: &Path) -> io::Result<()> {
    let path = find(program).ok_or_else(|| io::Error::other(format!("the node has no {program}: install it")))?;
    let output = Command::new(path).args(options).arg(target).output()?;
    if output.status.success() {
        return Ok(());
    }
    let stderr: String = String::from_utf8_lossy(&output.stderr)
        .trim()
        .chars()
        .take(500)
        .collect();
    Err(io::Error::other(format!(
        "{program} failed: {}",
        stderr.replace('\n', ": ")
    )))
}
