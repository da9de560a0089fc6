//! A rollout begins with a *trial*, in which the first new pods are compared with the old ones. Its parts agree on these types:
//!
//! 1. The controller `deployment` reads the [`Settings`], and keeps the [`Trial`] in the labels of the new ReplicaSet.
//! 2. The controller `endpoints` gives the EndpointSlices of its pods a [`Mark`].
//! 3. The proxy of each node draws requests for new and old pods, and sends a [`Report`] to the leader.
//! 4. The controller `deployment` reads the sum of the reports as [`Answers`], and decides.
mod answers;
mod settings;
mod trial;

pub use answers::{ANSWERS, Answers, Counts, FailedRequest, Report, Sample, Samples, WATCH_MS};
pub use settings::{JUDGE, MAX_LATENCY, PATIENCE_SECONDS, PROMOTE, Settings};
pub use trial::{MARKS, Mark, TRIAL, Trial};

/// The condition of a Deployment: `Unknown` during a trial, and `False` once that has failed.
pub const CONDITION: &str = "Trial";
