//! Events that the parts of the agent send to its main loop.
use crate::{
    pod::network_policies::Policy,
    reconcile::{Actual, Desired, Report, StopCause},
    runtime::{self, ShimClient},
};
use sampan_api::{Key, Object};
use sampan_client::WatchEvent;
use sampan_network::ReadyUids;
use tokio::sync::oneshot;

pub enum AgentEvent {
    /// A change of the pods that are bound to this node.
    Change(WatchEvent),
    /// The current `Node` object, before a pod that no scheduler has checked against it. `None` if no server answers.
    Node(Option<Box<Object>>),
    Report {
        uid: String,
        report: Report,
    },
    /// The agent is connected to a pod's shim.
    ShimConnected {
        uid: String,
        link: ShimClient,
    },
    /// An event of a pod's shim.
    ShimEvent {
        uid: String,
        event: runtime::ShimEvent,
    },
    /// The uids of the node's pods that EndpointSlices list as ready.
    Endpoints(ReadyUids),
    /// All NetworkPolicies, on a node that cannot enforce them.
    Policies(Vec<Policy>),
    /// A ConfigMap or Secret that pods name has changed.
    SourceChanged(Key),
    /// The key of tokens or the authorities have changed.
    TrustChanged,
    /// The health of devices may have changed.
    DevicesChanged,
    /// Reply with the state of all pods.
    List(oneshot::Sender<Vec<(Desired, Actual)>>),
    /// Stop the pods of the stages of the shutdown up to this one.
    Shutdown {
        cause: StopCause,
        stage: usize,
        done: oneshot::Sender<()>,
    },
}
