//! The root directory of a Wasm container: a copy of its image's files, which lasts for one run as a writable layer does.
//!
//! WASI has directories but no mounts, so single files of volumes and that of the termination message are placed in it.
use crate::{
    agent::container_spec::{DEFAULT_MESSAGE_PATH, bind, not_created},
    pod::{ConfigError, volumes::sub_path, wasm::refused},
};
use sampan_api::service_account::MOUNT_PATH;
use sampan_atomic_file::ignoring;
use sampan_wasm::Mount;
use std::{
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink},
    path::{Path, PathBuf},
};

/// What the container has at `/`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RootAccess {
    Writable,
    ReadOnly,
    /// Each component of a Spin application has its own files there.
    OfRoutes,
}

pub struct Root<'a> {
    /// Paths that do not exist yet: for the root, and for `/dev` if the root cannot hold the termination message.
    pub dirs: (PathBuf, PathBuf),
    pub access: RootAccess,
    /// The image's files.
    pub image: Option<&'a Path>,
    pub working_dir: Option<&'a str>,
    /// The file of the termination message on the node, and its path in the container.
    pub message: (&'a Path, &'a str),
}

/// A mount of a volume.
pub struct VolumeMount {
    pub mount: Mount,
    /// True if a copy of a file is as good as the file: it never changes, and may be on a disk.
    pub may_be_copied: bool,
}

impl Root<'_> {
    /// Creates the root, and returns all directories of the container. `/` comes first, since Go takes the first
    /// directory as its working directory. Blocks.
    ///
    /// # Errors
    /// If a file cannot be placed.
    pub fn create(&self, volumes: Vec<VolumeMount>) -> Result<Vec<Mount>, ConfigError> {
        let (root, dev) = &self.dirs;
        let failed = |error: io::Error| not_created(format!("cannot create the root of a Wasm container: {error}"));
        let (directories, files): (Vec<_>, Vec<_>) = volumes.into_iter().partition(|one| one.mount.host.is_dir());
        let mut mounts: Vec<Mount> = directories.into_iter().map(|one| one.mount).collect();
        let covers = |path: &str| mounts.iter().any(|mount| Path::new(path).starts_with(&mount.guest));
        let is_in_root = |path: &str| self.access != RootAccess::OfRoutes && !covers(path);

        let mut own = Vec::new();
        if is_in_root("/") {
            make_dir(root).map_err(failed)?;
            self.image
                .map_or(Ok(()), |image| copy_tree(image, root))
                .map_err(failed)?;
            own.push(directory(root, "/", self.access == RootAccess::ReadOnly));
        }
        if let Some(dir) = self.working_dir.filter(|dir| is_in_root(dir)) {
            // The image may have a link there, which stays.
            let _ = sub_path(root, dir.trim_start_matches('/'));
        }

        for VolumeMount { mount, may_be_copied } in &files {
            if !(*may_be_copied && is_in_root(&mount.guest)) {
                let field = format!("a single file as the volumeMount at {}", mount.guest);
                return Err(refused(
                    &field,
                    "WASI gives access to directories; mount the file's directory",
                ));
            }
            let placed = free_place(root, &mount.guest).and_then(|place| copy_entry(&mount.host, &place));
            placed.map_err(failed)?;
        }

        // A hard link, because the shim must not read a path that the component can replace.
        let (message, path) = self.message;
        if self.access == RootAccess::Writable && is_in_root(path) {
            let linked = free_place(root, path).and_then(|place| fs::hard_link(message, place));
            linked.map_err(failed)?;
        } else if path != DEFAULT_MESSAGE_PATH {
            let field = "a terminationMessagePath in a volume or in a read-only root";
            return Err(refused(field, "WASI gives access to directories; leave it out"));
        } else if mounts.iter().all(|mount| Path::new(&mount.guest) != Path::new("/dev")) {
            let linked = make_dir(dev).and_then(|()| fs::hard_link(message, dev.join("termination-log")));
            linked.map_err(failed)?;
            own.push(directory(dev, "/dev", false));
        }

        mounts.extend(own);
        mounts.sort_by_key(|mount| mount.guest != "/");
        Ok(mounts)
    }
}

/// Replaces the token's directory by a bind mount in a root below `roots`, if it can. Some commands expect only the
/// directories that their user has given them. Blocks.
pub fn bind_token(mounts: &mut Vec<Mount>, roots: &Path) -> Option<sampan_shim::Mount> {
    let mut above = mounts
        .iter()
        .filter(|mount| Path::new(MOUNT_PATH).starts_with(&mount.guest));
    let (Some(root), Some(token), None) = (above.next(), above.next(), above.next()) else {
        return None;
    };
    if !root.host.starts_with(roots) || token.guest != MOUNT_PATH || token.volume.is_some() {
        return None;
    }
    let place = sub_path(&root.host, MOUNT_PATH.trim_start_matches('/'))
        .ok()
        .filter(|place| place.is_dir())?;
    let mut bound = bind(token.host.clone(), place.to_str()?.to_owned());
    bound.readonly = token.readonly;
    mounts.retain(|mount| mount.guest != MOUNT_PATH);
    Some(bound)
}

fn directory(host: &Path, guest: &str, readonly: bool) -> Mount {
    Mount {
        host: host.to_owned(),
        volume: None,
        guest: guest.to_owned(),
        readonly,
    }
}

fn make_dir(path: &Path) -> io::Result<()> {
    fs::create_dir(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
}

/// Returns the place of a file in the root. Creates its directory, follows no link, and removes a file of the image.
fn free_place(root: &Path, path: &str) -> io::Result<PathBuf> {
    let within = Path::new(path.trim_start_matches('/'));
    let unfit = |error: io::Error| io::Error::other(format!("{path}: {error}"));
    let name = within.file_name();
    let name = name.ok_or_else(|| unfit(io::ErrorKind::InvalidInput.into()))?;
    let place = match within.parent().and_then(Path::to_str) {
        None | Some("") => root.join(name),
        Some(parent) => sub_path(root, parent).map_err(unfit)?.join(name),
    };
    ignoring(io::ErrorKind::NotFound, fs::remove_file(&place)).map_err(unfit)?;
    Ok(place)
}

/// Copies the content of a directory that no workload can change. The image store limits its depth.
fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy_entry(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// Copies a file, a link or a directory with its mode, and with its owner if this process may.
fn copy_entry(from: &Path, to: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(from)?;
    if found.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
    } else if found.is_dir() {
        fs::create_dir(to)?;
        copy_tree(from, to)?;
        fs::set_permissions(to, found.permissions())?;
    } else {
        fs::copy(from, to)?;
    }
    if rustix::process::geteuid().is_root() {
        lchown(to, Some(found.uid()), Some(found.gid()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    /// Creates a root from an image with the file `etc/app` and the link `out`. A volume is a name in the returned
    /// directory, a path in the container, and whether it may be copied.
    fn create(
        access: RootAccess,
        message_path: &str,
        volumes: &[(&str, &str, bool)],
    ) -> (TempDir, Result<Vec<Mount>, ConfigError>) {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("image/etc")).unwrap();
        fs::create_dir(at("volume")).unwrap();
        for name in ["image/etc/app", "message", "file"] {
            fs::write(at(name), name).unwrap();
        }
        symlink(at("volume"), at("image/out")).unwrap();
        let (image, message) = (at("image"), at("message"));
        let root = Root {
            dirs: (at("root"), at("dev")),
            access,
            image: Some(&image),
            working_dir: Some("/work/here"),
            message: (&message, message_path),
        };
        let volumes = volumes.iter().map(|(host, guest, may_be_copied)| VolumeMount {
            mount: directory(&at(host), guest, true),
            may_be_copied: *may_be_copied,
        });
        let created = root.create(volumes.collect());
        (dir, created)
    }

    fn guests(mounts: &[Mount]) -> Vec<(&str, bool)> {
        mounts.iter().map(|one| (one.guest.as_str(), one.readonly)).collect()
    }

    #[test]
    fn writes_reach_the_termination_message_and_not_the_image() {
        let volumes = [("volume", "/data", false), ("file", "/etc/conf/a", true)];
        let (dir, mounts) = create(RootAccess::Writable, "/tmp/last", &volumes);
        assert_eq!(guests(&mounts.unwrap()), [("/", false), ("/data", true)]);
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(["root/etc/app", "root/etc/conf/a"].map(read), ["image/etc/app", "file"]);
        for name in ["root/etc/app", "root/tmp/last"] {
            fs::write(dir.path().join(name), "new").unwrap();
        }
        assert_eq!(["image/etc/app", "message"].map(read), ["image/etc/app", "new"]);
        assert!(dir.path().join("root/work/here").is_dir());
    }

    #[test]
    fn the_default_message_is_writable_without_a_writable_root() {
        let of = |access, volumes: &[(&str, &str, bool)]| create(access, DEFAULT_MESSAGE_PATH, volumes).1.unwrap();
        assert_eq!(guests(&of(RootAccess::ReadOnly, &[])), [("/", true), ("/dev", false)]);
        assert_eq!(guests(&of(RootAccess::OfRoutes, &[])), [("/dev", false)]);
        let covered = of(RootAccess::Writable, &[("volume", "/", false)]);
        assert_eq!(guests(&covered), [("/", true), ("/dev", false)]);
    }

    #[test]
    fn the_token_is_bound_only_into_the_containers_own_root() {
        let token = ("volume", MOUNT_PATH, false);
        for (volumes, left) in [
            (vec![token], 1),
            (vec![token, ("volume", "/var", false)], 3),
            (vec![token, ("volume", "/", false)], 3),
        ] {
            let (dir, mounts) = create(RootAccess::Writable, DEFAULT_MESSAGE_PATH, &volumes);
            let mut mounts = mounts.unwrap();
            let bound = bind_token(&mut mounts, &dir.path().join("root"));
            assert_eq!((mounts.len(), bound.is_some()), (left, left == 1));
        }
    }

    #[test]
    fn files_that_cannot_be_placed_are_refused() {
        let data = ("volume", "/data", false);
        for (message_path, volumes, words) in [
            ("/data/last", vec![data], "terminationMessagePath"),
            ("/out/last", vec![], "/out/last"),
            ("/../last", vec![], "relative path"),
            ("/last", vec![("file", "/secret", false)], "volumeMount at /secret"),
            ("/last", vec![data, ("file", "/data/a", true)], "at /data/a"),
        ] {
            let (dir, created) = create(RootAccess::Writable, message_path, &volumes);
            let error = created.unwrap_err();
            assert!(error.message.contains(words), "{error}");
            assert_eq!(fs::read_dir(dir.path().join("volume")).unwrap().count(), 0);
        }
    }
}
