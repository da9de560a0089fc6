//! View of the node's pods for requests to the agent: their containers, and the latest run of each.
use crate::reconcile::{Actual, Desired, Role, State};
use parking_lot::RwLock;
use std::collections::HashMap;

/// A pod, as requests to the agent see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodView {
    pub uid: String,
    pub containers: Vec<ContainerView>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerView {
    pub name: String,
    /// It is neither an init container nor an ephemeral one.
    pub regular: bool,
    pub attempt: u32,
    /// Whether this run has started. If not, the previous run is the latest with a log.
    pub ran: bool,
    pub alive: bool,
    /// Reason why it does not run yet.
    pub waits: String,
}

impl PodView {
    pub fn new(desired: &Desired, actual: &Actual) -> Self {
        let containers = desired.containers.iter().zip(&actual.containers);
        let containers = containers.map(|(spec, container)| ContainerView {
            name: spec.name.clone(),
            regular: spec.role == Role::Main,
            attempt: container.attempt,
            ran: container.ran,
            alive: container.state.is_alive(),
            waits: match &container.state {
                State::Waiting(waiting) if waiting.reason.is_empty() => "ContainerCreating".to_owned(),
                State::Waiting(waiting) => waiting.reason.clone(),
                _ => String::new(),
            },
        });
        PodView {
            uid: desired.uid.clone(),
            containers: containers.collect(),
        }
    }
}

/// All pods, by namespace and name.
#[derive(Debug, Default)]
pub struct PodViews(RwLock<HashMap<(String, String), PodView>>);

impl PodViews {
    pub fn get(&self, namespace: &str, name: &str) -> Option<PodView> {
        self.0.read().get(&(namespace.to_owned(), name.to_owned())).cloned()
    }

    /// Returns all pods with their namespaces and names.
    pub fn all(&self) -> Vec<((String, String), PodView)> {
        let views = self.0.read();
        views.iter().map(|(key, view)| (key.clone(), view.clone())).collect()
    }

    pub fn set(&self, namespace: &str, name: &str, view: PodView) {
        self.0.write().insert((namespace.to_owned(), name.to_owned()), view);
    }

    /// Removes a pod, unless another pod has its name by now.
    pub fn remove(&self, namespace: &str, name: &str, uid: &str) {
        let mut views = self.0.write();
        let key = (namespace.to_owned(), name.to_owned());
        if views.get(&key).is_some_and(|view| view.uid == uid) {
            views.remove(&key);
        }
    }
}
