//! Disk usage of a server's directory, and the free space of its file system.
use sampan_api::rpc::Disk;
use sampan_replica::ReplicaHandle;
use std::{fs, path::Path};

/// Measures the log and the checkpoints of a server. A stalled disk is left alone: the calls might hang, too.
pub fn measure(replica: &ReplicaHandle, dir: &Path) -> Option<Disk> {
    if replica.is_stalled() {
        return None;
    }
    let system = rustix::fs::statvfs(dir).ok()?;
    Some(Disk {
        used_bytes: bytes(&dir.join(sampan_replica::LOG)) + bytes(&dir.join(sampan_replica::CHECKPOINTS)),
        free_bytes: system.f_bavail * system.f_frsize,
        ..Disk::default()
    })
}

/// Returns the total size of the files in a directory. Files that vanish meanwhile count as 0.
fn bytes(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}
