//! Why a pod must not run for now. Its containers stop, and start again when the hold ends.
//!
//! Keeps the invariant N42 of `docs/internals/node.md`.
use super::{Actual, Hold, PodEvent};
use k8s_openapi::api::core::v1::{Pod, PodStatus};

/// The annotation by which any pod starts after a reboot without servers.
pub const START_WITHOUT_SERVERS: &str = "sampan.dev/start-without-servers";

/// The kinds whose pods may run beside their replacements.
const INTERCHANGEABLE: [&str; 3] = ["ReplicaSet", "ReplicationController", "DaemonSet"];

const WAITING_FOR_SERVER: &str = "WaitingForServer";
const POLICY_NOT_ENFORCED: &str = "NetworkPolicyNotEnforced";

impl Hold {
    pub fn reason(&self) -> &'static str {
        match self {
            Hold::Server => WAITING_FOR_SERVER,
            Hold::NetworkPolicy(_) => POLICY_NOT_ENFORCED,
        }
    }

    pub fn message(&self) -> String {
        match self {
            Hold::Server => "no server has confirmed yet that the pod may run on this node".to_owned(),
            Hold::NetworkPolicy(name) => format!(
                "the NetworkPolicy {name} restricts the pod, and a node without root cannot enforce it: run the pod on a node \
                 with root, or change the policy"
            ),
        }
    }

    /// Returns whether a status was made during a hold.
    pub fn is_in(status: &PodStatus) -> bool {
        let containers = status.init_container_statuses.iter().chain(&status.container_statuses);
        let mut reasons = containers
            .flatten()
            .filter_map(|container| container.state.as_ref()?.waiting.as_ref()?.reason.as_deref());
        reasons.any(|reason| [WAITING_FOR_SERVER, POLICY_NOT_ENFORCED].contains(&reason))
    }
}

/// Returns whether a pod's controller may rely on it having ended, once it has replaced the pod of a lost node.
pub fn must_run_once(pod: &Pod) -> bool {
    let annotations = pod.metadata.annotations.as_ref();
    let is_exempt = annotations
        .and_then(|all| all.get(START_WITHOUT_SERVERS))
        .is_some_and(|value| value == "true");
    let mut owners = pod.metadata.owner_references.iter().flatten();
    !is_exempt && owners.any(|owner| owner.controller == Some(true) && !INTERCHANGEABLE.contains(&owner.kind.as_str()))
}

impl Actual {
    /// Sets or ends the hold. Returns an event for a new one that does not pass by itself.
    pub fn set_hold(&mut self, hold: Option<Hold>) -> Option<PodEvent> {
        let is_new = self.hold != hold && self.stop.is_none();
        self.hold = hold;
        let lasting = self.hold.as_ref().filter(|hold| is_new && **hold != Hold::Server)?;
        Some(PodEvent::warning(None, lasting.reason(), lasting.message()))
    }
}
