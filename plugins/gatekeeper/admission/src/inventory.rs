//! `data.inventory`: the objects of the kinds that a template reads, at the request's revision.
use crate::{
    cache::{Cache, parse},
    config::{Config, kind_in},
};
use gatekeeper_rego::{Json, Read, budget};
use regorus::Value;
use sampan_sdk::admission::cluster::{self, Kind};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// An apiVersion and a kind.
type Name = (String, String);

/// Each kind with its revision and that of the Config. Equal versions have equal data.
pub type Version = Vec<(Name, [Option<u64>; 2])>;

#[derive(Default)]
pub struct Inventory(BTreeMap<Name, Cache<Json>>);

impl Inventory {
    pub fn refresh(&mut self, kinds: &BTreeSet<Name>, config: &Config) -> Result<Version, String> {
        let refresh = |name: &Name| {
            let revision = self
                .0
                .entry(name.clone())
                .or_default()
                .refresh(&cluster::kind(&name.0, &name.1));
            let revision = revision.map_err(|why| format!("data.inventory: {why}"))?;
            Ok((name.clone(), [revision, config.revision]))
        };
        kinds.iter().map(refresh).collect()
    }

    /// Returns Rego's `data` with the objects of these kinds.
    pub fn data(&self, kinds: &BTreeSet<Name>, config: &Config) -> Result<Value, String> {
        let mut data = Value::new_object();
        for ((api_version, kind), objects) in self.0.iter().filter(|(name, _)| kinds.contains(name)) {
            for Json(object) in objects.iter() {
                budget::check()?;
                let field = |name: &str| object["metadata"][name].as_string().map_or("", |text| text);
                let namespace = field("namespace");
                let name = field("name");
                if config.excludes("sync", if kind == "Namespace" { name } else { namespace }) {
                    continue;
                }
                let path: &[&str] = match namespace {
                    "" => &["inventory", "cluster", api_version, kind, name],
                    _ => &["inventory", "namespace", namespace, api_version, kind, name],
                };
                insert(&mut data, path, object.clone());
            }
        }
        Ok(data)
    }
}

/// Sets a field, and creates the objects above it.
pub fn insert(into: &mut Value, path: &[&str], value: Value) {
    let [first, rest @ ..] = path else {
        *into = value;
        return;
    };
    if let Ok(fields) = into.as_object_mut() {
        insert(
            fields.get_or_insert_with(Value::from(*first), Value::new_object),
            rest,
            value,
        );
    }
}

/// Returns the kinds that a template needs. `sync_data` is its annotation `requires-sync-data`.
pub fn kinds(reads: &BTreeSet<Read>, sync_data: Option<&str>, config: &Config) -> Result<BTreeSet<Name>, String> {
    let mut kinds = Vec::new();
    for read in reads {
        let before = kinds.len();
        match (&read.api_version, &read.kind) {
            (Some(api_version), Some(kind)) => kinds.push(cluster::kind(api_version, kind)),
            (None, Some(kind)) => kinds.extend(cluster::kinds().into_iter().filter(|known| known.kind == *kind)),
            (_, None) => kinds.extend(config.synced_kinds().chain(annotated(sync_data.unwrap_or("[]"))?)),
        }
        if kinds.len() == before {
            return Err(match &read.kind {
                Some(kind) => {
                    format!("data.inventory: the kind {kind} is not served, or the plugin has no grant to read it")
                }
                None => {
                    "data.inventory: the Rego does not name the kinds that it reads: list them in a SyncSet".to_owned()
                }
            });
        }
    }
    Ok(kinds.into_iter().map(|kind| (kind.api_version, kind.kind)).collect())
}

/// Returns why kinds cannot be read.
pub fn problems(kinds: &BTreeSet<Name>) -> Vec<String> {
    let errors = kinds
        .iter()
        .filter_map(|(api_version, kind)| cluster::revision(&cluster::kind(api_version, kind)).err());
    errors
        .map(|error| format!("data.inventory: {}", error.message()))
        .collect()
}

#[derive(Deserialize)]
struct Requirement {
    groups: Vec<String>,
    versions: Vec<String>,
    kinds: Vec<String>,
}

/// The annotation has lists of lists in JSON, within a pair of quotes.
fn annotated(annotation: &str) -> Result<Vec<Kind>, String> {
    let lists: Vec<Vec<Requirement>> = parse(annotation.trim().trim_matches('"'))
        .map_err(|why| format!("the annotation metadata.gatekeeper.sh/requires-sync-data: {why}"))?;
    let mut kinds = Vec::new();
    for required in lists.iter().flatten() {
        for group in &required.groups {
            for version in &required.versions {
                budget::check()?;
                kinds.extend(required.kinds.iter().map(|kind| kind_in(group, version, kind)));
            }
        }
    }
    Ok(kinds)
}
