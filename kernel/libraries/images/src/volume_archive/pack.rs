//! Writes a directory as an archive. Pods may change it meanwhile, so each file is opened once, without following links.
//!
//! `tar::Builder` is unsuitable: it works by paths, and writes the end marker even after an error.
use super::{Dialect, EXTENT, PREALLOCATED_FILE, SPARSE_FILE, about, attributes::Attributes, fd_path};
use rustix::{
    fs::{self, FileType, Mode, OFlags, ResolveFlags, SeekFrom, seek},
    io::Errno,
};
use std::{
    collections::HashMap,
    fs::{File, Metadata},
    io::{self, Read, Write},
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};
use tar::{EntryType, Header};

const BLOCK: u64 = 512;

/// Limit of nested directories, since each level holds a descriptor.
const MAX_DEPTH: usize = 256;

/// Writes the archive of a directory. It skips sockets and nested mounts; in a move, a nested mount is an error.
///
/// # Errors
/// If a file cannot be read. The archive then lacks its end marker.
pub fn pack(root: &File, dialect: Dialect, out: impl Write) -> io::Result<()> {
    let mut packer = Packer {
        out,
        dialect,
        first_names: HashMap::new(),
    };
    packer.add(root, Path::new("."))?;
    packer.out.write_all(&[0; 2 * BLOCK as usize])?;
    packer.out.flush()
}

struct Packer<W> {
    out: W,
    dialect: Dialect,
    /// The first name of each file with hard links, by device and inode. Subvolumes of btrfs reuse inode numbers.
    first_names: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, file: &File, path: &Path) -> io::Result<()> {
        let status = file.metadata()?;
        self.add_entry(file, &status, path).map_err(about(path))?;
        if !status.is_dir() {
            return Ok(());
        }
        if path.components().count() > MAX_DEPTH {
            return Err(io::Error::other(format!(
                "directories are nested more than {MAX_DEPTH} deep"
            )));
        }
        let names = std::fs::read_dir(fd_path(file))
            .map_err(about(path))?
            .map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort();
        for name in names {
            let path = path.join(&name);
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            match fs::openat2(file, &name, flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                Ok(child) => self.add(&child.into(), &path)?,
                Err(Errno::NOENT | Errno::XDEV) if self.dialect == Dialect::Portable => {}
                Err(error) => return Err(about(&path)(error.into())),
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, file: &File, status: &Metadata, path: &Path) -> io::Result<()> {
        let mut header = Header::new_gnu();
        let records = Attributes::of_file(file, status)?.store(&mut header);

        let mut target = Vec::new();
        let identity = (status.dev(), status.ino());
        let first_name = self.first_names.get(&identity);
        let kind = match (FileType::from_raw_mode(status.mode()), first_name) {
            (FileType::Socket | FileType::Unknown, _) => return Ok(()),
            (FileType::Directory, _) => EntryType::Directory,
            (_, Some(first)) => {
                target.extend(first.as_os_str().as_bytes());
                EntryType::Link
            }
            (FileType::Symlink, _) => {
                target = fs::readlinkat(file, "", Vec::new())?.into_bytes();
                EntryType::Symlink
            }
            (FileType::RegularFile, _) => EntryType::Regular,
            (FileType::Fifo, _) => EntryType::Fifo,
            (FileType::CharacterDevice, _) => EntryType::Char,
            (FileType::BlockDevice, _) => EntryType::Block,
        };

        if status.nlink() > 1 && !status.is_dir() {
            self.first_names.entry(identity).or_insert_with(|| path.to_owned());
        }

        header.set_entry_type(kind);
        header.set_device_major(fs::major(status.rdev()))?;
        header.set_device_minor(fs::minor(status.rdev()))?;

        self.extension(EntryType::XHeader, &records)?;
        self.name(
            &mut header.as_old_mut().name,
            EntryType::GNULongName,
            path.as_os_str().as_bytes(),
        )?;
        self.name(&mut header.as_old_mut().linkname, EntryType::GNULongLink, &target)?;

        if kind == EntryType::Regular {
            self.add_file(header, &File::open(fd_path(file))?, status)
        } else {
            self.write(header, 0, io::empty())
        }
    }

    fn add_file(&mut self, mut header: Header, file: &File, status: &Metadata) -> io::Result<()> {
        let length = status.len();
        if self.dialect == Dialect::Portable {
            // A pod may have made the file shorter since.
            return self.write(header, length, file.chain(io::repeat(0)));
        }
        if length == 0 || seek(file, SeekFrom::Hole(0))? == length {
            seek(file, SeekFrom::Start(0))?;
            return self.write(header, length, file);
        }
        let is_allocated = status.blocks() * BLOCK >= length;
        header.set_entry_type(EntryType::new(if is_allocated {
            PREALLOCATED_FILE
        } else {
            SPARSE_FILE
        }));
        self.write(with_offset(header, length), 0, io::empty())?;
        let mut end = 0;
        loop {
            let start = match seek(file, SeekFrom::Data(end)) {
                Err(Errno::NXIO) => return Ok(()),
                start => start?,
            };
            end = seek(file, SeekFrom::Hole(start))?;
            seek(file, SeekFrom::Start(start))?;
            self.write(with_offset(header_of(EntryType::new(EXTENT)), start), end - start, file)?;
        }
    }

    /// Puts a name into a field of the next header, and before the header if it does not fit.
    fn name(&mut self, field: &mut [u8; 100], kind: EntryType, name: &[u8]) -> io::Result<()> {
        let length = name.len().min(field.len());
        field[..length].copy_from_slice(&name[..length]);
        if name.len() > length {
            self.extension(kind, &[name, b"\0"].concat())
        } else {
            Ok(())
        }
    }

    /// Writes an entry that describes the next one, unless it is empty.
    fn extension(&mut self, kind: EntryType, content: &[u8]) -> io::Result<()> {
        if content.is_empty() {
            Ok(())
        } else {
            self.write(header_of(kind), content.len() as u64, content)
        }
    }

    fn write(&mut self, mut header: Header, length: u64, content: impl Read) -> io::Result<()> {
        header.set_size(length);
        header.set_cksum();
        self.out.write_all(header.as_bytes())?;
        if io::copy(&mut content.take(length), &mut self.out)? != length {
            return Err(io::Error::other("it has changed while it was read"));
        }
        io::copy(&mut io::repeat(0).take(length.wrapping_neg() % BLOCK), &mut self.out).map(drop)
    }
}

/// Returns the header of an entry that is no file.
fn header_of(kind: EntryType) -> Header {
    const NAME: &[u8] = b"././@LongLink";
    let mut header = if kind == EntryType::XHeader {
        Header::new_ustar()
    } else {
        Header::new_gnu()
    };
    header.as_old_mut().name[..NAME.len()].copy_from_slice(NAME);
    header.set_entry_type(kind);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header
}

fn with_offset(mut header: Header, offset: u64) -> Header {
    if let Some(gnu) = header.as_gnu_mut() {
        gnu.offset[4..].copy_from_slice(&offset.to_be_bytes());
    }
    header
}
