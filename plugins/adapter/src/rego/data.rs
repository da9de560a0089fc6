//! The document `data`: that of the bundle, the settings, and the objects of `contextAwareResources`.
use super::abi::{Handle, opa_heap_ptr_get, opa_heap_ptr_set};
use crate::{
    config::{Config, Metadata, Mode},
    host::cluster::{self, Kind, Query},
};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
struct Object {
    metadata: Names,
}

#[derive(Deserialize)]
struct Names {
    name: String,
    namespace: Option<String>,
}

pub struct Data {
    /// Without the objects, in JSON.
    constant: String,
    kinds: Vec<Kind>,
    /// Where the policy looks for them.
    keys: Vec<String>,
    heap_start: u32,
    parsed: Option<Parsed>,
}

/// The document on the policy's heap.
struct Parsed {
    /// One for each kind.
    revisions: Vec<u64>,
    document: Handle,
    heap_end: u32,
}

impl Data {
    /// Records the end of the policy's heap. Requests free only the values above it.
    pub fn new(metadata: &Metadata, config: &Config) -> Result<Self, String> {
        let mut constant = metadata.data.clone();
        if metadata.execution_mode != Mode::Gatekeeper {
            constant.extend(config.settings.clone());
        }
        let has_no_kinds = metadata.context_aware_resources.is_empty() && config.context_aware_resources.is_none();
        if has_no_kinds && let Some(key) = metadata.cluster_keys.iter().find(|key| !constant.contains_key(*key)) {
            return Err(format!(
                "the policy seems to read data.{key}, which would be empty: list the kinds in \"contextAwareResources\" of the \
                 config, or set that to []"
            ));
        }
        Ok(Data {
            constant: Value::Object(constant).to_string(),
            kinds: metadata.context_aware_resources.iter().map(Kind::from).collect(),
            keys: metadata.cluster_keys.clone(),
            heap_start: opa_heap_ptr_get(),
            parsed: None,
        })
    }

    pub fn without_objects(&self) -> Handle {
        Handle::parse(&self.constant)
    }

    /// Frees the values of the request before, and returns the document. It is parsed anew only if an object has changed.
    pub fn begin_request(&mut self) -> Result<Handle, String> {
        let revisions = self
            .kinds
            .iter()
            .map(cluster::revision)
            .collect::<Result<Vec<_>, _>>()?;
        let parsed = match self.parsed.take() {
            Some(parsed) if parsed.revisions == revisions => parsed,
            _ => {
                opa_heap_ptr_set(self.heap_start);
                let document = self.without_objects();
                self.kinds
                    .iter()
                    .try_for_each(|kind| insert_objects(document, &self.keys, kind))?;
                Parsed {
                    revisions,
                    document,
                    heap_end: opa_heap_ptr_get(),
                }
            }
        };
        opa_heap_ptr_set(parsed.heap_end);
        Ok(self.parsed.insert(parsed).document)
    }
}

/// Puts each object where Gatekeeper has it (`inventory`), or kube-mgmt (`kubernetes`).
fn insert_objects(document: Handle, keys: &[String], kind: &Kind) -> Result<(), String> {
    let all = Query {
        namespace: String::new(),
        label_selector: String::new(),
        field_selector: String::new(),
    };
    let objects = cluster::list(kind, &all)?;
    let resource = resource_name::plural(&kind.kind);
    let Kind { api_version, kind } = kind;
    for json in objects {
        let Object { metadata } =
            serde_json::from_str(&json).map_err(|error| format!("cannot read a {kind}: {error}"))?;
        let name = &metadata.name;
        for key in keys {
            let path: &[&str] = match (key.as_str(), &metadata.namespace) {
                ("inventory", Some(namespace)) => &[key, "namespace", namespace, api_version, kind, name],
                ("inventory", None) => &[key, "cluster", api_version, kind, name],
                (_, Some(namespace)) => &[key, &resource, namespace, name],
                (_, None) => &[key, &resource, name],
            };
            // The paths cannot share a value, since OPA frees one that is replaced.
            document.insert(path, Handle::parse(&json));
        }
    }
    Ok(())
}
