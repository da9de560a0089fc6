//! Protocol between agent and keeper. It has the shim's framing, and carries the shim's requests for many pods.
use sampan_shim::{ContainerSpec, Limits, Outcome};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf};

/// A request with a number that its reply repeats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// Any number.
    pub id: u64,
    /// Uid of the pod. Empty for [`Request::Pods`].
    pub pod: String,
    pub request: Request,
}

/// Requests to a keeper. It answers those for a pod that it does not have with `NotFound`, except `Shutdown`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Request {
    /// Add a pod without a container, as the start of a shim does.
    Add(PodSpec),
    /// Listen, and start the container; answered by `Started` once it has a runner.
    Start {
        /// As for a shim. The last argument is the file of the workload. Mounts, input and profiles are not used.
        spec: Box<ContainerSpec>,
        /// The pod's addresses with each of its ports.
        listen: Vec<SocketAddr>,
    },
    /// Change the container's limits, also for its later runners.
    Resize(Limits),
    /// The shim's `Watch`, `State`, `Signal`, `Remove` or `Shutdown`, which removes the pod.
    Shim(sampan_shim::Request),
    /// Send [`Message::Pods`] before the reply.
    Pods,
}

/// A dormant pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSpec {
    /// The directory for `<container>/exit.json`, created if missing.
    pub dir: PathBuf,
    /// Time between the stop signal and the kill when the keeper gets SIGTERM, in milliseconds.
    pub grace_period: u64,
}

/// A message from the keeper. Those about a pod go to the connection that has last sent `Watch` for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Message {
    /// The answer to a call, as a shim's.
    Reply { id: u64, result: Outcome },
    /// A pod's container has started or ended. Sleep is neither.
    Event { pod: String, event: sampan_shim::Event },
    /// A pod has woken or fallen asleep. It also precedes the answers to `Start`, and to `Watch` if the container runs.
    Activity { pod: String, activity: Activity },
    /// The uids of all pods.
    Pods(Vec<String>),
}

/// The sleep state of a running container, and its usage since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Activity {
    pub asleep: bool,
    /// The cgroup of its runner. None: it sleeps, or the keeper has no cgroups.
    pub cgroup: Option<String>,
    /// Processor time of its earlier runners, in microseconds.
    pub cpu_micros: u64,
    /// How often a connection has woken it.
    pub wakes: u64,
}
