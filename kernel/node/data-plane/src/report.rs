//! The agent's questions to the worker, and what the worker reports. They are JSON within frames.
use crate::{AvoidedAddresses, LastingFailure};
use ipnet::IpNet;
use sampan_overlay::{Drops, Peer, PeerStatus};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// The answer is an [`OverlayStatus`].
    Overlay,
    /// The answer is the metrics of the DNS server and the ingress, in Prometheus' text format.
    Metrics,
    /// The answer is empty, and comes when the ingress has no connection left, or after a timeout.
    IngressClosed,
    /// The answer is empty, and follows the changes that were sent before.
    Applied,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The number of a question, and its answer.
    Answer(u64, serde_json::Value),
    Event(Event),
}

/// An event that needs the agent. It is lost while none runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A request waits for the first pod of this autoscaler's workload.
    Wake {
        namespace: String,
        autoscaler: String,
    },
    FilterFailed {
        slot: String,
        why: String,
    },
    /// The overlay's thread has ended, perhaps because its interface was removed.
    OverlayEnded,
    /// This node has begun to answer for an address.
    Announced(IpAddr),
    /// The counts of all rollouts on trial.
    Trials(Vec<rollout_model::Report>),
}

/// The state of the worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// None: the overlay has not tried all its peers yet.
    pub silent: Option<Vec<Peer>>,
    /// The starting pods of this node and its peers.
    pub starting: Vec<IpAddr>,
    /// Why the overlay cannot start.
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<LastingFailure>,
}

impl State {
    /// None: not known yet. `own` has the ranges of this node's pods.
    pub fn avoided(&self, own: &[IpNet]) -> Option<AvoidedAddresses> {
        Some(AvoidedAddresses::new(self.silent.as_ref()?, own).with_starting(&self.starting))
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OverlayStatus {
    pub peers: Vec<PeerStatus>,
    /// Dropped packets that belong to no peer.
    pub drops: Drops,
    /// The trusted authorities in PEM. Empty from a worker that can trust only one.
    #[serde(default)]
    pub authorities: String,
}
