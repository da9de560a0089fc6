//! Unpacks an archive into a new directory. The kernel resolves each path beneath it, without following links.
use super::{Dialect, EXTENT, PREALLOCATED_FILE, SPARSE_FILE, about, attributes::Attributes, open_directory};
use rustix::{
    fs::{self, AtFlags, FallocateFlags, FileType, Mode, OFlags},
    io::Errno,
};
use std::{
    cell::Cell,
    ffi::OsStr,
    fs::File,
    io::{self, BufWriter, Read, Seek, SeekFrom, Write},
    path::{Component, Path, PathBuf},
};
use tar::{Archive, Entry, EntryType, Header};

/// Most bytes between the contents of two files. Long names and pax records are read into memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// Linux's limit for a path.
const MAX_PATH_BYTES: usize = 4096;

const WRITE_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub struct Unpacked {
    pub entries: u64,
    pub bytes: u64,
    /// The attributes of the entry `.`, which the caller may apply.
    pub root: Option<Attributes>,
}

/// Unpacks an archive. It does not sync the files.
///
/// # Errors
/// If the archive is invalid, lacks its end marker or leads outside, or a file cannot be written. The caller then removes
/// the directory.
pub fn unpack(data: impl Read, dialect: Dialect, root: &File) -> io::Result<Unpacked> {
    let left = Cell::new(MAX_HEADER_BYTES);
    let mut archive = Archive::new(Bounded { data, left: &left });
    let mut tree = Tree {
        root,
        dialect,
        unpacked: Unpacked::default(),
        directories: Vec::new(),
        sparse: None,
    };

    for entry in archive.entries()? {
        let mut entry = entry.map_err(|error| io::Error::other(format!("the tar archive is invalid: {error}")))?;
        left.set(entry.size().saturating_add(MAX_HEADER_BYTES));
        let path = entry.path()?.into_owned();
        if path.as_os_str().len() >= MAX_PATH_BYTES {
            return Err(io::Error::other(format!(
                "a path is longer than {MAX_PATH_BYTES} bytes"
            )));
        }
        tree.add(&path, &mut entry).map_err(about(&path))?;
        left.set(MAX_HEADER_BYTES);
    }
    tree.close_sparse_file()?;

    // New files change a directory's time, inherit its access control list, and may be barred by its permissions.
    for (path, attributes) in tree.directories.iter().rev() {
        open_directory(root, path)
            .and_then(|dir| attributes.apply(&dir))
            .map_err(about(path))?;
    }
    Ok(tree.unpacked)
}

/// A reader that fails beyond a limit, which its owner moves. The end of the input is an error, too: `Archive` stops at
/// the end marker, and would mistake a truncation between two entries for that marker.
struct Bounded<'a, R> {
    data: R,
    left: &'a Cell<u64>,
}

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.data.read(buffer)?;
        if length == 0 && !buffer.is_empty() {
            return Err(io::Error::other("it ends before its end marker"));
        }
        let left = self.left.get().checked_sub(length as u64);
        self.left
            .set(left.ok_or_else(|| io::Error::other("a header is longer than 1 MiB"))?);
        Ok(length)
    }
}

struct Tree<'a> {
    root: &'a File,
    dialect: Dialect,
    unpacked: Unpacked,
    directories: Vec<(PathBuf, Attributes)>,
    /// The file that extents belong to.
    sparse: Option<(File, Attributes)>,
}

impl Tree<'_> {
    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = entry.header().entry_type();
        if let Some((file, _)) = self.sparse.as_mut().filter(|_| kind.as_byte() == EXTENT) {
            file.seek(SeekFrom::Start(offset(entry.header())))?;
            return write(entry, file).map(drop);
        }

        self.close_sparse_file()?;
        if kind == EntryType::XGlobalHeader {
            return Ok(());
        }

        let path = plain(path)?;
        let attributes = Attributes::of_entry(entry)?;
        let Some(name) = path.file_name() else {
            self.unpacked.root = Some(attributes);
            return if kind.is_dir() {
                Ok(())
            } else {
                Err(io::Error::other("it has no name"))
            };
        };

        let parent = self.parent(&path)?;
        remove_earlier(&parent, name, kind)?;
        self.unpacked.entries += 1;

        match kind {
            EntryType::Directory => {
                make_directory(&parent, name, Mode::RWXU)?;
                self.directories.push((path, attributes));
                Ok(())
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let file = create(&parent, name)?;
                self.unpacked.bytes += write(entry, &file)?;
                attributes.apply(&file)
            }
            EntryType::Link => self.link(&entry.link_name()?.unwrap_or_default(), &parent, name),
            _ if self.dialect == Dialect::Move && [SPARSE_FILE, PREALLOCATED_FILE].contains(&kind.as_byte()) => {
                let file = create(&parent, name)?;
                let length = offset(entry.header());
                file.set_len(length)?;
                if kind.as_byte() == PREALLOCATED_FILE {
                    fs::fallocate(&file, FallocateFlags::empty(), 0, length)?;
                }
                self.sparse = Some((file, attributes));
                Ok(())
            }
            _ => attributes.apply(&create_special(&parent, name, entry)?),
        }
    }

    /// Gives a further name to the file of an earlier entry.
    fn link(&self, first: &Path, parent: &File, name: &OsStr) -> io::Result<()> {
        let first = plain(first)?;
        let dir = open_directory(self.root, first.parent().unwrap_or(&first))?;
        let first_name = first.file_name().unwrap_or_default();
        Ok(fs::linkat(dir, first_name, parent, name, AtFlags::empty())?)
    }

    fn close_sparse_file(&mut self) -> io::Result<()> {
        self.sparse
            .take()
            .map_or(Ok(()), |(file, attributes)| attributes.apply(&file))
    }

    /// Opens the directory of a path. An archive need not have entries for its directories.
    fn parent(&self, path: &Path) -> io::Result<File> {
        let parent = path.parent().unwrap_or(path);
        match open_directory(self.root, parent) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                parent.iter().try_fold(self.root.try_clone()?, |dir, name| {
                    make_directory(&dir, name, Mode::from_raw_mode(0o755))?;
                    open_directory(&dir, Path::new(name))
                })
            }
            opened => opened,
        }
    }
}

/// Returns a relative path without `.`, and refuses any with `..`.
fn plain(path: &Path) -> io::Result<PathBuf> {
    let names = path
        .components()
        .filter(|part| *part != Component::CurDir)
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(io::Error::other("it leads outside of the volume")),
        });
    names.collect()
}

fn offset(header: &Header) -> u64 {
    let field = header.as_gnu().and_then(|gnu| gnu.offset.last_chunk());
    field.map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// A later entry replaces an earlier one, unless that is a directory.
fn remove_earlier(parent: &File, name: &OsStr, kind: EntryType) -> io::Result<()> {
    match fs::unlinkat(parent, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR) if kind.is_dir() => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn make_directory(parent: &File, name: &OsStr, mode: Mode) -> io::Result<()> {
    match fs::mkdirat(parent, name, mode) {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn create(parent: &File, name: &OsStr) -> io::Result<File> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    Ok(fs::openat(parent, name, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Creates a symbolic link, a pipe or a device, and opens it with `O_PATH`.
fn create_special(parent: &File, name: &OsStr, entry: &Entry<'_, impl Read>) -> io::Result<File> {
    let header = entry.header();
    let device = || {
        Ok::<_, io::Error>(fs::makedev(
            header.device_major()?.unwrap_or(0),
            header.device_minor()?.unwrap_or(0),
        ))
    };
    match header.entry_type() {
        EntryType::Symlink => fs::symlinkat(&*entry.link_name_bytes().unwrap_or_default(), parent, name)?,
        EntryType::Fifo => fs::mknodat(parent, name, FileType::Fifo, Mode::empty(), 0)?,
        EntryType::Char => fs::mknodat(parent, name, FileType::CharacterDevice, Mode::empty(), device()?)?,
        EntryType::Block => fs::mknodat(parent, name, FileType::BlockDevice, Mode::empty(), device()?)?,
        other => {
            return Err(io::Error::other(format!(
                "its type {:?} is unknown",
                char::from(other.as_byte())
            )));
        }
    }
    Ok(fs::openat(
        parent,
        name,
        OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    )?
    .into())
}

fn write(content: &mut impl Read, file: &File) -> io::Result<u64> {
    let mut out = BufWriter::with_capacity(WRITE_BYTES, file);
    let length = io::copy(content, &mut out)?;
    out.flush().map(|()| length)
}
