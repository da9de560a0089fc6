//! The directory of a node whose agent does not run, while the machine joins a cluster again. The pods and the stored
//! state of the earlier cluster go; volumes and images stay.
pub mod removal;

use self::removal::stop_pods;
use super::{StartError, directory};
use crate::{
    config::{AgentConfig, sweep_network},
    node::{record::PodRecord, stored_objects},
    reconcile::Desired,
    runtime::Keepers,
};
use sampan_atomic_file::ignoring;
use sampan_images::Store;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The files in which an agent stores the state of its cluster, for a start without servers.
const CLUSTER_FILES: [&str; 8] = [
    "servers",
    "revocations.json",
    "network.json",
    "network.journal",
    "announced.json",
    "stale-addresses.json",
    "dns.json",
    "certificates.json",
];

/// A node's directory. No agent can start in it while this exists.
pub struct StoppedNode {
    data: PathBuf,
    store: Store,
    /// The forgotten pods, each with its directory.
    pods: Vec<(PathBuf, Desired)>,
    _lock: fs::File,
}

impl StoppedNode {
    /// Locks a node's data directory.
    ///
    /// # Errors
    /// If an agent uses it, or on an I/O error.
    pub async fn lock(data: &Path) -> Result<Self, StartError> {
        let (lock, store) = directory::claim(data).await?;
        Ok(StoppedNode {
            data: data.to_owned(),
            store,
            pods: Vec::new(),
            _lock: lock,
        })
    }

    /// Removes the stored state of the cluster and the records of the pods, and returns the number of pods. The next
    /// agent kills and removes pods without a record before it starts any, so none of them outlives an interrupted join.
    pub fn forget_cluster(&mut self) -> Result<usize, StartError> {
        for name in CLUSTER_FILES {
            remove(&self.data, name)?;
        }
        stored_objects::remove_all(&self.data).map_err(|source| StartError::Io {
            path: self.data.clone(),
            source,
        })?;
        for entry in fs::read_dir(self.data.join("pods")).into_iter().flatten().flatten() {
            let dir = entry.path();
            if let Some(record) = PodRecord::read(&dir) {
                remove(&dir, "record.json")?;
                self.pods.push((dir, Desired::new(Arc::new(record.pod))));
            }
        }
        Ok(self.pods.len())
    }

    /// Stops the forgotten pods within their grace periods, and removes the network that `earlier` describes.
    pub async fn stop_pods(self, mut earlier: AgentConfig) {
        if let Some(range) = directory::last_pod_range(&earlier) {
            earlier.pod_cidr = range;
        }
        let keepers = Keepers::find(earlier.keepers_dir()).await;
        // Without a shim nothing runs, and the next agent kills one that does not answer.
        stop_pods(&earlier, &self.store, &keepers, &self.pods).await;
        sweep_network(&earlier);
    }
}

/// Removes a file durably, if it exists.
fn remove(dir: &Path, name: &str) -> Result<(), StartError> {
    let path = dir.join(name);
    let removed = fs::remove_file(&path).and_then(|()| fs::File::open(dir)?.sync_all());
    ignoring(io::ErrorKind::NotFound, removed).map_err(|source| StartError::Io { path, source })
}
