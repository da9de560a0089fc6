//! Record of a Deployment's pods and of the nodes during a test. It follows watches, which miss no change: they go on at
//! another server when theirs is away.
use crate::multi_node::group::{Group, TIMEOUT};
use sampan_api::rpc;
use sampan_manifests::doc::{Doc, is_true, list};
use sampan_session::{WatchEvent, Watcher};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::task::JoinHandle;

#[derive(Default)]
struct State {
    /// UIDs of the pods that run and are not being deleted.
    running: BTreeSet<String>,
    /// The highest number of such pods.
    most_running: usize,
    /// Nodes that have taints now.
    tainted: BTreeSet<String>,
    /// Nodes that were not ready, or had taints, at any time.
    ever_unready: BTreeSet<String>,
}

impl State {
    fn note_pod(&mut self, pod: &Doc, exists: bool) {
        let is_deleting = !pod.text("/metadata/deletionTimestamp").is_empty();
        if exists && !is_deleting && pod.text("/status/phase") == "Running" {
            self.running.insert(pod.uid().to_owned());
        } else {
            self.running.remove(pod.uid());
        }
        self.most_running = self.most_running.max(self.running.len());
    }

    fn note_node(&mut self, node: &Doc, exists: bool) {
        let is_tainted = !list(&node.value, "/spec/taints").is_empty();
        if is_tainted {
            self.tainted.insert(node.name().to_owned());
        } else {
            self.tainted.remove(node.name());
        }
        if !exists || is_tainted || !is_true(&node.value, "Ready") {
            self.ever_unready.insert(node.name().to_owned());
        }
    }
}

/// The record, which grows until the test ends.
pub struct Record {
    state: Arc<Mutex<State>>,
    watches: [JoinHandle<()>; 2],
}

impl Record {
    /// Starts to follow all nodes, and the pods with the label `app=web`.
    pub fn start(group: &Group) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let watch = |resource: &str, labels: &str| {
            let selection = rpc::Selection {
                resource: resource.to_owned(),
                label_selector: labels.to_owned(),
                ..rpc::Selection::default()
            };
            // A server that has lost its leader takes seconds to say so.
            group.session_from(0).with_min_timeout(TIMEOUT).watch(selection, 0)
        };
        let watches = [
            tokio::spawn(follow(watch("pods", "app=web"), state.clone(), State::note_pod)),
            tokio::spawn(follow(watch("nodes", ""), state.clone(), State::note_node)),
        ];
        Record { state, watches }
    }

    #[track_caller]
    fn state(&self) -> MutexGuard<'_, State> {
        let has_ended = self.watches.iter().any(JoinHandle::is_finished);
        assert!(!has_ended, "a watch has ended");
        self.state.lock().unwrap()
    }

    /// Returns the UIDs of the pods that run and are not being deleted.
    pub fn running(&self) -> BTreeSet<String> {
        self.state().running.clone()
    }

    /// Returns the highest number of pods that ran at a time. As in Kubernetes, pods that are being deleted do not count.
    pub fn most_running(&self) -> usize {
        self.state().most_running
    }

    /// Reports whether a node has taints now, as it has while it counts as lost.
    pub fn is_tainted(&self, node: &str) -> bool {
        self.state().tainted.contains(node)
    }

    /// Returns the nodes that were not ready at any time.
    pub fn ever_unready(&self) -> BTreeSet<String> {
        self.state().ever_unready.clone()
    }
}

/// Passes each change to `note`, with whether the object still exists.
async fn follow(mut watch: Watcher, state: Arc<Mutex<State>>, note: fn(&mut State, &Doc, bool)) {
    loop {
        let (object, exists) = match watch.next().await.expect("a server answers") {
            WatchEvent::Added(object) | WatchEvent::Modified(object) => (object, true),
            WatchEvent::Deleted(object) => (object, false),
            WatchEvent::Synced(_) => continue,
            WatchEvent::Restarted => panic!("the watch has missed changes"),
        };
        note(&mut state.lock().unwrap(), &object, exists);
    }
}
