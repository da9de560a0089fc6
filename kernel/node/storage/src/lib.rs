//! The node's side of PersistentVolumes and snapshots.
//!
//! `follow` watches the objects whose data is on this node, and `provision` creates and expands that data. `publish` mounts
//! it for pods, after `attach` if it is on a file server. They ask `drivers` what to do, and do it in the `store`. `capacity`
//! and `health` report what the drivers say about the node and its volumes. Every step can be repeated after a crash.
//! While no server answers, `remount` repeats a pod's last mount of a local volume.
//! `deleted` keeps the data of deleted volumes for a time.
//! `moment` gives the pod of a backup a copy of a volume.
//! `csi_volumes` passes the volumes of CSI drivers on to `csi`, which calls the drivers.
mod access;
mod attach;
mod capacity;
mod claimed;
mod compare;
pub mod csi;
mod csi_volumes;
mod deleted;
mod disk_usage;
mod drivers;
mod fence;
mod follow;
mod health;
mod held_files;
mod host_path;
mod image;
mod ioctl;
mod kubelet_pods;
mod local_mount;
mod metrics;
mod modify;
mod moment;
mod mount_flags;
mod moving;
mod nfs;
mod nfs_options;
mod orphans;
mod ownership;
mod provision;
mod publish;
mod remount;
mod share;
mod store;
mod stream;
mod usage;

pub use claimed::{ClaimedVolume, is_claim};
pub use disk_usage::{DiskUsage, disk_usage};
pub use held_files::{HeldFiles, held_files};
pub use host_path::host_path;
pub use metrics::{ClaimStats, Stats, file_system_stats};
pub use share::FUSE_VARIABLE;
pub use usage::DirectorySizes;

use crate::csi::{Csi, CsiError};
use drivers::Drivers;
use kubelet_pods::KubeletPods;
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Object, views::PersistentVolumeSpec};
use sampan_client::{BatchWriter, ControlPlane, NodeEvent, ObjectReference};
use sampan_node_plugins::PluginHost;
use sampan_shim::RuntimeCgroup;
use std::{
    collections::HashMap,
    fmt, io,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};
use store::Store;
use tokio::sync::{Notify, broadcast};

/// A node that stops waits this long for the control plane to note that it has detached its volumes.
const DETACH_TIMEOUT: Duration = Duration::from_secs(2);

const MAX_QUEUED_BINDINGS: usize = 128;

/// What the volumes of a node need to know about it.
pub struct StorageConfig {
    /// The node's name in the cluster.
    pub name: String,
    /// The id of the machine's current boot.
    pub boot: String,
    /// True if the node runs without root.
    pub rootless: bool,
    /// The node's data directory.
    pub data: PathBuf,
    /// Directory with one directory for each pod, by its uid.
    pub pods_dir: PathBuf,
    /// Directory with the sockets of CSI drivers, and the mounts of their volumes.
    pub kubelet_dir: PathBuf,
    /// The cgroup of FUSE daemons.
    pub runtime_cgroup: RuntimeCgroup,
    /// The free space below which the node evicts pods.
    pub min_free_bytes: u64,
    /// The free inodes below which the node evicts pods.
    pub min_free_inodes: u64,
}

/// Why a pod cannot have one of its volumes, in the kubelet's words.
#[derive(Debug, thiserror::Error)]
#[error("MountVolume.SetUp failed for volume \"{volume}\": {why}")]
pub struct MountError {
    volume: String,
    why: String,
    /// The reason with which the pod must fail, if another attempt is of no use.
    pub fails_pod: Option<&'static str>,
}

impl MountError {
    pub fn new(volume: &str, why: impl fmt::Display) -> Self {
        MountError {
            volume: volume.to_owned(),
            why: why.to_string(),
            fails_pod: None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum StorageError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Csi(#[from] CsiError),
    /// A driver or a rule forbids the step, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The driver is missing, or all its plugins fail.
    #[error("{0}")]
    Driver(String),
    #[error("the node has got no copy of one moment: {0}")]
    NoMoment(io::Error),
    #[error("the claim {0} is not bound: see `sampan describe pvc {0}`")]
    Unbound(String),
    #[error(
        "{missing} {0}: restore it to node/volumes in the data directory or from a backup, or delete the object",
        missing = sampan_api::storage::NO_DATA
    )]
    Missing(String),
}

/// The volumes of a node. Without any, it has only its watches.
pub struct Storage {
    node: String,
    boot: String,
    rootless: bool,
    min_free_bytes: u64,
    plane: ControlPlane,
    writer: BatchWriter,
    drivers: Arc<Drivers>,
    csi: Arc<Csi>,
    store: Store,
    nfs: nfs::NfsMounts,
    kubelet_pods: KubeletPods,
    fences: fence::Fences,
    sizes: usage::DirectorySizes,
    /// The directories of all volumes, and of all pods.
    volumes_dir: PathBuf,
    pods_dir: PathBuf,
    /// By the name of a remote volume.
    attachment_locks: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
    /// The claims of this node's volumes, as they are bound.
    bindings: broadcast::Sender<Key>,
    published: Notify,
    unpublished: Notify,
    room_changed: Notify,
    orphans_changed: Notify,
}

/// Unmounts the volumes of a node that has no agent and no pods. Blocks.
pub fn unmount_volumes(config: &StorageConfig) -> io::Result<()> {
    let shown = KubeletPods::new(config).hide_removed(true);
    let of_csi = crate::csi::unmount_all(&csi_volumes::config(config).records_dir);
    let exports = nfs::NfsMounts::new(config).unmount_unused();
    Store::new(config)
        .unmount_unused(true)
        .and(exports)
        .and(of_csi)
        .and(shown)
}

impl Storage {
    pub fn new(
        config: &StorageConfig,
        plane: &ControlPlane,
        writer: &BatchWriter,
        plugins: &Arc<PluginHost>,
    ) -> Arc<Self> {
        let store = Store::new(config);
        Arc::new(Storage {
            node: config.name.clone(),
            boot: config.boot.clone(),
            rootless: config.rootless,
            min_free_bytes: config.min_free_bytes,
            plane: plane.clone(),
            drivers: Drivers::new(config, plugins.clone(), store.deleted.disk_bytes.clone()),
            csi: Csi::new(csi_volumes::config(config), plane.clone(), writer.clone()),
            store,
            nfs: nfs::NfsMounts::new(config),
            kubelet_pods: KubeletPods::new(config),
            fences: fence::Fences::default(),
            sizes: usage::DirectorySizes::default(),
            volumes_dir: config.data.join("volumes"),
            pods_dir: config.pods_dir.clone(),
            writer: writer.clone(),
            attachment_locks: Mutex::default(),
            bindings: broadcast::Sender::new(MAX_QUEUED_BINDINGS),
            published: Notify::new(),
            unpublished: Notify::new(),
            room_changed: Notify::new(),
            orphans_changed: Notify::new(),
        })
    }

    /// Unmounts the volumes of a node whose pods have been stopped. Those in memory lose their files.
    pub async fn unmount_all(self: &Arc<Self>) {
        self.unmount_unused(true).await;
        if let Err(error) = self.blocking(|storage| Ok(storage.csi.unmount_all()?)).await {
            tracing::warn!(%error, "cannot unmount a CSI volume");
        }
        let _ = tokio::time::timeout(DETACH_TIMEOUT, self.detach_unused()).await;
    }

    async fn unmount_unused(self: &Arc<Self>, memory_too: bool) {
        if let Err(error) = self
            .blocking(move |storage| {
                let shown = storage.kubelet_pods.hide_removed(memory_too);
                let exports = storage.nfs.unmount_unused();
                Ok(shown.and(exports).and(storage.store.unmount_unused(memory_too))?)
            })
            .await
        {
            tracing::warn!(%error, "cannot unmount a volume");
        }
    }

    /// Records an event of a volume's claim.
    fn record_claim_event(&self, volume: &Object, warning: bool, reason: &'static str, message: String) {
        let spec = volume.field_value("spec");
        let claim = PersistentVolumeSpec::new(&spec).claim_ref();
        if claim.name().is_empty() {
            return;
        }

        let about = ObjectReference {
            api_version: "v1",
            kind: "PersistentVolumeClaim",
            namespace: claim.namespace().to_owned(),
            name: claim.name().to_owned(),
            uid: claim.uid().to_owned(),
        };
        let event = NodeEvent::warning(about, reason, message);
        self.writer.event(NodeEvent { warning, ..event });
    }

    /// Runs work on a thread that may block.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let storage = self.clone();
        sampan_tasks::spawn_blocking(move || work(&storage))
            .await
            .map_err(io::Error::other)?
    }
}
