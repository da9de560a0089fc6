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
    /// What is on the heap by now stays there.
    pub fn new(metadata: &Metadata, config: &Config) -> Self {
        let mut constant = metadata.data.clone();
        if metadata.execution_mode != Mode::Gatekeeper {
            constant.extend(config.settings.clone());
        }
        Data {
            constant: Value::Object(constant).to_string(),
            kinds: metadata.context_aware_resources.iter().map(Kind::from).collect(),
            heap_start: opa_heap_ptr_get(),
            parsed: None,
        }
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
                let document = Handle::parse(&self.constant);
                self.kinds.iter().try_for_each(|kind| insert_objects(document, kind))?;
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

/// Puts each object where Gatekeeper has it, and where kube-mgmt has it.
fn insert_objects(document: Handle, kind: &Kind) -> Result<(), String> {
    let all = Query {
        namespace: String::new(),
        label_selector: String::new(),
        field_selector: String::new(),
    };
    let (objects, resource) = (cluster::list(kind, &all)?, plural(&kind.kind));
    let Kind { api_version, kind } = kind;
    for json in objects {
        let Object { metadata } =
            serde_json::from_str(&json).map_err(|error| format!("cannot read a {kind}: {error}"))?;
        let (name, object) = (&metadata.name, Handle::parse(&json));
        if let Some(namespace) = &metadata.namespace {
            document.insert(&["inventory", "namespace", namespace, api_version, kind, name], object);
            document.insert(&["kubernetes", &resource, namespace, name], object);
        } else {
            document.insert(&["inventory", "cluster", api_version, kind, name], object);
            document.insert(&["kubernetes", &resource, name], object);
        }
    }
    Ok(())
}

/// Returns the regular plural of a kind, since the contract does not name its resource.
fn plural(kind: &str) -> String {
    let name = kind.to_ascii_lowercase();
    match name.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies"),
        _ if name == "endpoints" => name,
        _ if ["s", "x", "ch", "sh"].iter().any(|end| name.ends_with(end)) => name + "es",
        _ => name + "s",
    }
}
