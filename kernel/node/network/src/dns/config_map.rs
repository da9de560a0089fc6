//! Follows the ConfigMap `kube-dns` in `kube-system`, and reports its mistakes as events.
use super::DnsNames;
use crate::objects::kube_dns::{NAME, NAMESPACE};
use sampan_api::{Key, rpc::Selection};
use sampan_client::{BatchWriter, ControlPlane, NodeEvent, ObjectReference, WatchEvent, watch_revisions};
use std::sync::Arc;
use tokio::sync::mpsc;

pub fn selection() -> Selection {
    Selection::named(&Key::new("configmaps", NAMESPACE, NAME))
}

/// Applies each version of the ConfigMap, for as long as the future is polled. The stored settings apply before the first.
pub async fn follow(plane: ControlPlane, names: Arc<DnsNames>, writer: BatchWriter) {
    let (revisions, mut receiver) = mpsc::channel::<Vec<WatchEvent>>(1);
    let apply = async move {
        let mut reported = None;
        while let Some(events) = receiver.recv().await {
            // A deletion, and a list without the object, leave none.
            let map = events.into_iter().fold(None, |map, event| match event {
                WatchEvent::Applied(applied) => Some(applied),
                WatchEvent::Deleted(_) => None,
                WatchEvent::Synced(_) => map,
            });
            let warning = names.configure(map.as_deref());
            let current = map.map(|map| map.metadata.uid.clone()).zip(warning);
            if current != reported
                && let Some((uid, message)) = &current
            {
                let about = ObjectReference {
                    api_version: "v1",
                    kind: "ConfigMap",
                    namespace: NAMESPACE.to_owned(),
                    name: NAME.to_owned(),
                    uid: uid.clone(),
                };
                writer.event(NodeEvent::warning(about, "InvalidDNSConfig", message.clone()));
            }
            reported = current;
        }
    };
    futures::future::join(watch_revisions(plane, selection(), revisions), apply).await;
}
