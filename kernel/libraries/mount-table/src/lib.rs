//! Finds mount points by their paths, or in the table of proc_pid_mountinfo(5), and detaches them. Nothing here blocks on a dead
//! file server, as `stat` would.
use rustix::{
    fs::{Mode, OFlags, ResolveFlags, open, openat2},
    io::Errno,
    mount::{UnmountFlags, unmount},
};
use std::{
    ffi::OsString,
    fs, io,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

/// The most files that [`below`] visits. For a larger tree the table is cheaper.
const MAX_VISITED: usize = 256;

/// Returns whether a file system is mounted at a name in a directory. A link of that name is not followed.
///
/// # Errors
/// If the directory exists and cannot be searched.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Ok(false);
    };
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let mode = Mode::empty();
    // The kernel refuses to cross a mount point before it calls the mounted file system.
    let dir = open(parent, flags, mode);
    match dir.and_then(|dir| openat2(dir, name, flags | OFlags::NOFOLLOW, mode, ResolveFlags::NO_XDEV)) {
        Err(Errno::XDEV) => Ok(true),
        Ok(_) | Err(Errno::NOENT) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the mount points inside a canonical directory; those inside another may be missing. For a small tree the cost does
/// not depend on the machine's other mounts.
///
/// # Errors
/// As [`MountTable::read`].
pub fn below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match walk(dir, MAX_VISITED) {
        Some(points) => Ok(points),
        None => Ok(MountTable::read()?.below(dir).collect()),
    }
}

/// Unmounts all that is mounted below a directory, such as by a container with `Bidirectional`, so that a removal of the
/// directory cannot reach other data. The unmounts are lazy, since an ending process may still use a mount.
///
/// # Errors
/// If a mount stays.
pub fn unmount_below(dir: &Path) -> io::Result<()> {
    let dir = dir.canonicalize()?;
    loop {
        let mut points = below(&dir)?;
        // A mount takes those below it along, so no path leads through a file system that may not answer.
        points.sort();
        let Some(first) = points.first() else { return Ok(()) };
        let unmounted = points
            .iter()
            .filter(|at| unmount(*at, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).is_ok());
        if unmounted.count() == 0 {
            return Err(io::Error::other(format!("cannot unmount {}", first.display())));
        }
    }
}

/// Returns the outermost mount points in a tree; `None` if it has more files than `budget`, or cannot be read.
fn walk(root: &Path, mut budget: usize) -> Option<Vec<PathBuf>> {
    let mut points = Vec::new();
    let mut dirs = vec![root.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).ok()? {
            budget = budget.checked_sub(1)?;
            let entry = entry.ok()?;
            if is_mount_point(&entry.path()).ok()? {
                points.push(entry.path());
            } else if entry.file_type().ok()?.is_dir() {
                dirs.push(entry.path());
            }
        }
    }
    Some(points)
}

/// The mounts of a namespace at one moment.
pub struct MountTable(Vec<u8>);

impl<T: Into<Vec<u8>>> From<T> for MountTable {
    fn from(text: T) -> Self {
        MountTable(text.into())
    }
}

impl MountTable {
    /// Reads the table of this process.
    ///
    /// # Errors
    /// If `/proc` is not mounted.
    pub fn read() -> io::Result<Self> {
        fs::read("/proc/self/mountinfo").map(MountTable)
    }

    /// Returns the mount points inside a canonical directory, without the directory itself.
    pub fn below(&self, dir: &Path) -> impl Iterator<Item = PathBuf> {
        self.points()
            .filter(move |point| point.starts_with(dir) && point != dir)
    }

    fn points(&self) -> impl Iterator<Item = PathBuf> {
        let lines = self.0.split(|byte| *byte == b'\n');
        lines
            .filter_map(|line| line.split(|byte| *byte == b' ').nth(4))
            .map(unescape)
    }
}

/// Returns the path in a field, where a backslash and three octal digits stand for a byte.
fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        path.push(digits.iter().fold(0, |byte: u8, digit| (byte << 3) | (digit & 7)));
        path.extend(rest);
    }
    OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_unescaped() {
        assert_eq!(unescape(br"/a\040b/\134040"), Path::new(r"/a b/\040"));
    }

    #[test]
    fn a_path_is_a_mount_point_only_by_itself() {
        let paths = [
            "/proc",
            "/proc/self",
            "/proc/self/root",
            "/proc/missing",
            "/proc/missing/too",
        ];
        let found = paths.map(|path| is_mount_point(Path::new(path)).unwrap());
        assert_eq!(found, [true, false, false, false, false]);
    }

    #[test]
    fn a_tree_that_is_too_large_to_walk_is_looked_up_in_the_table() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert_eq!([walk(sources, 2), walk(sources, 99)], [None, Some(Vec::new())]);
        assert!(below(Path::new("/")).unwrap().contains(&"/dev/pts".into()));
    }

    #[test]
    fn only_mounts_inside_a_directory_are_below_it() {
        let first = |table: &str| MountTable::from(table).below(Path::new("/my data")).next();
        let table =
            "30 1 8:1 / /my\\040data rw - ext4 /dev/sda1 rw\n31 1 8:2 / /my\\040data2/x rw - ext4 /dev/sda2 rw\n";
        assert_eq!(first(table), None);
        let table = format!("{table}32 30 0:50 / /my\\040data/node/volumes/a rw - nfs4 server:/ rw\n");
        assert_eq!(first(&table), Some("/my data/node/volumes/a".into()));
    }
}
