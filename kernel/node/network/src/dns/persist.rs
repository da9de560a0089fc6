//! Stores the names in a file, which is replaced atomically. So a machine that starts while no server is reachable answers as
//! before.
//!
//! Keeps the invariant D5 of `docs/internals/networking.md`.
use super::CLUSTER_DOMAIN;
use crate::json_file;
use sampan_data_plane::{
    Changes, DataPlane, Table,
    dns::zone::{ServiceFacts, SliceFacts},
    tables::{Services, Slices},
};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Notify, task::spawn_blocking, time::sleep};

/// Version of the file format. Files of other versions are ignored.
const VERSION: u32 = 1;

/// Changes within this time are written together. If the agent is killed before, the control plane sends them again.
const WRITE_DELAY: Duration = Duration::from_secs(1);
/// Minimum time between two writes: the file of a large cluster has megabytes, and there is always some change.
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
struct PersistedZone {
    version: u32,
    /// The cluster's domain. A file with another one is ignored.
    domain: String,
    fed: Names,
}

/// Each after its namespace and name.
#[derive(Serialize, Deserialize)]
struct Names {
    services: Vec<(String, String, ServiceFacts)>,
    slices: Vec<(String, String, SliceFacts)>,
}

/// Gives the data plane the names in the file. A missing or invalid file is ignored.
pub fn restore(path: &Path, data_plane: &DataPlane) {
    let persisted: PersistedZone = match json_file::read(path) {
        Ok(persisted) => persisted,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the stored DNS names: names of the cluster are unknown until a server is reachable");
            return;
        }
    };
    if persisted.version != VERSION || persisted.domain != CLUSTER_DOMAIN {
        return;
    }
    let mut changes = Changes::default();
    for (namespace, name, facts) in persisted.fed.services {
        changes.set::<Services>(&(namespace, name), Some(&facts));
    }
    for (namespace, name, facts) in persisted.fed.slices {
        changes.set::<Slices>(&(namespace, name), Some(&facts));
    }
    data_plane.commit(changes);
}

fn rows<T: Table<Key = (String, String)>>(data_plane: &DataPlane) -> Vec<(String, String, T::Value)> {
    let rows = data_plane.rows::<T>().into_iter();
    rows.map(|((namespace, name), entry)| (namespace, name, entry.value))
        .collect()
}

/// Writes the names of the data plane. After an error the previous file remains.
pub fn write(path: &Path, data_plane: &DataPlane) -> io::Result<()> {
    let persisted = PersistedZone {
        version: VERSION,
        domain: CLUSTER_DOMAIN.to_owned(),
        fed: Names {
            services: rows::<Services>(data_plane),
            slices: rows::<Slices>(data_plane),
        },
    };
    // An agent that stops has given up its rows.
    if data_plane.is_closed() {
        return Ok(());
    }
    json_file::write(path, &persisted)
}

/// Writes the file some time after each change, for as long as the future is polled.
pub async fn keep(path: PathBuf, data_plane: DataPlane, changed: Arc<Notify>) {
    loop {
        changed.notified().await;
        sleep(WRITE_DELAY).await;
        let (to, from) = (path.clone(), data_plane.clone());
        if let Ok(Err(error)) = spawn_blocking(move || write(&to, &from)).await {
            tracing::warn!(path = %path.display(), %error, "cannot store the DNS names");
        }
        sleep(MIN_WRITE_INTERVAL).await;
    }
}
