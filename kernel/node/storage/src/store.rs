//! The data of volumes and snapshots, in one directory each. All functions block.
//!
//! | file | content |
//! |---|---|
//! | `layout.json` | backing and size. It is written last: without it, the creation begins anew |
//! | `files/` | the files of a directory |
//! | `disk.img` | an image |
//! | `mount/` | the mount point of an image, a tmpfs or a remote directory, while it is mounted |
//! | `overlays/` | the overlays of pods |
//! | `driver` | the slot of the driver that created the volume |
//! | `spare` | an empty file: a move has sent or received this copy, and the node has not owned it since |
//! | `project` | the number of a directory's project quota |
//! | `deleted.json` | the record of a deleted volume whose data is kept |
//! | `attached`, `share/`, `fuse.log` | of a remote volume: the note of an attachment, the whole share, the output of FUSE |
mod deleted;
mod limits;
mod mounts;
mod overlays;
mod remote;
mod spare;

pub use deleted::{Record, Time};
pub use mounts::detach;
pub use spare::SPARE;

use super::{image::ImageFile, mount_flags::mount_flags};
use crate::{StorageConfig, claimed::ClaimedVolume};
use deleted::{DeletedVolumes, FreeSpace};
use parking_lot::{Condvar, Mutex};
use rustix::{
    fs::{Mode, OFlags, ResolveFlags, openat2},
    io::Errno,
};
use sampan_atomic_file::{Fsync, private_dir};
use sampan_mount_table::is_mount_point;
use sampan_node_plugins::storage::{Backing, Image, Layout, MountFlag};
use sampan_shim::RuntimeCgroup;
use serde::{Deserialize, Serialize};
use std::{
    collections::{HashMap, HashSet},
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

const LAYOUT: &str = "layout.json";
const FILES: &str = "files";
const IMAGE: &str = "disk.img";
const MOUNT: &str = "mount";
/// An empty file that says that the last sync of the image has failed.
const SYNC_FAILED: &str = "sync-failed";
const OVERLAYS: &str = "overlays";
const DRIVER: &str = "driver";
const PROJECT: &str = "project";
const ATTACHED: &str = "attached";
const SHARE: &str = "share";

/// The prefix of the name of archived data. Names of volumes have no underscore.
const ARCHIVED: &str = "archived_";

/// The content of `layout.json`.
#[derive(Serialize, Deserialize)]
#[serde(tag = "backing", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum StoredLayout {
    Directory {
        bytes: u64,
    },
    Quota {
        bytes: u64,
    },
    Remote {
        bytes: u64,
    },
    Memory {
        bytes: u64,
    },
    Image {
        bytes: u64,
        file_system: String,
        preallocated: bool,
    },
}

pub struct Store {
    root: PathBuf,
    pods: PathBuf,
    /// The cgroup of FUSE daemons.
    daemons: RuntimeCgroup,
    locked: Mutex<HashSet<String>>,
    unlocked: Condvar,
    pub deleted: DeletedVolumes,
}

/// The lock of one volume or snapshot, which need not exist.
pub struct Entry<'a> {
    store: &'a Store,
    name: String,
    dir: PathBuf,
}

impl Store {
    pub fn new(config: &StorageConfig) -> Self {
        let root = config.data.join("volumes");
        let thresholds = FreeSpace {
            bytes: config.min_free_bytes,
            inodes: config.min_free_inodes,
        };
        Store {
            deleted: DeletedVolumes::load(&root, (config.data.clone(), thresholds)),
            root,
            pods: config.pods_dir.clone(),
            daemons: config.runtime_cgroup.clone(),
            locked: Mutex::default(),
            unlocked: Condvar::new(),
        }
    }

    fn dir(&self, name: &str) -> io::Result<PathBuf> {
        if !sampan_api::is_name(&name.replace('_', "-")) {
            return Err(io::Error::other(format!("\"{name}\" is not the name of a volume")));
        }
        Ok(self.root.join(name))
    }

    pub fn lock(&self, name: &str) -> io::Result<Entry<'_>> {
        let dir = self.dir(name)?;
        let mut locked = self.locked.lock();
        while !locked.insert(name.to_owned()) {
            self.unlocked.wait(&mut locked);
        }
        Ok(Entry {
            store: self,
            name: name.to_owned(),
            dir,
        })
    }

    /// Returns the layout of data that is complete.
    pub fn layout(&self, name: &str) -> io::Result<Option<Layout>> {
        let Some(json) = found(fs::read(self.dir(name)?.join(LAYOUT)))? else {
            return Ok(None);
        };
        let (backing, bytes) = match serde_json::from_slice(&json)? {
            StoredLayout::Directory { bytes } => (Backing::Directory, bytes),
            StoredLayout::Quota { bytes } => (Backing::Quota, bytes),
            StoredLayout::Remote { bytes } => (Backing::Remote, bytes),
            StoredLayout::Memory { bytes } => (Backing::Memory, bytes),
            StoredLayout::Image {
                bytes,
                file_system,
                preallocated,
            } => (
                Backing::Image(Image {
                    file_system,
                    preallocated,
                }),
                bytes,
            ),
        };
        Ok(Some(Layout { backing, bytes }))
    }

    /// Returns the files of a volume that is a directory, and so needs no mount.
    pub fn directory(&self, name: &str) -> Option<PathBuf> {
        let layout = self.layout(name).ok()??;
        is_directory(&layout).then(|| self.root.join(name).join(FILES))
    }

    pub fn free_bytes(&self) -> io::Result<u64> {
        private_dir(&self.root)?;
        let disk = rustix::fs::statvfs(&self.root)?;
        Ok(disk.f_bavail * disk.f_frsize)
    }

    /// Returns the volumes that pods use, each with the pod's directory of volumes.
    pub fn uses(&self) -> io::Result<Vec<(ClaimedVolume, PathBuf)>> {
        let mut uses = Vec::new();
        for pod in fs::read_dir(&self.pods)? {
            let dir = pod?.path().join("volumes");
            uses.extend(ClaimedVolume::all(&dir).into_iter().map(|record| (record, dir.clone())));
        }
        Ok(uses)
    }

    /// Returns the volumes of drivers that pods use, each with its layout and the directory of its files.
    pub fn used(&self) -> io::Result<HashMap<String, (Layout, PathBuf)>> {
        let used = self.uses()?.into_iter().filter_map(|(used, _)| {
            let layout = self.layout(&used.volume).ok()??;
            let files = if is_directory(&layout) { FILES } else { MOUNT };
            let path = self.root.join(&used.volume).join(files);
            // After a reboot, the records of pods are there before their mounts.
            let is_there = is_directory(&layout) || is_mount_point(&path).unwrap_or(true);
            is_there.then_some((used.volume, (layout, path)))
        });
        Ok(used.collect())
    }

    /// Returns the names of the entries with this file. No lookup enters a mount, which may not answer.
    fn having(&self, file: &str) -> Vec<String> {
        let Ok(root) = File::open(&self.root) else {
            return Vec::new();
        };
        let has_file = |name: &String| {
            let path = format!("{name}/{file}");
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            match openat2(&root, path, flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                Ok(_) => true,
                // The file is a mount point, or the entry's directory is one.
                Err(Errno::XDEV) => list(&self.root.join(name)).any(|one| one.file_name() == file),
                Err(_) => false,
            }
        };
        let names = list(&self.root).filter_map(|entry| entry.file_name().into_string().ok());
        names.filter(has_file).collect()
    }
}

fn list(dir: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.store.locked.lock().remove(&self.name);
        self.store.unlocked.notify_all();
    }
}

impl Entry<'_> {
    /// Returns the directories of volumes of the pods that use it.
    pub fn users(&self) -> io::Result<Vec<PathBuf>> {
        let uses = self.store.uses()?.into_iter();
        Ok(uses
            .filter(|(used, _)| used.volume == self.name)
            .map(|(_, dir)| dir)
            .collect())
    }

    /// As [`Entry::users`], without the pods of backups.
    pub fn applications(&self) -> io::Result<Vec<PathBuf>> {
        let uses = self.store.uses()?.into_iter();
        let own = uses.filter(|(used, _)| used.volume == self.name && !used.is_backup);
        Ok(own.map(|(_, dir)| dir).collect())
    }

    fn image(&self) -> ImageFile {
        ImageFile(self.dir.join(IMAGE))
    }

    /// Creates a volume. As with an `emptyDir`, every user of a pod can write to an empty one.
    pub fn create(&self, layout: &Layout, source: Option<Entry<'_>>) -> io::Result<()> {
        let open_to_all = |path: &Path| {
            fs::set_permissions(path, fs::Permissions::from_mode(0o777))?;
            File::open(path)?.sync_all()
        };
        self.create_with(layout, || match (&layout.backing, source) {
            (Backing::Directory | Backing::Quota, _) => {
                fs::create_dir_all(self.dir.join(FILES))?;
                if layout.backing == Backing::Quota {
                    self.set_project(layout.bytes)?;
                }
                open_to_all(&self.dir.join(FILES))
            }
            (Backing::Memory | Backing::Remote, _) => Ok(()),
            (Backing::Image(image), Some(source)) => {
                source.copy_to(self)?;
                self.image().separate_from_source(image)?;
                self.grow(layout, image, &[])
            }
            (Backing::Image(image), None) => {
                // The metadata of an empty file system takes a few percent.
                self.store
                    .make_room(layout.bytes / if image.preallocated { 1 } else { 16 });
                self.image().format(image, layout.bytes)?;
                let root = self.mount(layout, &[])?;
                // Databases refuse a directory that is not empty, and e2fsck creates this one when it needs it.
                found(fs::remove_dir(root.join("lost+found")))?;
                open_to_all(&root)?;
                self.unmount()
            }
        })
    }

    pub fn create_snapshot(&self, layout: &Layout, source: Entry<'_>) -> io::Result<()> {
        self.create_with(layout, || source.copy_to(self))
    }

    fn create_with(&self, layout: &Layout, fill: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let discard_image = || self.unmount().and_then(|()| found(fs::remove_file(self.image().0)));
        private_dir(&self.dir)?;
        discard_image()?;
        // A partial image would keep a full disk full.
        fill().inspect_err(|_| drop(discard_image()))?;
        self.store
            .root
            .ancestors()
            .take(2)
            .try_for_each(|dir| File::open(dir)?.sync_all())?;
        self.save(layout)
    }

    fn copy_to(self, target: &Entry<'_>) -> io::Result<()> {
        self.check_synced()?;
        let make_room = |bytes| self.store.make_room(bytes);
        self.image()
            .copy(self.mounted_at()?.as_deref(), &target.image(), make_room)
    }

    fn save(&self, layout: &Layout) -> io::Result<()> {
        let bytes = layout.bytes;
        let stored = match layout.backing.clone() {
            Backing::Directory => StoredLayout::Directory { bytes },
            Backing::Quota => StoredLayout::Quota { bytes },
            Backing::Remote => StoredLayout::Remote { bytes },
            Backing::Memory => StoredLayout::Memory { bytes },
            Backing::Image(Image {
                file_system,
                preallocated,
            }) => StoredLayout::Image {
                bytes,
                file_system,
                preallocated,
            },
        };
        self.write(LAYOUT, &serde_json::to_vec(&stored)?)
    }

    /// Replaces a small file of the entry, durably and at once.
    fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let path = self.dir.join(name);
        sampan_atomic_file::write(&path, &path.with_extension("new"), content, Fsync::FileAndDirectory)
    }

    pub fn expand(&self, layout: &Layout, flags: &[MountFlag]) -> io::Result<()> {
        match (&layout.backing, self.mounted_at()?) {
            (Backing::Image(image), _) => self.grow(layout, image, flags)?,
            (Backing::Quota, _) => self.limit_project(layout.bytes)?,
            (Backing::Memory, Some(path)) => {
                rustix::mount::mount_remount(path, mount_flags(flags), format!("size={}", layout.bytes))?
            }
            _ => {}
        }
        self.save(layout)
    }

    pub fn modify(&self, layout: &Layout) -> io::Result<()> {
        if let Backing::Image(image) = &layout.backing {
            self.extend(image, layout.bytes)?;
        }
        self.save(layout)
    }

    fn extend(&self, image: &Image, bytes: u64) -> io::Result<()> {
        let missing = bytes.saturating_sub(self.image().0.metadata()?.blocks() * 512);
        if image.preallocated && missing > 0 {
            self.store.make_room(missing);
            // A failed preallocation would keep the blocks that it got, and so fill the disk.
            if missing > self.store.free_bytes()? {
                return Err(io::Error::other(
                    "the node does not have enough free storage to preallocate the image",
                ));
            }
        }
        self.image().extend(image, bytes)
    }

    fn grow(&self, layout: &Layout, image: &Image, flags: &[MountFlag]) -> io::Result<()> {
        self.extend(image, layout.bytes)?;
        let grown = self.image().grow_mounted(image, &self.mount(layout, flags)?);
        self.unmount_if_unused()?;
        // A mounted ext4 grows only with CAP_SYS_RESOURCE, which a node in a container may lack.
        match grown {
            Err(_) if image.file_system == "ext4" && self.mounted_at()?.is_none() => self.image().grow_unmounted_ext4(),
            Err(error) if image.file_system == "ext4" => Err(io::Error::other(format!(
                "{error}; scale the volume's workload to 0, and it is expanded while it is unmounted"
            ))),
            grown => grown,
        }
    }

    fn release(&self) -> io::Result<()> {
        if !self.users()?.is_empty() {
            return Err(io::Error::other("a pod on the node still uses the volume"));
        }
        self.unmount()
    }

    /// Keeps the data under another name.
    pub fn archive(&self) -> io::Result<()> {
        self.release()?;
        found(fs::remove_file(self.dir.join(DRIVER)))?;
        fs::rename(&self.dir, self.store.root.join(format!("{ARCHIVED}{}", self.name)))?;
        File::open(&self.store.root)?.sync_all()
    }

    pub fn delete(&self) -> io::Result<()> {
        self.release()?;
        self.limit_project(0)?;
        found(sampan_mount_table::unmount_below(&self.dir))?;
        found(fs::remove_dir_all(&self.dir))?;
        found(File::open(&self.store.root))?.map_or(Ok(()), |root| root.sync_all())
    }
}

fn is_directory(layout: &Layout) -> bool {
    matches!(layout.backing, Backing::Directory | Backing::Quota)
}

/// Returns `None` for a file that does not exist.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
