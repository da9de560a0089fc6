//! Deletes the contents of a data directory, but for the snapshots. Other files in it stay, since `--data-dir` may name any directory.
use super::{clock, ports, saved_flags};
use anyhow::{Context, Result, bail};
use sampan_mount_table::MountTable;
use sampan_server::{
    backup::{KEY_FILE, REVOCATIONS_FILE, schedule::DIRECTORY as SNAPSHOTS},
    enroll::IDENTITY_FILES,
};
use std::{fs, io, path::Path};

/// The directories that a start or a Maintenance creates.
const DIRECTORIES: [&str; 4] = ["node", "cache", "server", "maintenance"];

/// The files that a restore needs, also of a snapshot that is elsewhere. A node has neither.
const FOR_RESTORE: [&str; 2] = [KEY_FILE, REVOCATIONS_FILE];

/// The files that a start creates, besides those of a join.
const FILES: [&str; 3] = [clock::FIRST_START, ports::FILE, saved_flags::FILE];

/// A directory is a data directory if it has one of these.
const MARKS: [&str; 3] = [saved_flags::FILE, "enrolled.json", "server/cluster"];

/// Deletes state, volumes and images, with `snapshots` also those and their key, and the directory itself if it is empty then.
///
/// # Errors
/// If a file system is mounted in it, which deletes nothing, or if a file cannot be removed.
pub fn purge(data: &Path, snapshots: bool) -> Result<()> {
    // An earlier call may have left only the snapshots.
    if MARKS.iter().chain(&[KEY_FILE]).any(|mark| data.join(mark).exists()) {
        crate::in_container::unmount_layers(data);
        let mounts = MountTable::read().context("cannot read the table of mounts")?;
        if let Some(mount) = mounts.below(&data.canonicalize()?).next() {
            bail!(
                "{} is still mounted: unmount it, and repeat this command",
                mount.display()
            );
        }

        let mut paths: Vec<_> = [(data.join("bin"), "sampan-shim-"), (data.to_owned(), "before-rejoin-")]
            .into_iter()
            .flat_map(|(dir, prefix)| {
                let entries = fs::read_dir(dir).into_iter().flatten().flatten();
                entries.filter(move |entry| entry.file_name().to_string_lossy().starts_with(prefix))
            })
            .map(|entry| entry.path())
            .collect();
        if snapshots {
            paths.extend([SNAPSHOTS].iter().chain(&FOR_RESTORE).map(|name| data.join(name)));
        }
        // The saved flags go last, so that an interrupted call can be repeated.
        paths.extend(
            DIRECTORIES
                .iter()
                .chain(&IDENTITY_FILES)
                .chain(&FILES)
                .map(|name| data.join(name)),
        );

        for path in paths {
            remove(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
    }

    for name in DIRECTORIES.iter().chain(&[SNAPSHOTS, "bin", ""]) {
        // This removes only empty directories.
        let _ = fs::remove_dir(data.join(name));
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_a_data_directory_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let create = |name: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "").unwrap();
            path
        };
        let ours = ["node/volumes/a", "bin/sampan-shim-1", "cache/x", "maintenance/step"].map(create);
        let others = ["bin/ls", "notes"].map(create);
        purge(dir.path(), false).unwrap();
        assert!(ours.iter().all(|path| path.exists()), "no mark shows a data directory");
        let mark = create("flags.json");
        let backups = ["snapshots/a.snap", KEY_FILE, REVOCATIONS_FILE].map(create);
        purge(dir.path(), false).unwrap();
        assert!(backups.iter().all(|path| path.exists()));
        purge(dir.path(), true).unwrap();
        assert!(!backups.iter().any(|path| path.exists()));
        assert!(!mark.exists() && !ours.iter().any(|path| path.exists()));
        assert!(others.iter().all(|path| path.exists()));
    }
}
