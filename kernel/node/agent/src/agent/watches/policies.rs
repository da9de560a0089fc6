//! Passes the NetworkPolicies to the main loop of a node without root, which runs no pod that they restrict.
use crate::{node::event::AgentEvent, pod::network_policies::Policy};
use sampan_api::rpc::Selection;
use sampan_client::{ControlPlane, WatchEvent, watch_revisions};
use std::collections::BTreeMap;
use tokio::sync::mpsc;

pub async fn follow(plane: ControlPlane, inputs: mpsc::UnboundedSender<AgentEvent>) {
    let (revisions, mut receiver) = mpsc::channel::<Vec<WatchEvent>>(1);
    let pass_on = async {
        let mut by_uid = BTreeMap::new();
        while let Some(changes) = receiver.recv().await {
            for change in changes {
                match change {
                    WatchEvent::Applied(object) => {
                        drop(by_uid.insert(object.metadata.uid.clone(), Policy::of(&object)))
                    }
                    WatchEvent::Deleted(object) => drop(by_uid.remove(&object.metadata.uid)),
                    WatchEvent::Synced(uids) => by_uid.retain(|uid, _| uids.contains(uid)),
                }
            }
            let _ = inputs.send(AgentEvent::Policies(by_uid.values().cloned().collect()));
        }
    };

    let selection = Selection::of("networkpolicies.networking.k8s.io");
    tokio::join!(watch_revisions(plane, selection, revisions), pass_on);
}
