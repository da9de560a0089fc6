//! Volumes of the type `nfs`, in pods and as PersistentVolumes: an export that exists, mounted as the driver `shared`
//! plans it.
//!
//! Each use has a mount of its own, `nfs/UID.VOLUME` in the node's directory. The pod's directory has only a link to it,
//! so its removal cannot reach the data. A mount without that link is unused.
//!
//! Keeps the invariant V5 of `docs/internals/storage.md`.
use super::{Storage, StorageError, share, store::detach};
use crate::StorageConfig;
use k8s_openapi::api::core::v1::{NFSVolumeSource, Pod};
use sampan_api::key::is_uid;
use sampan_atomic_file::private_dir;
use sampan_mount_table::is_mount_point;
use sampan_node_plugins::storage::{AccessMode, Backing, Layout, Volume};
use sampan_shim::RuntimeCgroup;
use std::{fs, io, os::unix::fs::symlink, path::PathBuf, sync::Arc};

const DRIVER: &str = "shared";

/// The mounts of a node's `nfs` volumes.
pub struct NfsMounts {
    dir: PathBuf,
    pods_dir: PathBuf,
    daemons: RuntimeCgroup,
}

impl NfsMounts {
    pub fn new(config: &StorageConfig) -> Self {
        NfsMounts {
            dir: config.data.join("nfs"),
            pods_dir: config.pods_dir.clone(),
            daemons: config.runtime_cgroup.clone(),
        }
    }

    fn link(&self, uid: &str, volume: &str) -> PathBuf {
        self.pods_dir.join(uid).join("volumes").join(volume)
    }

    /// Links a pod's volume to its mount point, and returns that.
    fn reserve(&self, uid: &str, volume: &str) -> io::Result<PathBuf> {
        if !is_uid(uid) || !is_uid(volume) {
            return Err(io::Error::other("its name is not a DNS label"));
        }
        let at = std::path::absolute(self.dir.join(format!("{uid}.{volume}")))?;
        let link = self.link(uid, volume);
        if !link.is_symlink() {
            link.parent().map_or(Ok(()), fs::create_dir_all)?;
            symlink(&at, link)?;
        }
        Ok(at)
    }

    /// Sends no request to a server, which may not answer. Goes on after an error, and returns the first. Blocks.
    pub fn unmount_unused(&self) -> io::Result<()> {
        let mut result = Ok(());
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name
                .split_once('.')
                .is_some_and(|(uid, volume)| !self.link(uid, volume).is_symlink())
            {
                result = result.and(detach(&entry.path()));
            }
        }
        result
    }
}

impl Storage {
    /// Mounts an export, and makes it the pod's volume `name`.
    pub(super) async fn publish_nfs(
        self: &Arc<Self>,
        pod: &Pod,
        name: &str,
        source: &NFSVolumeSource,
        mount_options: Vec<String>,
    ) -> Result<(), StorageError> {
        let is_bare_ipv6 = source.server.parse::<std::net::Ipv6Addr>().is_ok();
        let server = if is_bare_ipv6 {
            format!("[{}]", source.server)
        } else {
            source.server.clone()
        };

        let volume = Volume {
            name: name.to_owned(),
            bytes: 0,
            access_modes: vec![AccessMode::ReadWriteMany],
            parameters: vec![("server".to_owned(), server), ("share".to_owned(), source.path.clone())],
            mount_options,
        };
        let driver = self.drivers.in_slot(DRIVER, volume).await?;

        let uid = pod.metadata.uid.clone().unwrap_or_default();
        self.blocking(move |storage| {
            let name = &driver.volume.name;
            let at = storage.nfs.reserve(&uid, name)?;
            if is_mount_point(&at)? {
                return Ok(());
            }

            let staging = driver.stage(
                &Layout {
                    backing: Backing::Remote,
                    bytes: 0,
                },
                0,
            )?;

            private_dir(&at)?;
            let log = storage.nfs.link(&uid, name).with_extension("log");
            Ok(share::mount(&staging, name, &at, &log, &storage.nfs.daemons)?)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_goes_after_its_pod() {
        let data = tempfile::tempdir().unwrap();
        let mounts = NfsMounts {
            dir: data.path().join("nfs"),
            pods_dir: data.path().join("pods"),
            daemons: RuntimeCgroup::default(),
        };
        assert!(mounts.reserve("uid", "../files").is_err());
        let at = mounts.reserve("uid", "files").unwrap();
        private_dir(&at).unwrap();
        assert_eq!(mounts.reserve("uid", "files").unwrap(), at);
        mounts.unmount_unused().unwrap();
        assert!(at.exists());
        fs::remove_dir_all(mounts.pods_dir.join("uid")).unwrap();
        assert!(at.exists());
        mounts.unmount_unused().unwrap();
        assert!(!at.exists());
    }
}
