//! Passes the pods that are bound to this node to the main loop, with what it needs to admit them.
use crate::node::event::AgentEvent;
use sampan_api::{Key, Object, rpc};
use sampan_client::{ControlPlane, WatchEvent, list_and_watch};
use std::time::Duration;
use tokio::{sync::mpsc, time::timeout};

/// Longest time for which the changes of pods wait for the `Node` object.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn follow(plane: ControlPlane, node: String, inputs: mpsc::UnboundedSender<AgentEvent>) {
    let (changes, receiver) = mpsc::channel(64);
    let selection = rpc::Selection::of("pods").with_fields(format!("spec.nodeName={node}"));
    let passing = pass_on(plane.clone(), Key::new("nodes", "", &node), receiver, inputs);
    tokio::join!(list_and_watch(plane, selection, changes), passing);
}

/// Ends with either channel.
async fn pass_on(
    plane: ControlPlane,
    node: Key,
    mut changes: mpsc::Receiver<WatchEvent>,
    inputs: mpsc::UnboundedSender<AgentEvent>,
) -> Option<()> {
    let mut is_synced = false;
    let mut unscheduled = Vec::<Box<Object>>::new();
    loop {
        let change = changes.recv().await?;
        is_synced |= matches!(change, WatchEvent::Synced(_));

        // A list that breaks off and begins again may outdate the pods that are held back.
        unscheduled.retain(|held| match &change {
            WatchEvent::Applied(pod) | WatchEvent::Deleted(pod) => pod.metadata.uid != held.metadata.uid,
            WatchEvent::Synced(uids) => uids.contains(&held.metadata.uid),
        });
        match change {
            WatchEvent::Applied(pod) if !pod.may_mention("status", "PodScheduled") => unscheduled.push(pod),
            // `Synced` has the uids of those pods too, so it ends none of them.
            change => inputs.send(AgentEvent::Change(change)).ok()?,
        }

        // Only the whole list tells which pods have room here. A watch of the node could lag behind a new label.
        if is_synced && !unscheduled.is_empty() {
            let found = timeout(NODE_TIMEOUT, plane.get(&node))
                .await
                .ok()
                .and_then(Result::ok)
                .flatten();
            inputs.send(AgentEvent::Node(found.map(Box::new))).ok()?;
            for change in unscheduled.drain(..).map(WatchEvent::Applied) {
                inputs.send(AgentEvent::Change(change)).ok()?;
            }
        }
    }
}
