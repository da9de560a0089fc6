//! Measures the space and the inodes that a directory takes, while containers write to it.
use rustix::{
    fd::BorrowedFd,
    fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, ResolveFlags, openat2, statat},
    path::Arg,
};
use std::path::Path;

/// Depth down to which directories are measured: each takes a descriptor meanwhile.
const MAX_DEPTH: usize = 128;

/// What the files below a directory take of its file system.
pub struct DiskUsage {
    pub bytes: u64,
    pub inodes: u64,
}

/// Measures a directory without its mounts. Blocks. Containers may change everything there meanwhile, so no link is
/// followed, and the memory that this takes does not depend on the number of files.
pub fn disk_usage(dir: &Path) -> DiskUsage {
    let mut total = 0;
    let mut inodes = 0;
    let mut open: Vec<Dir> = open_dir(CWD, dir, ResolveFlags::empty()).into_iter().collect();

    loop {
        let depth = open.len();
        let Some(dir) = open.last_mut() else {
            let bytes = u64::try_from(total).unwrap_or(u64::MAX);
            return DiskUsage { bytes, inodes };
        };
        let Some(Ok(entry)) = dir.read() else {
            open.pop();
            continue;
        };

        let name = entry.file_name();
        let is_below = !matches!(name.to_bytes(), b"." | b"..");
        let Some(at) = dir.fd().ok().filter(|_| is_below) else {
            continue;
        };
        // It may have vanished.
        let Ok(found) = statat(at, name, AtFlags::SYMLINK_NOFOLLOW) else {
            continue;
        };

        inodes += 1;
        let size = u128::try_from(found.st_blocks).unwrap_or(0) * 512;
        if FileType::from_raw_mode(found.st_mode).is_dir() {
            total += size;
            let below = (depth < MAX_DEPTH)
                .then(|| open_dir(at, name, ResolveFlags::NO_XDEV))
                .flatten();
            open.extend(below);
        } else {
            // A file with several names counts once: each name has its share.
            total += size / u128::from(found.st_nlink).max(1);
        }
    }
}

/// Opens a directory, and no link to one.
fn open_dir(at: BorrowedFd<'_>, name: impl Arg, resolve: ResolveFlags) -> Option<Dir> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Dir::new(openat2(at, name, flags, Mode::empty(), resolve).ok()?).ok()
}
