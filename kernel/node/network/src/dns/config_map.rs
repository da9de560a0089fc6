//! Follows the ConfigMaps with the settings of DNS, and reports their mistakes as events.
use super::DnsNames;
use crate::objects::kube_dns::{NAME, NAMESPACE};
use futures::{StreamExt, future, stream};
use sampan_api::{Key, Object, rpc::Selection};
use sampan_client::{BatchWriter, ControlPlane, NodeEvent, ObjectReference, WatchEvent, watch_revisions};
use sampan_corefile::CONFIG_MAPS;
use std::{collections::BTreeSet, sync::Arc};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The settings of an earlier ConfigMap take precedence.
const NAMES: [&str; 3] = [NAME, CONFIG_MAPS[0], CONFIG_MAPS[1]];

pub fn selections() -> [Selection; 3] {
    NAMES.map(|name| Selection::named(&Key::new("configmaps", NAMESPACE, name)))
}

/// Applies each version of the ConfigMaps, for as long as the future is polled.
pub async fn follow(plane: ControlPlane, names: Arc<DnsNames>, writer: BatchWriter) {
    let mut watches = Vec::new();
    let mut receivers = Vec::new();
    for (at, selection) in selections().into_iter().enumerate() {
        let (revisions, receiver) = mpsc::channel(1);
        watches.push(watch_revisions(plane.clone(), selection, revisions));
        receivers.push(ReceiverStream::new(receiver).map(move |events| (at, events)));
    }

    let apply = async move {
        let mut revisions = stream::select_all(receivers);
        let mut maps = NAMES.map(|_| None);
        let mut is_listed = NAMES.map(|_| false);
        let mut reported = BTreeSet::new();
        while let Some((at, events)) = revisions.next().await {
            (maps[at], is_listed[at]) = (latest(events), true);
            // The stored settings stay until all are known, or private names would go to public servers for a moment.
            if is_listed.contains(&false) {
                continue;
            }

            let present = Vec::from_iter(maps.iter().flatten().map(Box::as_ref));
            let warnings = present.iter().zip(names.configure(&present));
            let before = std::mem::take(&mut reported);
            for (map, message) in warnings.filter_map(|(map, warning)| Some((map, warning?))) {
                let report = (map.metadata.uid.clone(), message.clone());
                if !before.contains(&report) {
                    writer.event(event(map, message));
                }
                reported.insert(report);
            }
        }
    };
    future::join(future::join_all(watches), apply).await;
}

/// Returns the object after the events of a revision. A deletion, and a list without the object, leave none.
fn latest(events: Vec<WatchEvent>) -> Option<Box<Object>> {
    events.into_iter().fold(None, |map, event| match event {
        WatchEvent::Applied(applied) => Some(applied),
        WatchEvent::Deleted(_) => None,
        WatchEvent::Synced(_) => map,
    })
}

fn event(map: &Object, message: String) -> NodeEvent {
    let about = ObjectReference {
        api_version: "v1",
        kind: "ConfigMap",
        namespace: NAMESPACE.to_owned(),
        name: map.metadata.name.clone(),
        uid: map.metadata.uid.clone(),
    };
    NodeEvent::warning(about, "InvalidDNSConfig", message)
}
