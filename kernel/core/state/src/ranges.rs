//! The cluster's ranges of pod and Service addresses: set when it is created, kept in the Cluster object; absent there if
//! they are the default ones.
//!
//! Keeps the invariant S10 of `docs/internals/state.md`.
use crate::{Snapshot, features};
use sampan_api::dual_stack::ClusterRanges;
use serde_json::{Value, json};

/// The field in the status of the Cluster object.
const FIELD: &str = "ranges";

/// Returns the ranges of a cluster.
pub fn of(state: &Snapshot) -> ClusterRanges {
    let status = state.get(&features::key()).map(|cluster| cluster.field_value("status"));
    let status = status.unwrap_or_default();
    let text = |name: &str| status[FIELD][name].as_str().unwrap_or_default().to_owned();
    // Only valid ranges are ever written.
    ClusterRanges::read(&text("pods"), &text("services")).unwrap_or_default()
}

/// Adds the ranges to the status of a Cluster object, unless they are the default ones.
pub fn note(ranges: &ClusterRanges, status: &mut Value) {
    if *ranges != ClusterRanges::default() {
        status[FIELD] = json!({"pods": ranges.pods.to_string(), "services": ranges.services.to_string()});
    }
}

/// A cluster has these ranges instead of the requested ones.
#[derive(Debug, thiserror::Error)]
#[error(
    "this cluster was made with --cluster-cidr {} --service-cidr {}, which cannot be changed: leave both out, or make a new \
     cluster in another --data-dir", .0.pods, .0.services
)]
pub struct RangesMismatch(ClusterRanges);

/// Checks that a cluster has the requested ranges.
///
/// # Errors
/// The cluster's ranges, and what to do.
pub fn check(asked: &ClusterRanges, has: &ClusterRanges) -> Result<(), RangesMismatch> {
    if asked == has {
        return Ok(());
    }
    Err(RangesMismatch(*has))
}

/// Does the same as [`check`] for the ranges given at a server's start, if any.
///
/// # Errors
/// As [`check`].
pub fn check_given(asked: Option<ClusterRanges>, state: &Snapshot) -> Result<(), RangesMismatch> {
    let has = of(state);
    check(&asked.unwrap_or(has), &has)
}
