//! The problems of a cluster, for the dashboard and for `sampan status`.
//!
//! `read` fills an `Inventory` with the `Facts` of each object. `status` has the rules that need only the object, `relations`
//! those that need warnings or other objects, and `failures` those for what the nodes see fail. `report` groups the results and gives the verdict.
//! `waiting` gives the same findings to the commands that wait.
//!
//! The items "Problem of SUBJECT: …" in the docs of the rules become docs/reference/problems.md.
mod awaited;
mod backups;
mod budgets;
pub mod capacity;
mod facts;
mod failures;
mod index;
mod inventory;
mod last_lines;
mod read;
mod relations;
mod report;
mod restrictions;
mod servers;
mod slots;
mod status;
#[cfg(test)]
mod tests;
pub mod trial;
mod versions;
mod volume_backups;
mod waiting;
mod warnings;

pub use backups::backups;
pub use inventory::{Focus, Scope};
pub use read::{check, watch};
pub use report::{Count, Finding, Report};
pub use status::of;
pub use waiting::{TimedOut, explain, explain_changing, wait};

use sampan_api::views::Condition;
use sampan_manifests::doc::Doc;
use serde::Serialize;

/// The reason of a workload that lacks pods. Its causes are those of its pods.
const UNAVAILABLE: &str = "Unavailable";

/// The reason of a Deployment whose old pods stay while the new ones are judged.
const ON_TRIAL: &str = "OnTrial";

const TERMINATING: &str = "Terminating";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Severity {
    /// Somebody has to act.
    Wrong,
    /// Usual for a while, as during a start. It is wrong if a warning explains it, or if it lasts.
    Waiting,
    /// A pod has failed. It matters only while its controller has a problem too.
    Past,
}

/// The reason why an object fails or waits.
#[derive(Clone, Debug, Serialize)]
pub struct Problem {
    #[serde(rename = "level")]
    severity: Severity,
    reason: String,
    message: String,
    /// RFC 3339; empty if it is not known.
    since: String,
    /// The request for the log of a crashed container, if only that can tell the cause.
    #[serde(skip)]
    log: Option<Box<sampan_api::rpc::LogsRequest>>,
    /// The request for the evidence against a stopped release.
    #[serde(skip)]
    trial: Option<Box<sampan_api::rpc::GetTrialRequest>>,
}

impl Problem {
    fn new(severity: Severity, reason: &str, message: &str, since: &str) -> Self {
        Problem {
            severity,
            reason: reason.to_owned(),
            message: message.to_owned(),
            since: since.to_owned(),
            log: None,
            trial: None,
        }
    }

    fn wrong(reason: &str, message: &str) -> Self {
        Problem::new(Severity::Wrong, reason, message, "")
    }

    fn of_condition(condition: Condition<'_>) -> Self {
        let reason = if condition.has(Condition::REASON) {
            condition.reason()
        } else {
            condition.type_()
        };
        let since = condition.last_transition_time().unwrap_or_default();
        Problem::new(Severity::Wrong, reason, condition.message(), since)
    }

    /// Returns the problem of the first of these conditions that has the status.
    fn with_status(doc: &Doc, types: &[&str], status: &str) -> Option<Self> {
        let mut conditions = types.iter().map(|name| doc.object().condition(name));
        let found = conditions.find(|condition| condition.status() == status);
        found.map(Problem::of_condition)
    }

    fn at(self, severity: Severity) -> Self {
        Problem { severity, ..self }
    }
}
