//! The state of one pod in the agent's main loop.
mod trace;

use self::trace::PodTrace;
use crate::{
    node::Node,
    pod::limits,
    reconcile::{Actual, Desired, Millis},
    runtime::ShimClient,
};
use k8s_openapi::api::core::v1::PodStatus;
use sampan_api::Key;

/// A pod of this node.
pub struct PodEntry {
    pub desired: Desired,
    pub actual: Actual,
    pub link: Option<ShimClient>,
    /// Status that was last sent to the control plane.
    pub shown: Option<PodStatus>,
    /// The pod was adopted and has not been ready since, so Services may avoid it.
    pub may_be_avoided: bool,
    /// The pod must not run before a server has listed the node's pods, and the policies that the node cannot enforce.
    pub needs_server: bool,
    /// Entered for all work on the pod, and inherited by its tasks.
    pub(super) span: tracing::Span,
    pub(super) trace: PodTrace,
    pub(super) wake_at: Option<Millis>,
    /// Time before which a rejected pod gets no status.
    pub(super) fails_at: Option<Millis>,
    /// Weight that the cgroup of the current sandbox has got.
    pub(super) cpu_shares: Option<u64>,
}

impl PodEntry {
    pub fn new(desired: Desired, actual: Actual, link: Option<ShimClient>) -> Self {
        PodEntry {
            span: desired.span(),
            trace: PodTrace::default(),
            desired,
            actual,
            link,
            shown: None,
            may_be_avoided: false,
            needs_server: false,
            wake_at: None,
            fails_at: None,
            cpu_shares: None,
        }
    }

    /// Gives the pod's cgroup the weight of its requests. The shim has created the cgroup once a container runs.
    pub(super) fn update_weight(&mut self, node: &Node) {
        let runs = self.actual.containers.iter().any(|one| one.state.is_running());
        let has_cgroup = runs && !node.config.rootless && !self.desired.is_dormant;
        let wanted = has_cgroup.then(|| limits::pod_cpu_shares(&self.desired.pod));
        if let Some(shares) = wanted.filter(|_| wanted != self.cpu_shares)
            && let Err(error) = sampan_shim::set_cgroup_weight(&node.cgroup(&self.desired.uid), shares)
        {
            let pod =
                sampan_client::ObjectReference::pod(&self.desired.namespace, &self.desired.name, &self.desired.uid);
            let message = format!("the pod's request for CPU has no effect, since its weight cannot be set: {error}");
            node.writer
                .event(sampan_client::NodeEvent::warning(pod, "FailedCPUWeight", message));
        }
        self.cpu_shares = wanted;
    }
}

/// Returns the key of a pod's object.
pub fn key(desired: &Desired) -> Key {
    Key::new("pods", &desired.namespace, &desired.name)
}
