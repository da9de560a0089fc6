//! Faults of the disk, which tests cause with files in the log's directory.
use std::{fs, io, path::Path, thread::sleep, time::Duration};

/// Name of a file until whose removal a sync hangs.
pub const STALLED: &str = "stalled";

/// Name of a file that makes each sync fail.
pub const BROKEN_SYNC: &str = "broken-sync";

/// Name of a file that leaves no room for more than was reserved.
pub const FULL: &str = "full";

/// Name of a file with a number of bytes. A record of this size or more has no room even where space was reserved, as on file
/// systems that write everything to a new place.
pub const NO_ROOM: &str = "no-room";

/// Causes the faults of a sync after a record of this size was written.
pub fn sync(dir: &Path, bytes: usize) -> io::Result<()> {
    while dir.join(STALLED).exists() {
        sleep(Duration::from_millis(10));
    }
    if dir.join(BROKEN_SYNC).exists() {
        return Err(io::Error::other("a test has broken this disk"));
    }
    if let Ok(least) = fs::read_to_string(dir.join(NO_ROOM))
        && bytes >= least.parse::<usize>().unwrap_or(0)
    {
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// Causes the faults of growth.
pub fn grow(dir: &Path) -> io::Result<()> {
    if dir.join(FULL).exists() {
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}
