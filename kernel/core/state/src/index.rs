//! Indexes over the objects: dependents by owner, nodes, and the resources that pods use on each node. All of it is
//! derived from the objects, so a replica that reads a checkpoint has the same indexes.
use crate::{
    claims::{self, Claims},
    custom_kinds::CustomKinds,
    grants::Grants,
    involved_objects::{EVENTS, InvolvedObjects},
    lookup::Lookup,
    node_volumes::NodeVolumes,
    priority,
    resource_list::ResourceList,
    view::{NodeView, PodView, is_finished, node_of},
};
use imbl::{HashMap, OrdMap, OrdSet};
use sampan_api::{
    Key, Object, definition,
    dual_stack::{self, DualStackRange},
    quota::Measure,
    storage,
    views::{ClusterStatus, ResourceQuotaSpec},
};
use std::{borrow::Cow, sync::Arc};

/// The group of webhook configurations, admission policies and their bindings.
pub const ADMISSION_GROUP: &str = "admissionregistration.k8s.io";

pub const LIMIT_RANGES: &str = "limitranges";
pub const QUOTAS: &str = "resourcequotas";

/// The indexes; cloning them is cheap.
#[derive(Clone, Default)]
pub struct Index {
    /// Namespaces by name, with whether each is being deleted. All keys in a namespace share the name's allocation.
    namespaces: HashMap<Arc<str>, bool>,
    dependents: HashMap<Arc<str>, OrdSet<Key>>,
    nodes: HashMap<Arc<str>, Arc<NodeView>>,
    /// The ranges of the nodes' pods, so that a join parses no Node.
    pub(crate) pod_ranges: OrdMap<Arc<str>, DualStackRange>,
    /// For each node the sum of what [`counts`] returns for its pods, at `level`.
    usage: HashMap<Arc<str>, ResourceList>,
    /// Bound pods by their nodes, also finished ones.
    pub(crate) pods: Lookup,
    pub(crate) involved_objects: InvolvedObjects,
    pub(crate) volumes: NodeVolumes,
    pub(crate) claims: Claims,
    pub(crate) custom_kinds: CustomKinds,
    /// The revision of the last removal of a CustomResourceDefinition. It only saves a search of the events.
    pub(crate) definition_removed_at: u64,
    /// See [`Snapshot::changed_at`](crate::Snapshot::changed_at).
    pub(crate) changed_at: HashMap<Cow<'static, str>, u64>,
    pub(crate) grants: Grants,
    /// The number of ResourceQuotas and LimitRanges.
    pub(crate) limits: usize,
    /// ResourceQuotas by `NAMESPACE/RESOURCE`, for each resource that they count.
    quotas: Lookup,
    /// A new allocation for each change of an object of [`ADMISSION_GROUP`].
    pub(crate) admission: Arc<()>,
    /// The feature level in force.
    pub(crate) level: u64,
    /// The PriorityClasses with `globalDefault`, lowest value first.
    pub(crate) default_classes: OrdSet<priority::Class>,
}

impl Index {
    /// Updates the indexes after an object was created, changed or deleted.
    pub fn change(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        self.own(key, before, after);
        self.grants.change(key, before, after);

        match &*key.resource {
            "pods" => {
                self.count(before, after);
                let [old, new] = [before, after].map(|pod| Some(pod?.fields.get("spec")?.get()));
                if old != new {
                    let [old, new] = [before, after].map(|pod| Vec::from_iter(pod.and_then(node_of)));
                    self.pods.change(key, old, new);
                }
            }
            EVENTS => self.involved_objects.change(key, before, after),
            storage::ATTACHMENTS => self.volumes.change_attachment(key, before, after),
            claims::RESOURCE => self.claims.change(key, before, after),
            definition::RESOURCE => self.custom_kinds.change(key, after),
            QUOTAS | LIMIT_RANGES => {
                self.limits = self.limits + usize::from(after.is_some()) - usize::from(before.is_some());
                if &*key.resource == QUOTAS {
                    self.index_quota(key, before, after);
                }
            }
            resource if resource.ends_with(ADMISSION_GROUP) => self.admission = Arc::new(()),
            priority::CLASSES => self.index_class(before, after),
            resource if (resource, &*key.name) == claims::CLUSTER => {
                let level = after.and_then(|cluster| cluster.field_value("status")[ClusterStatus::LEVEL].as_u64());
                self.level = level.unwrap_or_default();
            }
            "namespaces" => match after {
                Some(namespace) => {
                    let ending = namespace.metadata.deletion_timestamp.is_some();
                    self.namespaces.insert(key.name.clone(), ending);
                }
                None => drop(self.namespaces.remove(&key.name)),
            },
            "nodes" => self.index_node(&key.name, before, after),
            _ => {}
        }
    }

    fn index_node(&mut self, name: &Arc<str>, before: Option<&Object>, after: Option<&Object>) {
        match after {
            Some(node) => drop(self.nodes.insert(name.clone(), Arc::new(NodeView::of(node)))),
            None => drop(self.nodes.remove(name)),
        }
        let [old, new] = [before, after].map(|node| Some(node?.fields.get("spec")?.get()));
        if old != new {
            match after.and_then(dual_stack::of_machine) {
                Some(range) => self.pod_ranges.insert(name.clone(), range),
                None => self.pod_ranges.remove(name),
            };
        }
    }

    /// Updates the index of global defaults after a class was created, changed or deleted.
    fn index_class(&mut self, before: Option<&Object>, after: Option<&Object>) {
        for (object, there) in [(before, false), (after, true)] {
            match object.map(priority::Class::of) {
                Some((class, true)) if there => drop(self.default_classes.insert(class)),
                Some((class, true)) => drop(self.default_classes.remove(&class)),
                _ => {}
            }
        }
    }

    fn index_quota(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        let [old, new] = [before, after].map(|quota| Some(quota?.fields.get("spec")?.get()));
        if old == new {
            return;
        }
        let words = |quota: Option<&Object>| -> Vec<String> {
            let spec = quota.map(|quota| quota.field_value("spec")).unwrap_or_default();
            let names = ResourceQuotaSpec::new(&spec).hard().keys();
            let resources = names.filter_map(|name| Some(Measure::named(name)?.resource()));
            resources
                .map(|resource| format!("{}/{resource}", key.namespace))
                .collect()
        };
        self.quotas.change(key, words(before), words(after));
    }

    /// Returns the ResourceQuotas that count the resource of a key in its namespace.
    pub fn quotas_of(&self, key: &Key) -> impl Iterator<Item = &Key> {
        self.quotas.keys(format!("{}/{}", key.namespace, key.resource))
    }

    fn own<'a>(&mut self, key: &Key, before: Option<&'a Object>, after: Option<&'a Object>) {
        let owners = |object: Option<&'a Object>| object.map_or(&[][..], |object| &object.metadata.owner_references);
        let old = owners(before);
        let new = owners(after);
        if old == new {
            return;
        }
        for owner in old {
            let empty = self.dependents.get_mut(owner.uid.as_str()).is_some_and(|keys| {
                keys.remove(key);
                keys.is_empty()
            });
            if empty {
                self.dependents.remove(owner.uid.as_str());
            }
        }
        for owner in new {
            self.dependents
                .entry(owner.uid.as_str().into())
                .or_default()
                .insert(key.clone());
        }
    }

    fn count(&mut self, before: Option<&Object>, after: Option<&Object>) {
        if let (Some(before), Some(after)) = (before, after) {
            let same = |name: &str| {
                before.fields.get(name).map(|raw| raw.get()) == after.fields.get(name).map(|raw| raw.get())
            };
            if same("spec") && (same("status") || is_finished(before) == is_finished(after)) {
                return;
            }
        }
        if let Some(pod) = before
            && let Some((node, amount)) = counts(pod, self.level)
        {
            self.volumes.remove_pod(&node, pod);
            let used = self.usage(&node).minus(&amount);
            if used == ResourceList::default() {
                self.usage.remove(node.as_str())
            } else {
                self.usage.insert(node.into(), used)
            };
        }
        if let Some(pod) = after
            && let Some((node, amount)) = counts(pod, self.level)
        {
            self.volumes.add_pod(&node, pod);
            let used = self.usage(&node).plus(&amount);
            self.usage.insert(node.into(), used);
        }
    }

    /// Computes the usage of all nodes anew from these pods.
    pub fn recount<'a>(&mut self, pods: impl Iterator<Item = &'a Object>) {
        self.usage = HashMap::new();
        self.volumes.remove_all_pods();
        for pod in pods {
            self.count(None, Some(pod));
        }
    }

    /// Makes a key share the allocation of its namespace's name with all other keys.
    pub fn share(&self, key: &mut Key) {
        if let Some((namespace, _)) = self.namespaces.get_key_value(&key.namespace) {
            key.namespace = namespace.clone();
        }
    }

    /// Returns whether a namespace is being deleted; `None` if it does not exist.
    pub fn namespace(&self, name: &str) -> Option<bool> {
        self.namespaces.get(name).copied()
    }

    /// Returns the keys of the objects that have this uid in their owner references.
    pub fn dependents(&self, uid: &str) -> impl Iterator<Item = &Key> {
        self.dependents.get(uid).into_iter().flatten()
    }

    /// Returns the fields of a node that bindings are checked against.
    pub fn node(&self, name: &str) -> Option<Arc<NodeView>> {
        self.nodes.get(name).cloned()
    }

    /// Returns the sum of the requests of the pods on a node.
    pub fn usage(&self, node: &str) -> ResourceList {
        self.usage.get(node).cloned().unwrap_or_default()
    }
}

/// Returns the node and the requests of a pod that counts towards a node's usage: it is bound and has not finished. `level` is
/// the feature level in force.
pub fn counts(pod: &Object, level: u64) -> Option<(String, ResourceList)> {
    // Most new pods have no node: they are not parsed. A field name may be written with escapes.
    let names_a_node = |spec: &str| spec.contains("nodeName") || spec.contains('\\');
    pod.fields.get("spec").filter(|spec| names_a_node(spec.get()))?;
    let view = PodView::of(pod).ok()?.at_level(level);
    (!view.node.is_empty() && !is_finished(pod)).then_some((view.node, view.requests))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_write_finds_only_the_quotas_that_count_it() {
        let quota = |name: &str| Object::default().with_field("spec", &json!({"hard": {name: "1"}}));
        let (mut index, key) = (Index::default(), Key::new(QUOTAS, "a", "q"));
        let found = |index: &Index| {
            let written = [("pods", "a"), ("secrets", "a"), ("pods", "b"), (QUOTAS, "a")];
            written.map(|(resource, namespace)| index.quotas_of(&Key::new(resource, namespace, "x")).count())
        };
        index.change(&key, None, Some(&quota("cpu")));
        assert_eq!(found(&index), [1, 0, 0, 0]);
        index.change(&key, Some(&quota("cpu")), Some(&quota("count/secrets")));
        assert_eq!(found(&index), [0, 1, 0, 0]);
        index.change(&key, Some(&quota("count/secrets")), None);
        assert_eq!(found(&index), [0; 4]);
    }

    #[test]
    fn a_definition_is_compared_only_with_those_that_share_a_name() {
        let mut index = Index::default();
        let key = |plural: &str| Key::new(definition::RESOURCE, "", &format!("{plural}.example.com"));
        for (plural, short) in [("as", "x"), ("bs", "y")] {
            let names = json!({"plural": plural, "kind": plural.to_uppercase(), "shortNames": [short]});
            let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": []});
            let object = Object::default()
                .with_field("spec", &spec)
                .with_field("status", &json!({"acceptedNames": names}));
            index.change(&key(plural), None, Some(&object));
        }
        let wanted = definition::Names {
            plural: "x".to_owned(),
            ..definition::Names::default()
        };
        let found = |index: &Index| {
            ["example.com", "example.org"].map(|group| index.custom_kinds.sharing(group, &wanted).len())
        };
        assert_eq!(found(&index), [1, 0]);
        index.change(&key("as"), None, None);
        assert_eq!(found(&index), [0, 0]);
    }
}
