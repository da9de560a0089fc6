//! Gatekeeper's Config and SyncSets: the excluded namespaces, and the kinds of the inventory.
use crate::{
    cache::Cache,
    matching::{Metadata, Wildcard},
};
use sampan_sdk::admission::cluster::{self, Kind};
use serde::Deserialize;

#[derive(Default)]
pub struct Config {
    configs: Cache<Object>,
    sync_sets: Cache<Object>,
    /// The revision of the exclusions.
    pub revision: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    metadata: Metadata,
    spec: Spec,
}

/// A SyncSet has `gvks`, a Config the other fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    r#match: Vec<Exclusion>,
    sync: Synced,
    gvks: Vec<GroupVersionKind>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Exclusion {
    processes: Vec<String>,
    excluded_namespaces: Vec<Wildcard>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Synced {
    sync_only: Vec<GroupVersionKind>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GroupVersionKind {
    group: String,
    version: String,
    kind: String,
}

impl Config {
    /// Namespace and name of the only Config that counts.
    pub const KEY: (&str, &str) = ("gatekeeper-system", "config");

    pub fn refresh(&mut self) -> Result<(), String> {
        self.revision = self
            .configs
            .refresh(&cluster::kind("config.gatekeeper.sh/v1alpha1", "Config"))?;
        self.sync_sets
            .refresh(&cluster::kind("syncset.gatekeeper.sh/v1alpha1", "SyncSet"))?;
        Ok(())
    }

    fn specs(&self) -> impl Iterator<Item = &Spec> {
        let counts = |config: &&Object| (&*config.metadata.namespace, &*config.metadata.name) == Self::KEY;
        self.configs
            .iter()
            .filter(counts)
            .chain(self.sync_sets.iter())
            .map(|object| &object.spec)
    }

    /// `process` is `webhook`, `audit` or `sync`.
    pub fn excludes(&self, process: &str, namespace: &str) -> bool {
        self.specs()
            .flat_map(|spec| &spec.r#match)
            .filter(|exclusion| exclusion.processes.iter().any(|name| name == process || name == "*"))
            .flat_map(|exclusion| &exclusion.excluded_namespaces)
            .any(|pattern| !namespace.is_empty() && pattern.matches(namespace))
    }

    pub fn synced_kinds(&self) -> impl Iterator<Item = Kind> {
        let named = self
            .specs()
            .flat_map(|spec| spec.sync.sync_only.iter().chain(&spec.gvks));
        named.map(|named| kind_in(&named.group, &named.version, &named.kind))
    }
}

pub fn kind_in(group: &str, version: &str, kind: &str) -> Kind {
    cluster::kind(format!("{group}/{version}").trim_start_matches('/'), kind)
}
