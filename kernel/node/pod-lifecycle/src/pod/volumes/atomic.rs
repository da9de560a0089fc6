//! Writes the files of ConfigMaps, Secrets and the downward API into a volume, in Kubernetes' layout:
//!
//! ```text
//! app.conf -> ..data/app.conf
//! ..data   -> ..3f1c
//! ..3f1c/app.conf
//! ```
//!
//! Containers see all changes of a volume at once, when `..data` is replaced. The directory with the files is named by
//! the digest of their content, so an unchanged volume is not written again. After a crash the next call completes or
//! removes what was begun.
//!
//! A container that mounts some of the files by `subPath` keeps them as they are: `..for-CONTAINER` links to their
//! directory, which then stays beside the current one.
use super::files::{File, Files};
use crate::host;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use sampan_atomic_file::ignoring;
use sampan_images::Digest;
use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, PermissionsExt, chown, symlink},
    path::{Component, Path, PathBuf},
};

/// Name of the link to the directory with the current files. Names that begin with two dots are reserved.
const DATA: &str = "..data";

/// Prefix of the links of [`pin`].
const PIN: &str = "..for-";

/// Prefix of directories of the layout that agents wrote before, which had no links. Containers may have mounted them.
const FORMER: &str = "..former-";

/// Name of a link before it replaces another.
const NEW_LINK: &str = "..new";

/// Name of the directory in which the next files of a volume in memory are written.
const STAGING: &str = "..staging";

/// Gives the volume at `place` these files, and creates it if needed. `group` may read them.
///
/// # Errors
/// If something cannot be written. The volume then has its former files, or the new ones.
pub fn write(place: &Path, files: &Files, group: Option<u32>) -> io::Result<()> {
    ignoring(ErrorKind::AlreadyExists, fs::create_dir(place))?;
    let current = format!("..{}", digest(files, &host::boot_id()));
    if !is_link(&place.join(DATA), Path::new(&current)) {
        chown(place, None, group)?;
        fs::set_permissions(place, fs::Permissions::from_mode(0o755))?;
        if !pinned(place)?.contains(Path::new(&current)) {
            write_data(place, &current, files, group)?;
        }
        link(place, DATA, Path::new(&current))?;
    }
    let names: BTreeSet<&str> = files.iter().filter_map(|file| first_name(&file.path)).collect();
    for name in &names {
        link(place, name, &Path::new(DATA).join(name))?;
    }
    sweep(place, &current, &names)
}

/// Keeps the current files as they are for a container, until this is called for it again. Returns their directory.
///
/// # Errors
/// If the volume was not written, or the link cannot be made.
pub fn pin(place: &Path, container: &str) -> io::Result<PathBuf> {
    let name = format!("{PIN}{container}");
    link(place, &name, &fs::read_link(place.join(DATA))?)?;
    Ok(place.join(name))
}

/// Returns the names of the directories that [`pin`] keeps.
fn pinned(place: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut all = BTreeSet::new();
    for entry in fs::read_dir(place)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(PIN.as_bytes()) {
            all.extend(fs::read_link(entry.path()).ok());
        }
    }
    Ok(all)
}

/// Returns whether the volume was written before.
pub fn has_files(place: &Path) -> bool {
    fs::read_dir(place).is_ok_and(|mut entries| entries.next().is_some())
}

fn first_name(path: &Path) -> Option<&str> {
    match path.components().next()? {
        Component::Normal(name) => name.to_str(),
        _ => None,
    }
}

/// Returns a name for these files. It differs after a boot, since files are not synced and may be incomplete then.
fn digest(files: &Files, boot: &str) -> String {
    let mut text = boot.as_bytes().to_vec();
    for File { path, content, .. } in files {
        let name = path.as_os_str().as_encoded_bytes();
        text.extend(format!("{} {} ", name.len(), content.len()).bytes());
        text.extend_from_slice(name);
        text.extend_from_slice(content);
    }
    Digest::of(&text).hex()
}

/// Writes the files into a new directory of the volume. They are staged outside of the volume, where no container can
/// reach them. A tmpfs volume stages them inside, since a rename cannot cross mounts; no container has ever had write
/// access to it.
fn write_data(place: &Path, name: &str, files: &Files, group: Option<u32>) -> io::Result<()> {
    let mut aside = place.file_name().unwrap_or_default().to_owned();
    aside.push(".new");
    let aside = if super::is_mounted(place) {
        place.join(STAGING)
    } else {
        place.with_file_name(aside)
    };
    let data = place.join(name);
    remove(&aside)?;
    remove(&data)?;
    let written = write_files(&aside, files, group).and_then(|()| fs::rename(&aside, &data));
    if written.is_err() {
        let _ = remove(&aside);
    }
    written
}

fn write_files(dir: &Path, files: &Files, group: Option<u32>) -> io::Result<()> {
    // Closed to others until the files have their modes.
    fs::DirBuilder::new().mode(0o700).create(dir)?;
    for File {
        path,
        content,
        mode,
        owner,
    } in files
    {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().unwrap_or(dir))?;
        fs::write(&path, content)?;
        let readable = if group.is_some() { mode | 0o040 } else { *mode };
        chown(&path, *owner, group)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(readable))?;
    }
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    chown(dir, None, group)
}

fn is_link(path: &Path, target: &Path) -> bool {
    fs::read_link(path).is_ok_and(|found| found == target)
}

/// Makes `name` a link to `target`. It replaces a file or directory of the layout without links. An empty directory
/// stays: another volume is mounted there.
fn link(place: &Path, name: &str, target: &Path) -> io::Result<()> {
    let path = place.join(name);
    let new = place.join(NEW_LINK);
    if is_link(&path, target) {
        return Ok(());
    }
    remove(&new)?;
    symlink(target, &new)?;
    match fs::rename(&new, &path) {
        Err(error) if error.kind() == ErrorKind::IsADirectory => {
            if !has_files(&path) {
                return remove(&new);
            }
            renameat_with(CWD, &new, CWD, &path, RenameFlags::EXCHANGE)?;
            fs::rename(&new, place.join(format!("{FORMER}{name}")))
        }
        done => done,
    }
}

/// Removes links to files that are gone, and remains of earlier versions.
fn sweep(place: &Path, current: &str, names: &BTreeSet<&str>) -> io::Result<()> {
    let pinned = pinned(place)?;
    for entry in fs::read_dir(place)? {
        let path: PathBuf = entry?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        let is_reserved = name.starts_with("..");
        let is_kept = name.starts_with(PIN) || name.starts_with(FORMER) || pinned.contains(Path::new(name));
        let is_needed = is_kept || name == DATA || name == current || names.contains(name);
        if !is_needed && (is_reserved || is_link(&path, &Path::new(DATA).join(name))) {
            remove(&path)?;
        }
    }
    Ok(())
}

/// Removes whatever is there, without following a link.
fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    ignoring(ErrorKind::NotFound, removed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::{fd::AsRawFd, unix::fs::MetadataExt};

    fn files(all: &[(&str, &str)]) -> Files {
        let file = |(path, content): &(&str, &str)| File {
            path: PathBuf::from(path),
            content: content.as_bytes().to_vec(),
            mode: 0o644,
            owner: None,
        };
        all.iter().map(file).collect()
    }

    fn names(place: &Path) -> Vec<String> {
        let entries = fs::read_dir(place).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<String> = entries.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn changes_replace_the_link_to_the_data() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("conf");
        write(&place, &files(&[("a", "1"), ("b/c", "2")]), None).unwrap();
        let data = fs::read_link(place.join(DATA)).unwrap();
        let open = fs::File::open(place.join("b/c")).unwrap();
        let touched = || {
            fs::metadata(&place)
                .map(|found| (found.ctime(), found.ctime_nsec()))
                .unwrap()
        };
        let before = touched();
        std::thread::sleep(std::time::Duration::from_millis(20));
        write(&place, &files(&[("a", "1"), ("b/c", "2")]), None).unwrap();
        assert_eq!(fs::read_link(place.join(DATA)).unwrap(), data, "nothing has changed");
        assert_eq!(touched(), before, "an unchanged volume costs no writes to the disk");

        write(&place, &files(&[("a", "3"), ("d", "4")]), None).unwrap();
        assert_eq!(fs::read_to_string(place.join("a")).unwrap(), "3");
        let current = fs::read_link(place.join(DATA)).unwrap().into_os_string().into_string();
        let mut wanted = vec![current.unwrap(), DATA.to_owned(), "a".to_owned(), "d".to_owned()];
        wanted.sort();
        assert_eq!(names(&place), wanted);
        assert_eq!(names(dir.path()), ["conf"]);
        assert_eq!(io::read_to_string(open).unwrap(), "2", "a program can read on");
    }

    #[test]
    fn the_layout_without_links_is_replaced_and_other_files_stay() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("conf");
        fs::create_dir_all(place.join("b")).unwrap();
        fs::create_dir(place.join("mounted")).unwrap();
        for (path, content) in [("a", "old"), ("b/c", "old"), ("written-by-the-container", "x")] {
            fs::write(place.join(path), content).unwrap();
        }
        let mounted = fs::File::open(place.join("b")).unwrap();
        write(
            &place,
            &files(&[("a", "new"), ("b/c", "new"), ("mounted", "new")]),
            None,
        )
        .unwrap();
        for path in ["a", "b/c"] {
            assert_eq!(fs::read_to_string(place.join(path)).unwrap(), "new", "{path}");
        }
        assert!(place.join("mounted").is_dir() && place.join("written-by-the-container").exists());
        let in_container = format!("/proc/self/fd/{}/c", mounted.as_raw_fd());
        let read = || fs::read_to_string(&in_container).unwrap();
        assert_eq!(
            read(),
            "old",
            "a running container keeps a directory that it has mounted"
        );
        write(&place, &files(&[("a", "newer")]), None).unwrap();
        assert_eq!(read(), "old");
    }

    #[test]
    fn a_container_keeps_the_files_that_it_has_mounted() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("conf");
        let (old, new) = (files(&[("b/c", "1")]), files(&[("b/c", "2")]));
        write(&place, &old, None).unwrap();
        let file = pin(&place, "web").unwrap().join("b/c");
        let mounted = fs::File::open(file.parent().unwrap()).unwrap();
        let in_container = format!("/proc/self/fd/{}/c", mounted.as_raw_fd());
        for (files, content) in [(&new, "2"), (&old, "1"), (&new, "2")] {
            write(&place, files, None).unwrap();
            assert_eq!(fs::read_to_string(place.join("b/c")).unwrap(), content);
            assert_eq!(fs::read_to_string(&in_container).unwrap(), "1");
        }
        // It starts again.
        pin(&place, "web").unwrap();
        write(&place, &new, None).unwrap();
        assert_eq!(fs::read_to_string(file).unwrap(), "2");
        assert_eq!(names(&place).len(), 4, "the old files are gone");
    }

    #[test]
    fn files_are_written_again_after_a_boot() {
        let files = files(&[("a", "1")]);
        assert_ne!(digest(&files, "one"), digest(&files, "two"));
    }

    #[test]
    fn an_interrupted_change_is_completed_or_removed() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("conf");
        let (old, new) = (files(&[("a", "1")]), files(&[("a", "2"), ("b", "2")]));
        write(&place, &old, None).unwrap();
        // Killed while the new files were written, and after they were moved into the volume.
        fs::create_dir(dir.path().join("conf.new")).unwrap();
        let data = place.join(format!("..{}", digest(&new, &host::boot_id())));
        fs::create_dir(&data).unwrap();
        fs::write(data.join("a"), "half").unwrap();
        symlink("nowhere", place.join(NEW_LINK)).unwrap();
        write(&place, &new, None).unwrap();
        assert_eq!(fs::read_to_string(place.join("a")).unwrap(), "2");
        // Killed before the link to a new file was made.
        fs::remove_file(place.join("b")).unwrap();
        write(&place, &new, None).unwrap();
        assert_eq!(fs::read_to_string(place.join("b")).unwrap(), "2");
        assert_eq!((names(&place).len(), names(dir.path())), (4, vec!["conf".to_owned()]));
    }

    #[test]
    fn a_volume_that_was_removed_is_not_created_again() {
        let dir = tempfile::tempdir().unwrap();
        assert!(write(&dir.path().join("gone/conf"), &files(&[("a", "1")]), None).is_err());
        assert!(!dir.path().join("gone").exists());
    }
}
