//! Replaces the authority of a running cluster. The Cluster object records the step, each server follows that record, and an
//! administrator's calls advance it when nothing is awaited.
mod advance;
mod awaited;
mod follow;
mod record;
#[cfg(test)]
mod tests;

pub use advance::{Machines, Rotator};
pub use follow::Follower;
pub use record::{check_server_join, is_under_way};
