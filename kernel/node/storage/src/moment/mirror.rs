//! A copy of a tree that is brought up to date in passes, each of which tells whether anything had changed.
//!
//! A pod controls the tree, so each of its files is opened once, and without following a link.
use crate::image::copy_extents;
use parking_lot::Mutex;
use rayon::{ThreadPool, ThreadPoolBuilder, prelude::*};
use rustix::{
    fs::{self as system, AtFlags, CWD, FileType, Mode, OFlags, Stat},
    io::Errno,
};
use sampan_images::volume_archive::{Attributes, about, fd_path};
use std::{
    collections::{BTreeMap, HashMap},
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread,
    time::{Duration, Instant, SystemTime},
};

/// Linux takes the times of files from a clock that advances in steps of up to 10 ms.
const CLOCK_STEP: Duration = Duration::from_millis(12);

/// The time after a change in which a running writer may write more without a new time: within one step of a file system that
/// keeps whole seconds, or within one long call.
const SETTLING_TIME: Duration = Duration::from_secs(2);

const CHUNK_BYTES: usize = 256 << 10;

/// More would only take processors from the applications, since all write to one file system.
const MAX_THREADS: usize = 4;

/// A thread that waits for others takes on new work, on top of its stack. So none waits deep in a tree, where that is nearly full.
const MAX_SHARED_DEPTH: usize = 32;

/// Enough for a tree as deep as the longest path.
const STACK_BYTES: usize = 64 << 20;

#[derive(Clone, Copy)]
pub enum Writers {
    Running,
    Paused { until: Instant },
}

/// Differs after each change of a file. No program can set the time of a change.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Stamp {
    device: u64,
    inode: u64,
    bytes: u64,
    changed: Duration,
}

impl Stamp {
    fn of(status: &Stat) -> Self {
        let seconds = Duration::from_secs(u64::try_from(status.st_ctime).unwrap_or_default());
        Stamp {
            device: status.st_dev,
            inode: status.st_ino,
            bytes: status.st_size.cast_unsigned(),
            changed: seconds + Duration::from_nanos(status.st_ctime_nsec),
        }
    }
}

/// A file of the copy, with the stamp that its original had before it was read.
struct Copied {
    stamp: Stamp,
    kind: FileType,
    /// False if the original could change without getting another stamp.
    is_settled: bool,
    entries: Entries,
}

type Entries = BTreeMap<OsString, Copied>;

impl Copied {
    fn is_current(&self, status: &Stat) -> bool {
        self.is_settled && self.stamp == Stamp::of(status)
    }
}

pub struct Mirror {
    source: File,
    target: PathBuf,
    min_free_bytes: u64,
    root: Option<Copied>,
    threads: ThreadPool,
}

impl Mirror {
    /// The copy leaves `min_free_bytes` on the disk of `target`, which must not exist.
    pub fn new(source: &Path, target: &Path, min_free_bytes: u64) -> io::Result<Self> {
        let count = thread::available_parallelism()?.get().min(MAX_THREADS);
        let threads = ThreadPoolBuilder::new().num_threads(count).stack_size(STACK_BYTES);
        Ok(Mirror {
            source: File::open(source)?,
            target: target.to_owned(),
            min_free_bytes,
            root: None,
            threads: threads.build().map_err(io::Error::other)?,
        })
    }

    /// Copies what has changed since the last pass. Returns false if nothing has.
    pub fn pass(&mut self, writers: Writers) -> io::Result<bool> {
        // On a tmpfs, a write through a mapping changes no time.
        let is_in_memory = system::fstatfs(&self.source)?.f_type == libc::TMPFS_MAGIC as system::FsWord;
        let settling_time = match writers {
            Writers::Running if is_in_memory => Duration::MAX,
            Writers::Running => SETTLING_TIME,
            Writers::Paused { .. } => {
                thread::sleep(CLOCK_STEP);
                CLOCK_STEP
            }
        };
        let pass = Pass {
            writers,
            settling_time,
            reserved_bytes: self.min_free_bytes.into(),
            links: Mutex::default(),
            changes: 0.into(),
        };

        let known = self.root.take();
        let visit = || pass.visit(&self.source, OsStr::new("."), &self.target, known);
        self.root = self.threads.install(visit)?;
        pass.check_time()?;
        Ok(pass.changes.into_inner() > 0)
    }
}

struct Pass {
    writers: Writers,
    settling_time: Duration,
    /// What must stay free on the disk, and what the copies under way may still take.
    reserved_bytes: AtomicU64,
    /// The first copy of each file that has several names.
    links: Mutex<HashMap<Stamp, PathBuf>>,
    changes: AtomicU64,
}

impl Pass {
    /// Brings the copy of an entry up to date. Returns `None` if the entry is gone.
    fn visit(&self, dir: &File, name: &OsStr, to: &Path, known: Option<Copied>) -> io::Result<Option<Copied>> {
        self.check_time()?;
        let file = match system::openat(
            dir,
            name,
            OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            Mode::empty(),
        ) {
            Err(Errno::NOENT) => return self.remove(to, known).map(|()| None),
            file => File::from(file?),
        };
        let status = system::fstat(&file)?;
        let kind = FileType::from_raw_mode(status.st_mode);
        let is_unchanged = known.as_ref().is_some_and(|known| known.is_current(&status));
        self.changes.fetch_add(u64::from(!is_unchanged), Relaxed);

        let is_same_file = |known: &Copied| {
            known.kind == kind && (kind.is_dir() || (kind.is_file() && known.stamp.inode == status.st_ino))
        };
        let known = match known {
            Some(other) if !is_same_file(&other) => self.remove(to, Some(other)).map(|()| None)?,
            known => known,
        };
        if kind.is_dir() {
            return self.copy_directory(&file, to, known, is_unchanged).map(Some);
        }
        let copied = self.copy_other(&file, kind, to, known.is_some());
        // Only Linux's errors are about this file.
        let named = |error: io::Error| {
            if error.raw_os_error().is_some() {
                about(Path::new(name))(error)
            } else {
                error
            }
        };
        copied.map(Some).map_err(named)
    }

    fn copy_directory(&self, dir: &File, to: &Path, known: Option<Copied>, is_unchanged: bool) -> io::Result<Copied> {
        let changes = self.changes.load(Relaxed);
        let mut copied = self.observe(dir)?.0;
        if known.is_none() {
            self.check_room(to)?;
            fs::DirBuilder::new().mode(0o700).create(to)?;
        }

        if let Some(known) = known {
            // The list of an unchanged directory is that of its old stamp.
            if is_unchanged {
                copied.stamp = known.stamp;
            }
            copied.entries = known.entries;
        }
        let added = if is_unchanged {
            Vec::new()
        } else {
            names_beside(dir, &copied.entries)?
        };
        self.copy_entries(dir, to, &mut copied.entries, added)?;

        if !is_unchanged || self.changes.load(Relaxed) != changes {
            copy_attributes(dir, to)?;
        }
        Ok(copied)
    }

    /// Brings the known entries of a directory up to date, and copies the added ones.
    fn copy_entries(&self, dir: &File, to: &Path, entries: &mut Entries, added: Vec<OsString>) -> io::Result<()> {
        let is_shared = to.components().count() < MAX_SHARED_DEPTH;
        let share = if is_shared { 1 } else { usize::MAX };

        // In a pause, nearly all time goes into this look at the unchanged files.
        let outdated = entries.extract_if(.., |name, known| !self.is_current_file(dir, name, to, known));
        let outdated = outdated.map(|(name, known)| (name, Some(known)));
        let due = Vec::from_iter(outdated.chain(added.into_iter().map(|name| (name, None))));

        let visited = due.into_par_iter().with_min_len(share).filter_map(|(name, known)| {
            let entry = self.visit(dir, &name, &to.join(&name), known).transpose()?;
            Some(entry.map(|entry| (name, entry)))
        });
        entries.extend(visited.collect::<io::Result<Vec<_>>>()?);
        Ok(())
    }

    /// Returns whether an entry is no directory, and its copy in the directory `to` is up to date.
    fn is_current_file(&self, dir: &File, name: &OsStr, to: &Path, known: &Copied) -> bool {
        let status = (!known.kind.is_dir()).then(|| system::statat(dir, name, AtFlags::SYMLINK_NOFOLLOW));
        let Some(status) = status.and_then(Result::ok).filter(|status| known.is_current(status)) else {
            return false;
        };
        if status.st_nlink > 1 {
            self.links.lock().entry(known.stamp).or_insert_with(|| to.join(name));
        }
        true
    }

    /// Copies a file that is no directory. With `exists`, `to` is an earlier copy of the same regular file.
    fn copy_other(&self, file: &File, kind: FileType, to: &Path, exists: bool) -> io::Result<Copied> {
        let content = kind.is_file().then(|| self.open_content(file)).transpose()?;
        let (copied, status) = self.observe(file)?;

        // The other names of a file wait until its first copy exists.
        let links = (status.st_nlink > 1).then(|| self.links.lock());
        if let Some(first) = links.as_ref().and_then(|links| links.get(&copied.stamp)) {
            if exists {
                fs::remove_file(to)?;
            }
            return fs::hard_link(first, to).map(|()| copied);
        }
        match content {
            Some(content) => self.copy_content(&content, to, exists)?,
            None if kind.is_symlink() => system::symlink(system::readlinkat(file, "", Vec::new())?, to)?,
            None => system::mknodat(CWD, to, kind, Mode::empty(), status.st_rdev)?,
        }
        if let Some(mut links) = links {
            links.insert(copied.stamp, to.to_owned());
        }
        copy_attributes(file, to).map(|()| copied)
    }

    /// Opens a regular file for reading. Further writes through a mapping then change its time.
    fn open_content(&self, file: &File) -> io::Result<File> {
        let mut options = File::options();
        let content = options.read(true).custom_flags(libc::O_NOATIME).open(fd_path(file))?;
        // Only the first write to a page since it was stored does so.
        if matches!(self.writers, Writers::Running) {
            crate::ioctl::write_back(&content)?;
        }
        Ok(content)
    }

    fn copy_content(&self, from: &File, to: &Path, exists: bool) -> io::Result<()> {
        let copy = File::options()
            .read(true)
            .write(true)
            .create_new(!exists)
            .mode(0o600)
            .open(to)?;
        let status = from.metadata()?;
        if copy.metadata()?.len() > status.len() {
            copy.set_len(status.len())?;
        }
        if system::ioctl_ficlone(&copy, from).is_ok() {
            return self.check_room(to);
        }

        let disk_bytes = |status: &Metadata| status.blocks() * 512;
        let growth = disk_bytes(&status).saturating_sub(disk_bytes(&copy.metadata()?));
        self.reserved_bytes.fetch_add(growth, Relaxed);
        self.check_room(to)?;
        if exists {
            self.update(from, &copy)?;
        } else {
            copy_extents(from, &copy)?;
        }
        self.reserved_bytes.fetch_sub(growth, Relaxed);
        Ok(())
    }

    /// Writes only the chunks that differ, which is quicker than a new copy, and keeps the holes.
    fn update(&self, from: &File, copy: &File) -> io::Result<()> {
        let length = from.metadata()?.len();
        copy.set_len(length)?;

        let size = usize::try_from(length).map_or(CHUNK_BYTES, |length| length.min(CHUNK_BYTES));
        let mut new = vec![0; size];
        let mut old = vec![0; size];
        let mut offset = 0;
        while offset < length {
            self.check_time()?;
            let wanted = usize::try_from(length - offset).map_or(size, |left| left.min(size));
            let count = from.read_at(&mut new[..wanted], offset)?;
            if count == 0 {
                break;
            }
            copy.read_exact_at(&mut old[..count], offset)?;
            if new[..count] != old[..count] {
                copy.write_all_at(&new[..count], offset)?;
            }
            offset += count as u64;
        }
        Ok(())
    }

    /// Takes the stamp of a file that is about to be read.
    fn observe(&self, file: &File) -> io::Result<(Copied, Stat)> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let status = system::fstat(file)?;
        let stamp = Stamp::of(&status);
        // A time in the future comes from a clock that was wrong, so a change would get another.
        let copied = Copied {
            stamp,
            kind: FileType::from_raw_mode(status.st_mode),
            is_settled: now.abs_diff(stamp.changed) > self.settling_time,
            entries: BTreeMap::new(),
        };
        Ok((copied, status))
    }

    fn remove(&self, to: &Path, known: Option<Copied>) -> io::Result<()> {
        self.changes.fetch_add(1, Relaxed);
        match known {
            Some(known) if known.kind.is_dir() => fs::remove_dir_all(to),
            Some(_) => fs::remove_file(to),
            None => Ok(()),
        }
    }

    fn check_time(&self) -> io::Result<()> {
        match self.writers {
            Writers::Paused { until } if Instant::now() >= until => Err(io::Error::other(
                "the files that change are too large or too many for the longest pause",
            )),
            _ => Ok(()),
        }
    }

    fn check_room(&self, to: &Path) -> io::Result<()> {
        let disk = system::statvfs(to.parent().unwrap_or(to))?;
        let lacks_inodes = disk.f_favail < (disk.f_files / 10).min(100_000);
        if lacks_inodes || disk.f_bavail * disk.f_frsize < self.reserved_bytes.load(Relaxed) {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "the node's disk has no room for the copy",
            ));
        }
        Ok(())
    }
}

/// Returns the names in a directory that are not among the known ones.
fn names_beside(dir: &File, known: &Entries) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(fd_path(dir))?.map(|entry| Ok(entry?.file_name()));
    names
        .filter(|name| !matches!(name, Ok(name) if known.contains_key(name)))
        .collect()
}

fn copy_attributes(from: &File, to: &Path) -> io::Result<()> {
    let copy = system::open(to, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
    Attributes::of_file(from, &from.metadata()?)?.replace(&copy.into())
}
