//! The state of a trial, in the labels of a ReplicaSet and in an annotation of EndpointSlices.
//!
//! Annotations of a ReplicaSet would not do: `kubectl rollout undo` copies them to the Deployment.
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The label that every ReplicaSet with a running or failed trial has.
pub const TRIAL: &str = "rollout.sampan.dev/trial";

const PERCENT: &str = "rollout.sampan.dev/percent";
const LATE: &str = "rollout.sampan.dev/late-ms";
const READY: &str = "rollout.sampan.dev/ready";
const TRAFFIC: &str = "rollout.sampan.dev/traffic";
const STOPPED: &str = "rollout.sampan.dev/stopped";
const FALLBACK: &str = "rollout.sampan.dev/fallback";

/// The annotation of an EndpointSlice with a list of [`Mark`] in JSON.
pub const MARKS: &str = "rollout.sampan.dev/marks";

/// Times are in milliseconds of Unix time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trial {
    /// The start, which also tells the trials of one ReplicaSet apart.
    pub id: u64,
    /// The largest share of the requests that the new pods get.
    pub percent: u64,
    pub max_latency_ms: u64,
    /// Since when a new pod has been ready.
    pub ready: Option<u64>,
    /// Since when answers have been compared.
    pub traffic: Option<u64>,
    pub stopped: Option<u64>,
    /// The template revision that serves in place of the stopped one.
    pub fallback: Option<u64>,
}

impl Trial {
    /// Reads the labels of a ReplicaSet.
    pub fn read<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let number = |key: &str| label(key)?.parse::<u64>().ok();
        Some(Trial {
            id: number(TRIAL)?,
            percent: number(PERCENT)?,
            max_latency_ms: number(LATE)?,
            ready: number(READY),
            traffic: number(TRAFFIC),
            stopped: number(STOPPED),
            fallback: number(FALLBACK),
        })
    }

    /// Returns the value of each label; `None` for one that must be absent.
    pub fn labels(trial: Option<Self>) -> [(&'static str, Option<String>); 7] {
        let text = |field: fn(Self) -> Option<u64>| trial.and_then(field).map(|number| number.to_string());
        [
            (TRIAL, text(|trial| Some(trial.id))),
            (PERCENT, text(|trial| Some(trial.percent))),
            (LATE, text(|trial| Some(trial.max_latency_ms))),
            (READY, text(|trial| trial.ready)),
            (TRAFFIC, text(|trial| trial.traffic)),
            (STOPPED, text(|trial| trial.stopped)),
            (FALLBACK, text(|trial| trial.fallback)),
        ]
    }
}

/// The endpoints of one slice that take part in a trial. It is also a row of the data plane, so it may only gain fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Mark {
    /// The ReplicaSet on trial, in the slice's namespace.
    pub replica_set: String,
    pub id: u64,
    pub percent: u64,
    pub max_latency_ms: u64,
    /// True if one of the new endpoints is ready.
    pub is_ready: bool,
    pub new: Vec<IpAddr>,
    pub old: Vec<IpAddr>,
}

impl Mark {
    /// Returns how many of 1,000 requests go to the new pods. A new pod gets no more than an old one, so that it is not overloaded.
    pub fn permille(percent: u64, new_pods: usize, old_pods: usize) -> u16 {
        if percent == 0 || new_pods == 0 {
            return 0;
        }
        let even = (1000 * new_pods / (new_pods + old_pods)).max(1);
        let most = usize::try_from(percent.min(50) * 10).unwrap_or(0);
        u16::try_from(even.min(most)).unwrap_or(0)
    }
}
