//! The data of volumes and snapshots, in one directory each. All functions block.
//!
//! | file | content |
//! |---|---|
//! | `layout.json` | backing and size. It is written last: without it, the creation begins anew |
//! | `files/` | the files of a directory |
//! | `disk.img` | an image |
//! | `mount/` | the mount point of an image or tmpfs, while it is mounted |
use super::{image::ImageFile, ioctl};
use crate::pod::volumes::claimed::ClaimedVolume;
use parking_lot::{Condvar, Mutex};
use rustix::{
    io::Errno,
    mount::{self, MountFlags, UnmountFlags},
};
use sampan_sandbox::storage::{Backing, Image, Layout, MountFlag};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashSet,
    ffi::CString,
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

const LAYOUT: &str = "layout.json";
const FILES: &str = "files";
const IMAGE: &str = "disk.img";
const MOUNT: &str = "mount";

/// The content of `layout.json`.
#[derive(Serialize, Deserialize)]
#[serde(tag = "backing", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum StoredLayout {
    Directory {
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
    locked: Mutex<HashSet<String>>,
    unlocked: Condvar,
}

/// The lock of one volume or snapshot, which need not exist.
pub struct Entry<'a> {
    store: &'a Store,
    name: String,
    dir: PathBuf,
}

impl Store {
    pub fn new(root: PathBuf, pods: PathBuf) -> Self {
        Store {
            root,
            pods,
            locked: Mutex::default(),
            unlocked: Condvar::new(),
        }
    }

    fn dir(&self, name: &str) -> io::Result<PathBuf> {
        if !sampan_api::validate::is_name(&name.replace('_', "-")) {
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

    pub fn free_bytes(&self) -> io::Result<u64> {
        create_private(&self.root)?;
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

    /// Returns the names of the images that have a mount point, and optionally those of volumes in memory.
    fn mounted(&self, memory_too: bool) -> Vec<String> {
        let entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        // A file system that has shut down answers with an error.
        let mounted = entries.filter(|entry| {
            entry.path().join(MOUNT).try_exists().unwrap_or(true) && (memory_too || entry.path().join(IMAGE).exists())
        });
        mounted
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect()
    }

    /// Goes on after an error, and returns the first.
    pub fn unmount_unused(&self, memory_too: bool) -> io::Result<()> {
        let (uses, mut result) = (self.uses()?, Ok(()));
        for name in self.mounted(memory_too) {
            // The lock of a used volume may be held for a long copy.
            if !uses.iter().any(|(used, _)| used.volume == name) {
                result = result.and(self.lock(&name).and_then(|entry| entry.unmount_if_unused()));
            }
        }
        result
    }

    /// Thaws the images that a killed agent was copying. Goes on after an error, and returns the first.
    pub fn thaw_all(&self) -> io::Result<()> {
        let thaw = |name: &String| {
            let entry = self.lock(name)?;
            entry
                .mounted_at()?
                .map_or(Ok(()), |path| ioctl::thaw(&File::open(path)?))
        };
        let results: Vec<_> = self.mounted(false).iter().map(thaw).collect();
        results.into_iter().collect()
    }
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
            (Backing::Directory, _) => {
                fs::create_dir_all(self.dir.join(FILES))?;
                open_to_all(&self.dir.join(FILES))
            }
            (Backing::Memory, _) => Ok(()),
            (Backing::Image(image), Some(source)) => {
                source.copy_to(self)?;
                self.grow(layout, image, &[])
            }
            (Backing::Image(image), None) => {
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
        create_private(&self.dir)?;
        discard_image()?;
        // Half an image would keep a full disk full.
        fill().inspect_err(|_| drop(discard_image()))?;
        self.store
            .root
            .ancestors()
            .take(2)
            .try_for_each(|dir| File::open(dir)?.sync_all())?;
        self.save(layout)
    }

    fn copy_to(self, target: &Entry<'_>) -> io::Result<()> {
        self.image().copy(self.mounted_at()?.as_deref(), &target.image())
    }

    fn save(&self, layout: &Layout) -> io::Result<()> {
        let bytes = layout.bytes;
        let stored = match layout.backing.clone() {
            Backing::Directory => StoredLayout::Directory { bytes },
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
        let aside = self.dir.join("layout.new");
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&aside)?;
        file.write_all(&serde_json::to_vec(&stored)?)?;
        file.sync_all()?;
        fs::rename(aside, self.dir.join(LAYOUT))?;
        File::open(&self.dir)?.sync_all()
    }

    pub fn expand(&self, layout: &Layout, flags: &[MountFlag]) -> io::Result<()> {
        match (&layout.backing, self.mounted_at()?) {
            (Backing::Image(image), _) => self.grow(layout, image, flags)?,
            (Backing::Memory, Some(path)) => {
                mount::mount_remount(path, mount_flags(flags), format!("size={}", layout.bytes))?
            }
            _ => {}
        }
        self.save(layout)
    }

    fn grow(&self, layout: &Layout, image: &Image, flags: &[MountFlag]) -> io::Result<()> {
        self.image().extend(image, layout.bytes)?;
        let grown = self.image().grow_mounted(image, &self.mount(layout, flags)?);
        self.unmount_if_unused()?;
        // A mounted ext4 grows only with CAP_SYS_RESOURCE, which a node in a container may lack.
        match grown {
            Err(_) if image.file_system == "ext4" && self.mounted_at()?.is_none() => self.image().grow_unmounted_ext4(),
            Err(error) if image.file_system == "ext4" => Err(io::Error::other(format!(
                "{error}; restart the volume's pods, and it is expanded while it is unmounted"
            ))),
            grown => grown,
        }
    }

    fn mounted_at(&self) -> io::Result<Option<PathBuf>> {
        let path = self.dir.join(MOUNT);
        let Some(point) = found(path.metadata())? else {
            return Ok(None);
        };
        Ok((point.dev() != self.dir.metadata()?.dev()).then_some(path))
    }

    /// Mounts the volume unless it is mounted, and returns the directory of its files.
    pub fn mount(&self, layout: &Layout, flags: &[MountFlag]) -> io::Result<PathBuf> {
        if layout.backing == Backing::Directory {
            return Ok(self.dir.join(FILES));
        }
        let path = self.dir.join(MOUNT);
        if self.mounted_at()?.is_none() {
            create_private(&path)?;
            if let Backing::Image(image) = &layout.backing {
                self.image().mount(image, &path, mount_flags(flags))?;
            } else {
                let options = CString::new(format!("mode=777,size={}", layout.bytes))?;
                mount::mount("tmpfs", &path, "tmpfs", mount_flags(flags), options.as_c_str())?;
            }
        }
        Ok(path)
    }

    fn unmount_if_unused(&self) -> io::Result<()> {
        if self.users()?.is_empty() {
            self.unmount()
        } else {
            Ok(())
        }
    }

    fn unmount(&self) -> io::Result<()> {
        let path = self.dir.join(MOUNT);
        // Another process may keep the file system alive, and the image must be complete for a copy.
        if let Ok(Some(root)) = self.mounted_at() {
            let _ = File::open(root).map(rustix::fs::syncfs);
        }
        // A file system that has shut down fails `stat`, so it is not asked whether it is mounted.
        match mount::unmount(&path, UnmountFlags::NOFOLLOW) {
            Ok(()) | Err(Errno::INVAL | Errno::NOENT | Errno::PERM) => {}
            // A child process has a copy of a descriptor until it calls exec.
            Err(Errno::BUSY) => mount::unmount(&path, UnmountFlags::NOFOLLOW | UnmountFlags::DETACH)?,
            Err(error) => return Err(error.into()),
        }
        // The shims of other pods have copies of the mount. Linux detaches those when the mount point is removed.
        found(fs::remove_dir(path)).map(drop)
    }

    pub fn delete(&self) -> io::Result<()> {
        if !self.users()?.is_empty() {
            return Err(io::Error::other("a pod on the node still uses the volume"));
        }
        self.unmount()?;
        found(fs::remove_dir_all(&self.dir))?;
        found(File::open(&self.store.root))?.map_or(Ok(()), |root| root.sync_all())
    }
}

fn mount_flags(flags: &[MountFlag]) -> MountFlags {
    let flag = |flag: &MountFlag| match flag {
        MountFlag::Noatime => MountFlags::NOATIME,
        MountFlag::Nodiratime => MountFlags::NODIRATIME,
        MountFlag::Noexec => MountFlags::NOEXEC,
        MountFlag::Sync => MountFlags::SYNCHRONOUS,
        MountFlag::Lazytime => MountFlags::LAZYTIME,
    };
    flags
        .iter()
        .map(flag)
        .chain([MountFlags::NODEV, MountFlags::NOSUID])
        .collect()
}

fn create_private(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Returns `None` for a file that does not exist.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
