//! The nodes, by id, with the requests of their pods.
use super::node_labels::choose;
use crate::{
    id_allocator::IdAllocator,
    pod_spec::{
        effect, named,
        resources::{self, Amounts, Demand},
    },
    symbols::Symbols,
};
use k8s_openapi::api::core::v1::{NodeSpec, NodeStatus};
use sampan_api::{Object, pod_model::well_known};
use sampan_sandbox::scheduler::{self as wire, MAX_LABELS, NODE_NUMBERS, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

/// The taints that the contract implies for a cordoned node, and for one that is not ready. Their symbols are defined
/// before the first such node.
pub const CORDON: &str = well_known::UNSCHEDULABLE;
pub const NOT_READY: &str = well_known::NOT_READY;

/// Stands for the taints beyond the contract's limit, which a pod must not ignore.
const MORE_TAINTS: &str = "sampan.dev/more-than-64-taints";

/// A node as plugins receive it.
#[derive(Debug)]
pub struct NodeEntry {
    pub wire: wire::Node,
    pub name: Arc<str>,
    /// All its labels, of which `wire` may lack some.
    pub labels: Vec<wire::Label>,
    /// The sum of the requests of its pods.
    pub requested: Demand,
}

/// How a node has changed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    None,
    New,
    /// It has more resources, and perhaps other labels or taints.
    Roomier,
    /// Its labels, taints, readiness or cordon have changed.
    PodInfo,
    /// It has fewer resources, or other images.
    Less,
}

/// All nodes, by id and by name. `by_name` has exactly the ids in `entries`.
#[derive(Debug, Default)]
pub struct Nodes {
    numbers: IdAllocator<1, NODE_NUMBERS>,
    by_name: HashMap<Arc<str>, NodeId>,
    /// Sorted by id, which decides between equal nodes.
    entries: BTreeMap<NodeId, NodeEntry>,
    /// The nodes with more labels than the contract allows, and the keys of the labels that they keep first.
    over_label_limit: BTreeSet<NodeId>,
    label_keys: BTreeSet<u32>,
}

impl Nodes {
    pub fn get(&self, id: NodeId) -> Option<&NodeEntry> {
        self.entries.get(&id)
    }

    pub fn name(&self, id: NodeId) -> Option<String> {
        self.get(id).map(|node| node.name.to_string())
    }

    pub fn number(&self, name: &str) -> Option<NodeId> {
        self.by_name.get(name).copied()
    }

    pub fn all(&self) -> impl Iterator<Item = &NodeEntry> {
        self.entries.values()
    }

    pub fn numbers(&self) -> impl Iterator<Item = NodeId> {
        self.entries.keys().copied()
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn recycle_ids(&mut self) {
        self.numbers.recycle_ids();
    }

    pub fn over_label_limit(&self) -> impl Iterator<Item = &NodeEntry> {
        self.over_label_limit.iter().filter_map(|id| self.get(*id))
    }

    /// Makes all nodes keep their labels with these keys, and returns the nodes that have changed.
    pub fn choose_labels(&mut self, mut keys: BTreeSet<u32>, symbols: &Symbols) -> Vec<NodeId> {
        // Earlier keys stay while they fit, so that pods of alternating classes do not change all nodes each time.
        if keys.union(&self.label_keys).count() <= MAX_LABELS {
            keys.extend(&self.label_keys);
        }
        if keys == self.label_keys {
            return Vec::new();
        }
        self.label_keys = keys;
        let update = |id: &NodeId| {
            let node = self.entries.get_mut(id)?;
            let chosen = choose(&node.labels, &self.label_keys, symbols);
            (std::mem::replace(&mut node.wire.labels, chosen) != node.wire.labels).then_some(*id)
        };
        self.over_label_limit.iter().filter_map(update).collect()
    }

    /// Adds or updates a node. Returns its id ([`NodeId::NONE`] if there are none left) and how it has changed.
    pub fn put(&mut self, object: &Object, symbols: &mut Symbols) -> (NodeId, Change) {
        let name = object.metadata.name.as_str();
        let known = self.number(name);
        let Some(id) = known.or_else(|| self.numbers.allocate().map(NodeId)) else {
            return (NodeId::NONE, Change::None);
        };

        let labels = named(&object.metadata.labels, symbols);
        let wire = read(id, object, choose(&labels, &self.label_keys, symbols), symbols);
        self.over_label_limit.remove(&id);
        self.over_label_limit.extend((labels.len() > MAX_LABELS).then_some(id));

        let Some(entry) = self.entries.get_mut(&id) else {
            let name: Arc<str> = name.into();
            self.by_name.insert(name.clone(), id);
            let requested = Demand::default();
            self.entries.insert(
                id,
                NodeEntry {
                    wire,
                    name,
                    labels,
                    requested,
                },
            );
            return (id, Change::New);
        };

        let change = match compare(&entry.wire, &wire) {
            Change::None | Change::Less if entry.labels != labels => Change::PodInfo,
            change => change,
        };
        (entry.wire, entry.labels) = (wire, labels);
        (id, change)
    }

    /// Removes a node and returns its id.
    pub fn remove(&mut self, name: &str) -> Option<NodeId> {
        let id = self.by_name.remove(name)?;
        self.entries.remove(&id);
        self.over_label_limit.remove(&id);
        self.numbers.release(id.0);
        Some(id)
    }

    /// Adds or subtracts the requests of a pod on a node.
    pub fn count_pod(&mut self, name: &str, asked: &wire::PodClass, takes: bool) {
        if let Some(id) = self.number(name)
            && let Some(entry) = self.entries.get_mut(&id)
        {
            entry.requested.count(asked, takes);
        }
    }
}

fn compare(old: &wire::Node, new: &wire::Node) -> Change {
    let info = |node: &wire::Node| (node.unschedulable, node.ready);
    let more = |old: u64, new: u64| new > old;
    let was = old.allocatable;
    let is = new.allocatable;
    let has_grown = more(was.milli_cpu, is.milli_cpu)
        || more(was.memory, is.memory)
        || more(was.ephemeral_storage, is.ephemeral_storage)
        || new.pods > old.pods
        || old.extended != new.extended;
    if old == new {
        Change::None
    } else if has_grown {
        Change::Roomier
    } else if info(old) != info(new) || old.labels != new.labels || old.taints != new.taints {
        Change::PodInfo
    } else {
        Change::Less
    }
}

/// Converts a node. Images only change scores, so those beyond the contract's limit are left out.
fn read(NodeId(id): NodeId, object: &Object, labels: Vec<wire::Label>, symbols: &mut Symbols) -> wire::Node {
    let spec: NodeSpec = object.field("spec").unwrap_or_default();
    let status: NodeStatus = object.field("status").unwrap_or_default();
    let has = Amounts::of(status.allocatable.or(status.capacity).unwrap_or_default()).unwrap_or_default();
    let ready = |c: &k8s_openapi::api::core::v1::NodeCondition| c.type_ == "Ready" && c.status == "True";

    let mut taints = spec.taints.unwrap_or_default();
    if taints.len() > MAX_LABELS {
        // `NoExecute` sorts first, and `PreferNoSchedule` last.
        taints.sort_by(|one, other| one.effect.cmp(&other.effect));
        if taints[MAX_LABELS].effect != "PreferNoSchedule" {
            taints[MAX_LABELS - 1].key = MORE_TAINTS.to_owned();
        }
    }

    let mut images: Vec<wire::Image> = Vec::new();
    for image in status.images.into_iter().flatten() {
        let kib = u32::try_from(image.size_bytes.unwrap_or_default().max(0) / 1024).unwrap_or(u32::MAX);
        for name in image
            .names
            .into_iter()
            .flatten()
            .take(MAX_LABELS.saturating_sub(images.len()))
        {
            let name = symbols.number(&resources::image_name(&name));
            images.push(wire::Image { name, kib });
        }
    }

    wire::Node {
        id,
        name: symbols.number(&object.metadata.name),
        allocatable: has.resources,
        pods: has.pods,
        extended: has.extended(symbols),
        labels,
        taints: taints
            .iter()
            .take(MAX_LABELS)
            .map(|taint| wire::Taint {
                key: symbols.number(&taint.key),
                value: symbols.number(taint.value.as_deref().unwrap_or_default()),
                effect: effect(&taint.effect),
            })
            .collect(),
        images,
        unschedulable: spec.unschedulable.unwrap_or_default(),
        ready: status.conditions.iter().flatten().any(ready),
    }
}
