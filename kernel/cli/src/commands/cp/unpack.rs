//! Unpacks the archive that a container sends. The container is not trusted: only files and directories are created, and the
//! kernel resolves each path beneath the destination, without following links.
use anyhow::{Context, Result, bail, ensure};
use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, ResolveFlags, fchmod, mkdirat, openat, openat2, renameat, statat, unlinkat},
    io::Errno,
};
use sampan_output::terminal;
use std::{
    cell::Cell,
    fs::{self, File},
    io::{self, BufReader, Read},
    path::{Component, Path, PathBuf},
};
use tar::{Archive, Entry, EntryType};

/// Most bytes between the contents of two files. Long names and extended headers are read into memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// Copies the file or directory `name` of an archive to `destination`, and returns the number of entries that were copied. A
/// file goes into a destination that is a directory.
///
/// # Errors
/// If the archive is damaged or has other names, or a file cannot be written.
pub fn unpack(archive: impl Read, name: &Path, destination: &Path) -> Result<usize> {
    let left = Cell::new(MAX_HEADER_BYTES);
    let reader = BufReader::with_capacity(super::BUFFER_SIZE, archive);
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
        let (kind, size) = (entry.header().entry_type(), entry.size());
        let mode = Mode::from_raw_mode(entry.header().mode()? & 0o777);
        let is_first = self.copied == 0 && relative.as_os_str().is_empty();
        match (kind, &self.directory) {
            (EntryType::Directory, None) if is_first => {
                fs::create_dir_all(self.destination)?;
                self.directory = Some(File::open(self.destination)?);
            }
            (EntryType::Regular, None) if is_first => self.write_only_file(entry, size, mode)?,
            (EntryType::Directory, Some(root)) => {
                let (parent, name) = parent(root, &relative)?;
                match mkdirat(parent, name, mode | Mode::RWXU) {
                    Err(Errno::EXIST) => drop(open(root, &relative, OFlags::DIRECTORY)?),
                    made => made?,
                }
            }
            (EntryType::Regular, Some(root)) => write(root, &relative, entry, size, mode)?,
            (EntryType::Link, Some(root)) => {
                let original = self.relative(&entry.link_name()?.unwrap_or_default())?;
                let original = open(root, &original, OFlags::NONBLOCK)?;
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

    fn write_only_file(&self, content: impl Read, size: u64, mode: Mode) -> Result<()> {
        let destination = self.destination;
        if destination.is_dir() || destination.to_string_lossy().ends_with('/') {
            fs::create_dir_all(destination)?;
            return write(&File::open(destination)?, &self.name, content, size, mode);
        }
        // A link or a device that the user has named, such as `/dev/stdout`, is written and not replaced.
        if destination.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return copy(content, size, File::create(destination)?);
        }
        let (directory, name) = super::split(destination);
        fs::create_dir_all(&directory)?;
        write(&File::open(directory)?, Path::new(&name), content, size, mode)
    }
}

fn open(root: &File, path: &Path, flags: OFlags) -> Result<File> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    match openat2(
        root,
        Path::new(".").join(path),
        flags | OFlags::CLOEXEC,
        Mode::empty(),
        resolve,
    ) {
        Err(Errno::LOOP) => bail!("{path:?} leads through a symbolic link there: remove the link"),
        opened => Ok(opened?.into()),
    }
}

/// Opens the directory of a path, and returns it with the last name.
fn parent<'a>(root: &File, path: &'a Path) -> Result<(File, &'a Path)> {
    let (directory, name) = path.parent().zip(path.file_name()).context("it has no name")?;
    Ok((
        open(root, directory, OFlags::PATH | OFlags::DIRECTORY)?,
        Path::new(name),
    ))
}

/// Writes a file, which replaces an older one only when it is complete.
fn write(root: &File, path: &Path, content: impl Read, size: u64, mode: Mode) -> Result<()> {
    let (directory, name) = parent(root, path)?;
    let old = statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW).ok();
    let old = old.filter(|old| FileType::from_raw_mode(old.st_mode) == FileType::RegularFile);
    let mode = if old.is_some() { Mode::RUSR | Mode::WUSR } else { mode };
    let temporary = format!(".sampan-cp-{:016x}", rand::random::<u64>());
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = openat(&directory, &temporary, flags, mode)?;
    // A replaced file keeps its owner and mode, as far as this user may set them. Another group gets none of its rights.
    if let Some(old) = old {
        let chown = |owner| std::os::unix::fs::fchown(&file, owner, Some(old.st_gid));
        let has_group = chown(Some(old.st_uid)).or_else(|_| chown(None)).is_ok();
        let _ = fchmod(
            &file,
            Mode::from_raw_mode(old.st_mode & if has_group { 0o777 } else { 0o707 }),
        );
    }
    let written =
        copy(content, size, file.into()).and_then(|()| Ok(renameat(&directory, &temporary, &directory, name)?));
    if written.is_err() {
        let _ = unlinkat(&directory, &temporary, AtFlags::empty());
    }
    written
}

fn copy(content: impl Read, size: u64, mut file: File) -> Result<()> {
    let copied = io::copy(&mut content.take(size), &mut file)?;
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
