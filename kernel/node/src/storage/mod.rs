//! The node's side of PersistentVolumes and snapshots.
//!
//! `follow` watches the objects whose data is on this node, and `provision` creates and expands that data. `publish` mounts
//! it for pods. Both ask `drivers` what to do, and do it in the `store`. Every step can be repeated after a crash.
mod access;
mod archive;
mod drivers;
mod fence;
mod follow;
mod image;
mod ioctl;
mod metrics;
mod moving;
mod ownership;
mod provision;
mod publish;
mod store;
mod stream;
mod usage;

use crate::AgentConfig;
use drivers::Drivers;
use sampan_api::ApiError;
use sampan_client::{BatchWriter, ControlPlane};
use std::{io, path::PathBuf, sync::Arc};
use store::Store;

#[derive(Debug, thiserror::Error)]
enum StorageError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Api(#[from] ApiError),
    /// A driver or a rule forbids the step, for this reason.
    #[error("{0}")]
    Refused(String),
    #[error("the claim {0} is not bound: see `sampan describe pvc {0}`")]
    Unbound(String),
    #[error("the node has no data of {0}: restore it to node/volumes in the data directory, or delete the object")]
    Missing(String),
}

/// The volumes of a node. Without any, it has two watches and nothing else.
pub struct Storage {
    node: String,
    rootless: bool,
    plane: ControlPlane,
    drivers: Drivers,
    store: Store,
    fences: fence::Fences,
    sizes: usage::DirectorySizes,
    /// The directories of all volumes, and of all pods.
    volumes_dir: PathBuf,
    pods_dir: PathBuf,
}

impl Storage {
    pub fn new(config: &AgentConfig, plane: &ControlPlane, writer: &BatchWriter) -> Arc<Self> {
        Arc::new(Storage {
            node: config.name.clone(),
            rootless: config.rootless,
            plane: plane.clone(),
            drivers: Drivers::new(config, plane.clone(), writer.clone()),
            store: Store::new(config.data.join("volumes"), config.pods_dir()),
            fences: fence::Fences::default(),
            sizes: usage::DirectorySizes::default(),
            volumes_dir: config.data.join("volumes"),
            pods_dir: config.pods_dir(),
        })
    }

    /// Unmounts the volumes of a node whose pods have been stopped. Those in memory lose their files.
    pub async fn unmount_all(self: &Arc<Self>) {
        self.unmount_unused(true).await;
    }

    async fn unmount_unused(self: &Arc<Self>, memory_too: bool) {
        if let Err(error) = self
            .blocking(move |storage| Ok(storage.store.unmount_unused(memory_too)?))
            .await
        {
            tracing::warn!(%error, "cannot unmount a volume");
        }
    }

    /// Runs work on a thread that may block.
    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let storage = self.clone();
        tokio::task::spawn_blocking(move || work(&storage))
            .await
            .map_err(io::Error::other)?
    }
}
