//! The facts about this node that drivers receive.
use crate::{StorageConfig, image, ioctl};
use sampan_atomic_file::private_dir;
use sampan_node_plugins::storage::Node;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

pub struct Machine {
    name: String,
    rootless: bool,
    volumes: PathBuf,
    /// The space of deleted volumes. It counts as free, since the node erases them for a volume that needs it.
    deleted_bytes: Arc<AtomicU64>,
}

impl Machine {
    pub fn new(config: &StorageConfig, deleted_bytes: Arc<AtomicU64>) -> Self {
        Machine {
            name: config.name.clone(),
            rootless: config.rootless,
            volumes: config.data.join("volumes"),
            deleted_bytes,
        }
    }

    /// Blocks.
    pub fn facts(&self) -> io::Result<Node> {
        private_dir(&self.volumes)?;
        let root = File::open(&self.volumes)?;
        let disk = rustix::fs::fstatvfs(&root)?;
        let machine = rustix::system::sysinfo();
        Ok(Node {
            name: self.name.clone(),
            can_mount: !self.rootless,
            file_systems: image::file_systems(),
            has_quotas: ioctl::has_project_quotas(&root),
            has_nfs: has_nfs(),
            free_bytes: disk.f_bavail * disk.f_frsize + self.deleted_bytes.load(Relaxed),
            memory_bytes: machine.totalram * u64::from(machine.mem_unit),
        })
    }
}

/// Linux loads the module at the first mount.
fn has_nfs() -> bool {
    let known = fs::read_to_string("/proc/filesystems").unwrap_or_default();
    let modules = Path::new("/lib/modules").join(&*rustix::system::uname().release().to_string_lossy());
    known.lines().any(|line| line.ends_with("\tnfs")) || modules.join("kernel/fs/nfs").exists()
}
