//! Shows pods and their claims in `pods` of the kubelet's directory, where programs such as Velero's node agent look for them.
//!
//! Each claim costs a mount, so a node begins with this when it gets a pod that mounts that directory. All functions block.
use crate::{ClaimedVolume, StorageConfig, csi::create_dir, local_mount::LocalMount, store::detach};
use k8s_openapi::api::core::v1::Pod;
use std::{
    ffi::{OsStr, OsString},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The directory of a pod's claims. Readers accept any name in place of the kubelet's volume plugin.
const CLAIMS: &str = "volumes/sampan.dev~claim";

pub struct KubeletPods {
    dir: PathBuf,
    /// The agent's own directories of pods, with the records of their claims.
    pods_dir: PathBuf,
    /// This file exists once a pod has mounted `dir`.
    wanted: PathBuf,
}

fn names(dir: &Path) -> impl Iterator<Item = OsString> + use<> {
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.file_name())
}

impl KubeletPods {
    pub fn new(config: &StorageConfig) -> Self {
        let dir = config.kubelet_dir.join("pods");
        KubeletPods {
            dir: std::path::absolute(&dir).unwrap_or(dir),
            pods_dir: config.pods_dir.clone(),
            wanted: config.data.join("kubelet-pods-wanted"),
        }
    }

    pub fn is_read_by(&self, pod: &Pod) -> bool {
        let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        volumes.any(|volume| {
            volume
                .host_path
                .as_ref()
                .is_some_and(|source| Path::new(&source.path) == self.dir)
        })
    }

    pub fn is_wanted(&self) -> bool {
        self.wanted.exists()
    }

    /// Shows all pods, now and from now on.
    pub fn show_all(&self) -> io::Result<()> {
        fs::write(&self.wanted, "")?;
        names(&self.pods_dir).try_for_each(|uid| self.show(&uid))
    }

    pub fn show(&self, uid: &OsStr) -> io::Result<()> {
        let shown = self.dir.join(uid);
        let records = self.pods_dir.join(uid).join("volumes");
        create_dir(&shown)?;
        let claims = ClaimedVolume::all(&records);
        let mounted = claims.iter().try_for_each(|claim| self.mount(claim, &shown));
        // The pod may have been removed meanwhile, which begins with its records.
        if ClaimedVolume::all(&records).len() < claims.len() {
            return self.hide(uid);
        }
        mounted
    }

    fn mount(&self, claim: &ClaimedVolume, shown: &Path) -> io::Result<()> {
        let is_host_path =
            matches!(&claim.local, Some(LocalMount::Path { kind, .. }) if kind.as_deref() != Some("Directory"));
        // A CSI driver has mounted its volume here itself.
        if claim.volume.is_empty() || is_host_path || claim.path.starts_with(&self.dir) || !claim.path.is_dir() {
            return Ok(());
        }
        let mut target = shown.join(CLAIMS).join(&claim.volume);
        // The PersistentVolumes of storage plugins have the field `csi`, for which readers expect this level.
        target.extend(
            claim
                .path
                .starts_with(self.wanted.with_file_name("volumes"))
                .then_some("mount"),
        );
        let identity = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino()));
        if identity(&target).ok() == Some(identity(&claim.path)?) {
            return Ok(());
        }
        detach(&target)?;
        create_dir(&target)?;
        Ok(rustix::mount::mount_bind(&claim.path, &target)?)
    }

    /// Unmounts a pod's claims, and removes its directories as far as they are empty. It never enters a volume.
    pub fn hide(&self, uid: &OsStr) -> io::Result<()> {
        let claims = self.dir.join(uid).join(CLAIMS);
        for volume in names(&claims).map(|name| claims.join(name)) {
            if !sampan_mount_table::is_mount_point(&volume)? {
                detach(&volume.join("mount"))?;
            }
            detach(&volume)?;
        }
        for dir in claims.ancestors().take(3) {
            let _ = fs::remove_dir(dir);
        }
        Ok(())
    }

    /// Hides the pods that the node no longer has, or all.
    pub fn hide_removed(&self, all: bool) -> io::Result<()> {
        let is_removed = |uid: &OsString| {
            // The records of a pod's claims go before its directory does.
            let own = self.pods_dir.join(uid);
            !own.exists() || (self.dir.join(uid).join(CLAIMS).exists() && !own.join("volumes").exists())
        };
        if !self.is_wanted() {
            return Ok(());
        }
        names(&self.dir)
            .filter(|uid| all || is_removed(uid))
            .try_for_each(|uid| self.hide(&uid))
    }
}
