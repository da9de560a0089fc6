//! Unpacks the archive that a container sends. The container is not trusted: only files and directories are created, and each
//! path is resolved beneath the destination, without following links.
use anyhow::{Context, Result, bail, ensure};
use cap_primitives::{
    ambient_authority,
    fs::{self as beneath, FollowSymlinks, Metadata, OpenOptions},
};
use sampan_output::terminal;
use sampan_system::files;
use std::{
    cell::Cell,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Write},
    path::{self, Component, Path, PathBuf},
};
use tar::{Archive, Entry, EntryType};

/// Size of the buffer for an archive, in bytes.
pub const BUFFER_SIZE: usize = sampan_relay::CHUNK_BYTES;

/// Most bytes between the contents of two files. Long names and extended headers are read into memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// Copies the file or directory `name` of an archive to `destination`, and returns the number of entries that were copied. A
/// file goes into a destination that is a directory.
///
/// # Errors
/// If the archive is damaged or has other names, or a file cannot be written.
pub fn unpack(archive: impl Read, name: &Path, destination: &Path) -> Result<usize> {
    let left = Cell::new(MAX_HEADER_BYTES);
    let reader = BufReader::with_capacity(BUFFER_SIZE, archive);
    let mut archive = Archive::new(Limited { reader, left: &left });
    let mut target = Target {
        name: plain(name)?,
        destination,
        directory: None,
        copied: 0,
    };
    for entry in archive.entries()? {
        let mut entry = entry.context("the container's archive is invalid")?;
        left.set(entry.size());
        let path = entry.path()?.into_owned();
        target
            .add(&path, &mut entry)
            .with_context(|| format!("cannot copy {path:?} to {}", destination.display()))?;
        left.set(MAX_HEADER_BYTES);
    }
    // `tar` pads its archive, and must be able to write that.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    Ok(target.copied)
}

/// A reader that fails once `left` bytes have been read. The caller resets `left` between reads.
struct Limited<'a, R> {
    reader: R,
    left: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        let left = self.left.get().checked_sub(length as u64);
        self.left
            .set(left.ok_or_else(|| io::Error::other("a header is longer than 1 MiB"))?);
        Ok(length)
    }
}

/// Returns a relative path without `.`, and refuses any with `..`.
fn plain(path: &Path) -> Result<PathBuf> {
    let names = path
        .components()
        .filter(|part| *part != Component::CurDir)
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => bail!("it leads outside of the destination"),
        });
    names.collect()
}

struct Target<'a> {
    /// What was asked for.
    name: PathBuf,
    destination: &'a Path,
    /// The destination, once the first entry has shown that a directory is copied.
    directory: Option<File>,
    copied: usize,
}

impl Target<'_> {
    fn relative(&self, path: &Path) -> Result<PathBuf> {
        let path = plain(path)?;
        Ok(path
            .strip_prefix(&self.name)
            .ok()
            .context("it was not asked for")?
            .to_owned())
    }

    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> Result<()> {
        let relative = self.relative(path)?;
        let kind = entry.header().entry_type();
        let size = entry.size();
        let mode = entry.header().mode()? & 0o777;
        let is_first = self.copied == 0 && relative.as_os_str().is_empty();

        match (kind, &self.directory) {
            (EntryType::Directory, None) if is_first => {
                self.directory = Some(create_root(self.destination)?);
            }
            (EntryType::Regular, None) if is_first => self.write_only_file(entry, size, mode)?,
            (EntryType::Directory, Some(root)) => {
                let (parent, name) = parent(root, &relative)?;
                match files::create_dir(&parent, name, mode) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => drop(open_dir(&parent, name)?),
                    made => made?,
                }
            }
            (EntryType::Regular, Some(root)) => write(root, &relative, entry, size, mode)?,
            (EntryType::Link, Some(root)) => {
                let original = self.relative(&entry.link_name()?.unwrap_or_default())?;
                let original = open_file(root, &original)?;
                write(root, &relative, &original, original.metadata()?.len(), mode)?;
            }
            (EntryType::Directory | EntryType::Regular | EntryType::Link, None) => bail!("it was not asked for"),
            _ => {
                let what = entry
                    .link_name()?
                    .map_or("special file".to_owned(), |to| format!("symlink to {to:?}"));
                terminal::warn(&format!("skipping {path:?}: {what}"));
                return Ok(());
            }
        }

        self.copied += 1;
        Ok(())
    }

    fn write_only_file(&self, content: impl Read, size: u64, mode: u32) -> Result<()> {
        let destination = self.destination;
        let is_directory = destination.is_dir() || destination.to_string_lossy().ends_with(path::is_separator);
        let (false, Some(directory), Some(name)) = (is_directory, destination.parent(), destination.file_name()) else {
            return write(&create_root(destination)?, &self.name, content, size, mode);
        };
        // A link or a device that the user has named, such as `/dev/stdout`, is written and not replaced.
        if destination.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return copy(content, size, File::create(destination)?);
        }
        write(&create_root(directory)?, Path::new(name), content, size, mode)
    }
}

/// Creates and opens a directory that the user has named. The empty path is the current directory.
fn create_root(path: &Path) -> io::Result<File> {
    fs::create_dir_all(path)?;
    beneath::open_ambient_dir(&Path::new(".").join(path), ambient_authority())
}

fn refuse_link(directory: &File, name: &Path) -> Result<Metadata> {
    let found = beneath::stat(directory, name, FollowSymlinks::No)?;
    ensure!(
        !found.is_symlink(),
        "{name:?} is a symbolic link there: remove the link"
    );
    Ok(found)
}

fn open_dir(root: &File, path: &Path) -> Result<File> {
    path.iter()
        .map(Path::new)
        .try_fold(root.try_clone()?, |directory, name| {
            refuse_link(&directory, name)?;
            Ok(beneath::open_dir_nofollow(&directory, name)?)
        })
}

fn open_file(root: &File, path: &Path) -> Result<File> {
    let (directory, name) = parent(root, path)?;
    ensure!(refuse_link(&directory, name)?.is_file(), "{path:?} is not a file");
    Ok(beneath::open(&directory, name, OpenOptions::new().read(true))?)
}

/// Opens the directory of a path, and returns it with the last name.
fn parent<'a>(root: &File, path: &'a Path) -> Result<(File, &'a Path)> {
    let (directory, name) = path.parent().zip(path.file_name()).context("it has no name")?;
    let is_valid = !name.to_string_lossy().contains(files::RESERVED);
    ensure!(is_valid, "this system allows no file with the name {name:?}");
    Ok((open_dir(root, directory)?, Path::new(name)))
}

/// Writes a file, which replaces an older one only when it is complete.
fn write(root: &File, path: &Path, content: impl Read, size: u64, mode: u32) -> Result<()> {
    let (directory, name) = parent(root, path)?;
    let temporary = PathBuf::from(format!(".sampan-cp-{:016x}", rand::random::<u64>()));
    let file = files::create_replacement(&directory, &temporary, name, mode)?;
    let written =
        copy(content, size, file).and_then(|()| Ok(beneath::rename(&directory, &temporary, &directory, name)?));
    if written.is_err() {
        let _ = beneath::remove_file(&directory, &temporary);
    }
    written
}

fn copy(content: impl Read, size: u64, file: File) -> Result<()> {
    let mut file = BufWriter::with_capacity(size.min(BUFFER_SIZE as u64) as usize, file);
    let copied = io::copy(&mut content.take(size), &mut file)?;
    file.flush()?;
    ensure!(copied == size, "the transfer ended after {copied} of {size} bytes");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use EntryType::{Directory, GNULongName, Link, Regular, Symlink};
    use std::os::unix::fs::{PermissionsExt, symlink};

    /// Returns an archive of the directory `d` and further entries: type, path, and content or target.
    fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (kind, path, text) in [(Directory, "d", "")].iter().chain(entries) {
            let (link, content) = if matches!(kind, Link | Symlink) {
                (*text, "")
            } else {
                ("", *text)
            };
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
            header.set_entry_type(*kind);
            header.set_mode(0o4700);
            header.set_size(content.len() as u64);
            header.set_cksum();
            archive.append(&header, content.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn nothing_is_written_outside_of_the_destination() {
        let home = tempfile::tempdir().unwrap();
        let (to, outside) = (home.path().join("to"), home.path().join("outside"));
        fs::create_dir(&to).unwrap();
        fs::write(&outside, "kept").unwrap();
        symlink("..", to.join("up")).unwrap();
        symlink(&outside, to.join("soft")).unwrap();
        fs::hard_link(&outside, to.join("hard")).unwrap();
        let long = "d/".repeat(1 << 20);
        for (entries, expected) in [
            (&[(Regular, "d/../outside", "x")][..], "leads outside"),
            (&[(Regular, outside.to_str().unwrap(), "x")], "leads outside"),
            (&[(Regular, "outside", "x")], "not asked for"),
            (&[(Regular, "d/up/outside", "x")], "symbolic link"),
            (&[(Directory, "d/up/new", "")], "symbolic link"),
            (
                &[(Symlink, "d/new", ".."), (Regular, "d/new/outside", "x")],
                "No such file",
            ),
            (&[(Link, "d/new", "d/soft")], "symbolic link"),
            (&[(Link, "d/new", "d/../outside")], "leads outside"),
            (&[(GNULongName, "long", long.as_str())], "longer than 1 MiB"),
            (&[(Regular, "d/soft", "x"), (Regular, "d/hard", "x")], "copied 3"),
        ] {
            let result = unpack(&archive(entries)[..], Path::new("d"), &to);
            let result = result.map_or_else(|error| format!("{error:#}"), |count| format!("copied {count}"));
            assert!(result.contains(expected), "{result}");
            assert_eq!(fs::read_to_string(&outside).unwrap(), "kept");
            assert_eq!(fs::read_dir(home.path()).unwrap().count(), 2);
        }
        assert_eq!(to.join("soft").metadata().unwrap().permissions().mode() & 0o7777, 0o700);
    }

    #[test]
    fn a_replaced_file_gains_no_permissions() {
        let to = tempfile::tempdir().unwrap();
        let file = to.path().join("file");
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        unpack(&archive(&[(Regular, "d/file", "new")])[..], Path::new("d"), to.path()).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_replaced_file_keeps_its_owner_and_mode() {
        use std::os::unix::fs::{MetadataExt, chown};
        let to = tempfile::tempdir().unwrap();
        let file = to.path().join("file");
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        // Only root may give it away.
        let _ = chown(&file, Some(1234), Some(1234));
        let rights = || {
            file.metadata()
                .map(|found| (found.uid(), found.gid(), found.mode()))
                .unwrap()
        };
        let before = rights();
        unpack(&archive(&[(Regular, "d/file", "new")])[..], Path::new("d"), to.path()).unwrap();
        assert_eq!(rights(), before);
    }

    #[test]
    fn an_incomplete_file_replaces_nothing() {
        let to = tempfile::tempdir().unwrap();
        fs::write(to.path().join("file"), "old").unwrap();
        let cut = &archive(&[(Regular, "d/file", "newer")])[..2 * 512 + 3];
        assert!(unpack(cut, Path::new("d"), to.path()).is_err());
        assert_eq!(fs::read_to_string(to.path().join("file")).unwrap(), "old");
        assert_eq!(fs::read_dir(to.path()).unwrap().count(), 1);
    }
}
