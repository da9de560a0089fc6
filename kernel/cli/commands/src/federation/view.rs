//! The fields that the commands read from ManagedClusters, policies, Works and the Deployments of workers.
use crate::any_object::{METADATA, SPEC, STATUS};
use anyhow::{Context, Result};
use sampan_api::views::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// The parts are read one by one, so that a status, which has no schema, cannot keep a member from leaving.
fn part<'a, T: Deserialize<'a>>(object: &'a Value, field: &str) -> Result<T> {
    json_view::read(&object[field])
        .with_context(|| format!("cannot read the {field} of {}", object[METADATA][ObjectMeta::NAME]))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    pub uid: &'a str,
    pub generation: Option<i64>,
    pub deletion_timestamp: Option<&'a str>,
    pub labels: BTreeMap<&'a str, &'a str>,
    pub annotations: BTreeMap<&'a str, &'a str>,
}

impl<'a> Metadata<'a> {
    pub fn of(object: &'a Value) -> Result<Self> {
        part(object, METADATA)
    }

    pub fn is_deleting(&self) -> bool {
        self.deletion_timestamp.is_some()
    }

    pub fn annotation(&self, name: &str) -> &'a str {
        self.annotations.get(name).copied().unwrap_or_default()
    }
}

/// The spec of a ManagedCluster.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterSpec<'a> {
    pub api_endpoint: &'a str,
    pub allow: Vec<&'a str>,
    pub namespaces: Vec<&'a str>,
}

impl<'a> ClusterSpec<'a> {
    pub fn of(cluster: &'a Value) -> Result<Self> {
        part(cluster, SPEC)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status<'a> {
    pub observed_generation: Option<i64>,
    pub replicas: u64,
    pub ready_replicas: u64,
    #[serde(borrow)]
    pub clusters: Vec<Share<'a>>,
    pub conditions: Vec<Condition<'a>>,
}

impl<'a> Status<'a> {
    pub fn of(object: &'a Value) -> Result<Self> {
        part(object, STATUS)
    }

    /// Returns a condition; an empty one if it is absent.
    pub fn condition(&self, kind: &str) -> Condition<'a> {
        let found = self.conditions.iter().find(|one| one.kind == kind);
        found.copied().unwrap_or_default()
    }
}

/// A member's part in a policy.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Share<'a> {
    pub name: &'a str,
    pub state: &'a str,
    pub replicas: u64,
    pub ready_replicas: u64,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub struct Condition<'a> {
    #[serde(rename = "type")]
    pub kind: &'a str,
    pub status: &'a str,
    pub reason: Option<&'a str>,
    pub message: &'a str,
}
