//! The parts of other nodes' objects that an agent gets. The servers reduce the answers to the calls that agents of all versions
//! make, so no right depends on the version that a node reports.
use sampan_api::{Key, Object, json::FieldValue, storage};
use sampan_state::Snapshot;
use serde_json::Value;
use std::sync::Arc;

const POD_SPEC: &[&str] = &[
    "nodeName",
    "hostNetwork",
    "containers.ports",
    "initContainers.ports",
    "initContainers.restartPolicy",
];
const POD_STATUS: &[&str] = &["phase", "podIP", "podIPs"];

/// A taint says that a node is off, so that another may take its volumes.
const NODE_SPEC: &[&str] = &["podCIDR", "podCIDRs", "taints.key"];
const NODE_STATUS: &[&str] = &["addresses", "daemonEndpoints", "conditions.type", "conditions.status"];

/// How much of its objects an allowed read shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visibility {
    Whole,
    /// Only the objects of this node are whole.
    OfNode(String),
}

impl Visibility {
    /// Returns whether the reader gets only the result of [`reduced`].
    pub fn reduces(&self, key: &Key, object: &Object) -> bool {
        match (self, &*key.resource) {
            (Visibility::Whole, _) => false,
            (Visibility::OfNode(node), "pods") => !super::nodes::bound_to(object, node),
            (Visibility::OfNode(node), "nodes") => *key.name != **node,
            (Visibility::OfNode(_), _) => true,
        }
    }

    /// Returns an object as a list shows it. The volumes of other nodes are left out.
    pub fn listed(&self, key: &Key, object: Arc<Object>, state: &Snapshot) -> Option<Arc<Object>> {
        match self {
            Visibility::OfNode(node) if key.resource == storage::VOLUMES => {
                super::nodes::needs_data(node, &object, state).then_some(object)
            }
            _ if self.reduces(key, &object) => Some(Arc::new(reduced(&object))),
            _ => Some(object),
        }
    }
}

/// Returns what the network needs of a pod or a Node. Of a volume an agent learns only that it exists, and is not its own.
pub fn reduced(object: &Object) -> Object {
    let meta = &object.metadata;
    let mut reduced = Object {
        api_version: object.api_version.clone(),
        kind: object.kind.clone(),
        metadata: meta.identity(),
        ..Object::default()
    };
    let (spec, status) = match object.kind.as_str() {
        "Pod" => (POD_SPEC, POD_STATUS),
        "Node" => (NODE_SPEC, NODE_STATUS),
        _ => return reduced,
    };
    reduced.metadata.labels.clone_from(&meta.labels);
    reduced
        .with_field("spec", &only(&object.field_value("spec"), spec))
        .with_field("status", &only(&object.field_value("status"), status))
}

/// Returns the named fields of a map. `a.b` is the field `b` of each item of the list `a`.
fn only(map: &Value, paths: &[&str]) -> Value {
    let kept = map.entries().filter_map(|(name, value)| {
        if paths.contains(&name.as_str()) {
            return Some((name.clone(), value.clone()));
        }
        let inner = Vec::from_iter(
            paths
                .iter()
                .filter_map(|path| path.strip_prefix(name.as_str())?.strip_prefix('.')),
        );
        let items = value.items().iter().map(|item| only(item, &inner));
        (!inner.is_empty()).then(|| (name.clone(), Value::Array(items.collect())))
    });
    Value::Object(kept.collect())
}
