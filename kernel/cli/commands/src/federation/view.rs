//! Views the parts of ManagedClusters and policies after a check of their types.
use crate::any_object::{SPEC, STATUS, metadata_of};
use anyhow::{Context, Result};
use federation_model::views::{ManagedClusterSpec, ManagedClusterStatus, PropagationPolicyStatus};
use sampan_api::views::View;
use serde_json::Value;

pub fn cluster_spec(cluster: &Value) -> Result<ManagedClusterSpec<'_>> {
    part(cluster, SPEC)
}

pub fn cluster_status(cluster: &Value) -> Result<ManagedClusterStatus<'_>> {
    part(cluster, STATUS)
}

pub fn policy_status(policy: &Value) -> Result<PropagationPolicyStatus<'_>> {
    part(policy, STATUS)
}

/// The parts are checked one by one, so that a status, which has no schema, cannot keep a member from leaving.
fn part<'a, T: View<'a>>(object: &'a Value, field: &str) -> Result<T> {
    let part = &object[field];
    let checked = T::SHAPE.check(part);
    checked.with_context(|| format!("cannot read the {field} of {:?}", metadata_of(object).name()))?;
    Ok(T::new(part))
}
