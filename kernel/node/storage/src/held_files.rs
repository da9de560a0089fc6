//! Finds the deleted files that the processes of a pod hold open. They take space, although no directory has them.
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fs,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::PathBuf,
};

/// The bytes of such files, by the name of their `emptyDir`. Those in the containers' writable layers have an empty name.
pub type HeldFiles = BTreeMap<String, u64>;

/// Measures the files of the pod with this uid. Claims, host paths and volumes in memory are left out. Blocks.
pub fn held_files(processes: &[i32], uid: &str) -> HeldFiles {
    let mut held = HeldFiles::new();
    let mut seen = HashSet::new();
    for process in processes {
        let dir = PathBuf::from(format!("/proc/{process}"));
        let mut mounts = None;
        for entry in fs::read_dir(dir.join("fd")).into_iter().flatten().flatten() {
            if !fs::read_link(entry.path()).is_ok_and(|target| target.as_os_str().as_bytes().ends_with(b" (deleted)")) {
                continue;
            }
            let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
            let mounts = mounts.get_or_insert_with(|| own_mounts(&read(dir.join("mountinfo")), uid));
            let info = read(dir.join("fdinfo").join(entry.file_name()));
            let mount = info.lines().find_map(|line| line.strip_prefix("mnt_id:"));
            // The mount is checked first, since a file server that is gone would block `stat`.
            if let Some(name) = mount.and_then(|id| mounts.get(id.trim()))
                && let Ok(file) = fs::metadata(entry.path())
                && file.nlink() == 0
                && seen.insert((file.dev(), file.ino()))
            {
                *held.entry(name.clone()).or_default() += file.blocks() * 512;
            }
        }
    }
    held
}

/// Returns the ids of the mounts that are a pod's local storage, each with its key in [`HeldFiles`].
fn own_mounts(table: &str, uid: &str) -> HashMap<String, String> {
    let volumes = format!("/{uid}/volumes/");
    let own = |line: &str| {
        // See proc_pid_mountinfo(5).
        let (fields, source) = line.split_once(" - ")?;
        let [id, _, _, root, point, ..] = Vec::from_iter(fields.split(' '))[..] else {
            return None;
        };
        let name = match root.split_once(&volumes) {
            Some((_, below)) => below.split('/').next()?,
            None if point == "/" && source.starts_with("overlay ") => "",
            None => return None,
        };
        Some((id.to_owned(), name.to_owned()))
    };
    table.lines().filter_map(own).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_layers_and_the_empty_dirs_on_disk_are_local_storage() {
        let table = "1 0 0:40 / / rw - overlay overlay rw\n\
                     2 1 8:1 /var/lib/sampan/node/pods/u1/volumes/cache/sub /data rw master:1 - ext4 /dev/sda1 rw\n\
                     3 1 8:1 /var/lib/sampan/node/volumes/pvc-1/data /claim rw - ext4 /dev/sda1 rw\n\
                     4 1 0:41 / /memory rw - tmpfs tmpfs rw\n";
        let expected = [("1", ""), ("2", "cache")].map(|(id, name)| (id.to_owned(), name.to_owned()));
        assert_eq!(own_mounts(table, "u1"), HashMap::from(expected));
    }
}
