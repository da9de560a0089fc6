//! Reports the data on this node that no PersistentVolume refers to, as after a restore of an older snapshot. Its workload would
//! otherwise begin anew on an empty volume, and nobody would know.
use super::{Storage, StorageError};
use sampan_api::{failures::Failure, rpc, storage};
use sampan_client::FailureSource;
use std::{collections::HashSet, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Interval in which the node looks whether such data is still there.
const INTERVAL: Duration = Duration::from_secs(10);

impl Storage {
    /// Looks after each list of the node's volumes, and after a move that has left data.
    pub(super) async fn report_orphans(self: &Arc<Self>) {
        let mut looks_again = false;
        loop {
            tokio::select! {
                () = self.orphans_changed.notified() => {}
                () = sleep(INTERVAL), if looks_again => {}
            }

            let orphans = self.orphans().await;
            looks_again = !orphans.as_ref().is_ok_and(Vec::is_empty);
            if let Ok(orphans) = orphans {
                let failures = orphans.iter().map(|name| failure(name)).collect();
                self.writer.failures.set(FailureSource::OrphanedVolumes, failures);
            }
        }
    }

    async fn orphans(self: &Arc<Self>) -> Result<Vec<String>, StorageError> {
        // The data is listed first, since its volume exists before it.
        let mut names = self.blocking(|storage| Ok(storage.store.originals())).await?;
        if names.is_empty() {
            return Ok(names);
        }

        let own = rpc::Selection::of(storage::VOLUMES).with_labels(format!("{}={}", storage::NODE_LABEL, self.node));
        let volumes = self.plane.list(own).await?;
        let known: HashSet<String> = volumes.into_iter().map(|volume| volume.metadata.name).collect();
        names.retain(|name| !known.contains(name));

        // A volume may have been deleted or moved meanwhile.
        let is_left = |storage: &Storage, name: &str| storage.store.has_original(name).unwrap_or(true);
        self.blocking(move |storage| Ok(names.into_iter().filter(|name| is_left(storage, name)).collect()))
            .await
    }
}

fn failure(name: &str) -> Failure {
    let message = format!(
        "node/volumes/{name} has data, but no PersistentVolume of this node refers to it, as after a restore: create one for \
         it, or copy its files to the claim that needs them and remove it from the data directory"
    );
    Failure::new("OrphanedVolume", message)
}
