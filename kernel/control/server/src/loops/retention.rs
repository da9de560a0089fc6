//! Frees what no request would: old events and log entries, the snapshots of abandoned lists, and the blobs that no plugin
//! names. Those are left by upgrades of the built-in plugins, failed loads, and deletions of Plugin objects.
use sampan_objects::Reader;
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(60);

/// Number of intervals for which events are kept: five minutes, as in Kubernetes, and as long as the pages of a list are valid.
const HISTORY_CHECKS: usize = 5;

/// Number of checks in a row that a blob may be unused: it is stored before its plugin, and a deleted plugin may be applied again.
const GRACE_CHECKS: u32 = 10;

/// Runs until the server closes.
pub async fn run(replica: ReplicaHandle, reader: Arc<Reader>, closing: CancellationToken) {
    let mut unused = UnusedBlobs::default();
    // The revisions at the last checks, oldest first.
    let mut revisions = VecDeque::from([0; HISTORY_CHECKS]);
    let checks = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            reader.expire_caches();
            // A new leader's controllers read the deletions that nobody has reconciled from the history.
            if replica.has_leader() {
                revisions.push_back(replica.snapshot().revision());
                replica.trim(revisions.pop_front().unwrap_or_default());
            }
            let expired = unused.check(&replica.snapshot());
            let leads = replica.leadership().borrow().is_some();
            if leads
                && !expired.is_empty()
                && let Err(error) = replica.forget_blobs(expired).await
            {
                tracing::debug!(%error, "cannot remove unused components of plugins now");
            }
        }
    };
    closing.run_until_cancelled(checks).await;
}

/// The number of checks that have found each blob unused.
#[derive(Default)]
struct UnusedBlobs(HashMap<String, u32>);

impl UnusedBlobs {
    /// Returns the digests of the blobs to remove.
    fn check(&mut self, state: &Snapshot) -> Vec<String> {
        let used = state.plugin_digests();
        let unused = state.blobs().filter(|digest| !used.contains(*digest));
        let count = |digest: &String| self.0.get(digest).map_or(1, |checks| checks.saturating_add(1));
        self.0 = unused.map(|digest| (digest.clone(), count(digest))).collect();
        let expired = self.0.iter().filter(|(_, checks)| **checks > GRACE_CHECKS);
        expired.map(|(digest, _)| digest.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cluster_object::{self, Build},
        new_object,
    };
    use sampan_api::{Key, Operation, Write, plugin};
    use sampan_state::{Command, Store, digest_of};
    use serde_json::json;

    #[test]
    fn only_a_blob_that_stays_unused_is_removed() {
        let spec = json!({"digest": digest_of(b"used")});
        let object = new_object(plugin::RESOURCE, "p").unwrap().with_field("spec", &spec);
        let plugin = Write::new(Key::new(plugin::RESOURCE, "", "p"), Operation::Create(object));
        let cluster = cluster_object::first(&Build::this(), &Default::default()).unwrap();
        let command = Command {
            blobs: vec!["used".into(), "unused".into()],
            plans: vec![vec![cluster, plugin].into()],
            ..Command::default()
        };
        let (mut store, mut unused) = (Store::new("test"), UnusedBlobs::default());
        store.apply(1, command).results.remove(0).unwrap();
        assert!((0..GRACE_CHECKS).all(|_| unused.check(&store.snapshot()).is_empty()));
        assert_eq!(unused.check(&store.snapshot()), [digest_of(b"unused")]);
    }
}
