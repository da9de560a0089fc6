//! Watches Nodes, Services and Deployments as a user, to know how far the cluster is.
use sampan_api::{Object, pod_model::conditions, rpc::Selection};
use sampan_client::{ControlPlane, WatchEvent, list_and_watch};
use std::collections::HashSet;
use tokio::sync::{mpsc, watch};

#[derive(Default)]
pub struct Progress {
    /// The names of the nodes that are ready.
    pub ready: HashSet<String>,
    /// The number of times that the servers have taken `Ready` from a silent node.
    pub deaths: usize,
    /// The uids of the Services.
    pub services: HashSet<String>,
    /// The pods of all complete rollouts, first ones included.
    pub pods: usize,
    /// Those rollouts, by the uid of the Deployment and the labels of its pods.
    rollouts: HashSet<(String, String)>,
}

impl Progress {
    fn take_node(&mut self, node: Object) {
        let status = node.field_value("status");
        if conditions::is_true(&status, "Ready") {
            self.ready.insert(node.metadata.name);
        } else if self.ready.remove(&node.metadata.name) {
            let is_dead = conditions::find(&status, "Ready").is_some_and(|ready| ready["status"] == "Unknown");
            self.deaths += usize::from(is_dead);
        }
    }

    fn take_deployment(&mut self, deployment: Object) {
        let (spec, status) = (deployment.field_value("spec"), deployment.field_value("status"));
        let is_complete = status["observedGeneration"] == deployment.metadata.generation
            && ["replicas", "updatedReplicas", "readyReplicas"]
                .iter()
                .all(|count| status[count] == spec["replicas"]);
        let labels = spec["template"]["metadata"]["labels"].to_string();
        if is_complete && self.rollouts.insert((deployment.metadata.uid, labels)) {
            self.pods += spec["replicas"].as_u64().unwrap_or_default() as usize;
        }
    }
}

pub fn start(plane: &ControlPlane) -> watch::Receiver<Progress> {
    let (progress, receiver) = watch::channel(Progress::default());
    follow(plane, Selection::of("nodes"), progress.clone(), Progress::take_node);
    follow(plane, Selection::of("services"), progress.clone(), |now, service| {
        now.services.insert(service.metadata.uid);
    });
    follow(
        plane,
        Selection::of("deployments.apps"),
        progress,
        Progress::take_deployment,
    );
    receiver
}

/// Passes each new state of the selected objects to `take`, as long as the runtime runs.
pub fn follow<T: Send + Sync + 'static>(
    plane: &ControlPlane,
    selection: Selection,
    state: watch::Sender<T>,
    take: fn(&mut T, Object),
) {
    let (changes, mut receiver) = mpsc::channel(64);
    tokio::spawn(list_and_watch(plane.clone(), selection, changes));
    tokio::spawn(async move {
        while let Some(change) = receiver.recv().await {
            if let WatchEvent::Applied(object) = change {
                state.send_modify(|state| take(state, *object));
            }
        }
    });
}
