//! History of the demo's pods, which shows that no pod is lost or bound twice.
use sampan_api::{
    Object,
    plan::policy_of,
    pod_model::conditions,
    views::{PodSpec, PodStatus},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// All pods of the demo, with their last state.
#[derive(Default)]
pub struct PodHistory {
    pods: BTreeMap<String, Entry>,
    /// Pods that were bound to one node, and later to another.
    pub bound_twice: BTreeSet<String>,
}

#[derive(Default)]
struct Entry {
    name: String,
    app: String,
    node: String,
    policy: String,
    ready: bool,
    gone: bool,
    deleting: bool,
    address: Option<SocketAddr>,
}

impl PodHistory {
    /// Records the state of a pod, or its last state if it is `gone`.
    pub fn see(&mut self, pod: &Object, gone: bool) {
        let spec = pod.field_value("spec");
        let spec = PodSpec::new(&spec);
        let status = pod.field_value("status");
        let status = PodStatus::new(&status);

        let entry = self.pods.entry(pod.metadata.uid.clone()).or_default();
        let node = spec.node_name();
        if !entry.node.is_empty() && node != entry.node {
            self.bound_twice.insert(pod.metadata.name.clone());
        }

        entry.name.clone_from(&pod.metadata.name);
        entry.app = pod.metadata.labels.get("app").cloned().unwrap_or_default();
        node.clone_into(&mut entry.node);
        entry.policy = policy_of(pod).unwrap_or_default();
        entry.deleting = pod.metadata.deletion_timestamp.is_some();
        entry.gone = gone;
        entry.ready = conditions::is_true(status.json(), "Ready");
        entry.address = address(spec, status);
    }

    fn alive<'a>(&'a self, app: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.pods
            .values()
            .filter(move |pod| pod.app == app && !pod.gone && !pod.deleting)
    }

    /// Returns the addresses of an app's ready pods.
    pub fn endpoints(&self, app: &str) -> Vec<SocketAddr> {
        self.alive(app)
            .filter(|pod| pod.ready)
            .filter_map(|pod| pod.address)
            .collect()
    }

    /// Returns the number of an app's pods, and how many of them are ready.
    pub fn count(&self, app: &str) -> (usize, usize) {
        let pods: Vec<_> = self.alive(app).collect();
        (pods.len(), pods.iter().filter(|pod| pod.ready).count())
    }

    /// Returns pods that are deleted or terminating, although the demo has deleted none yet.
    pub fn lost(&self) -> Vec<String> {
        self.pods
            .values()
            .filter(|pod| pod.gone || pod.deleting)
            .map(|pod| pod.name.clone())
            .collect()
    }

    /// Returns the number of pods that each scheduler plugin has bound, by digest.
    pub fn bound_by(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for pod in self.pods.values().filter(|pod| !pod.node.is_empty()) {
            *counts.entry(pod.policy.clone()).or_default() += 1;
        }
        counts
    }
}

/// Returns the address of the first port of a pod's first container.
fn address(spec: PodSpec<'_>, status: PodStatus<'_>) -> Option<SocketAddr> {
    let ip: IpAddr = status.pod_ip().parse().ok()?;
    let port = spec.containers().first()?.ports().first()?.container_port();
    Some(SocketAddr::new(ip, port.try_into().ok()?))
}
