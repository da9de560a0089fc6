//! The counts of a trial's requests. They pass between versions, so the types may only gain fields.
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr};

/// The subresource of a ReplicaSet, and its field, in which controllers find the [`Answers`].
pub const ANSWERS: &str = "answers";

/// The time after which a proxy reports a trial without requests.
pub const WATCH_MS: u64 = 1250;

/// The requests for the new pods, or for the old ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub succeeded: u64,
    pub failed: u64,
    /// No connection was made.
    pub refused: u64,
    /// These still wait for their answers.
    pub pending: u64,
}

impl Counts {
    pub fn answered(self) -> u64 {
        self.succeeded.saturating_add(self.failed)
    }

    pub fn requests(self) -> u64 {
        self.answered()
            .saturating_add(self.refused)
            .saturating_add(self.pending)
    }

    fn add(&mut self, other: Counts) {
        self.succeeded = self.succeeded.saturating_add(other.succeeded);
        self.failed = self.failed.saturating_add(other.failed);
        self.refused = self.refused.saturating_add(other.refused);
        self.pending = self.pending.saturating_add(other.pending);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    pub new: Counts,
    pub old: Counts,
}

impl Sample {
    fn add(&mut self, other: &Sample) {
        self.new.add(other.new);
        self.old.add(other.old);
    }
}

/// The requests, by the chance in thousandths with which they were drawn for the new pods. Summed up, an outage after a
/// rise of that chance would look like the fault of the new pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Samples(pub BTreeMap<u16, Sample>);

impl Samples {
    /// Adds the samples whose chances are possible.
    pub fn add(&mut self, other: &Samples) {
        for (permille, sample) in other.0.range(..1000) {
            self.0.entry(*permille).or_default().add(sample);
        }
    }

    /// Returns the sum of the samples with at least this chance.
    pub fn sum_from(&self, permille: u16) -> Sample {
        let mut sum = Sample::default();
        self.0.range(permille..).for_each(|(_, sample)| sum.add(sample));
        sum
    }
}

/// A request that a new pod has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRequest {
    /// As in `GET /cart: status 500`.
    pub text: String,
    pub backend: IpAddr,
}

/// All that one proxy has counted for one Service since the trial began, so a lost report is made up for by the next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    pub namespace: String,
    pub replica_set: String,
    pub id: u64,
    /// A random number. A proxy that starts again has another one.
    pub source: u64,
    pub samples: Samples,
    pub failed_request: Option<FailedRequest>,
    /// A new pod has been ready here for [`WATCH_MS`]. So a report without samples says that no request has come.
    pub has_watched: bool,
}

/// The sum of all reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Answers {
    pub id: u64,
    pub samples: Samples,
    /// The nodes whose reports have `has_watched`.
    pub watching_nodes: u64,
    /// The server has read the log of a stopped pod, so the pods may go.
    pub has_read_log: bool,
}
