//! A row of the tables, and the ways in which its function finds objects.
use crate::{any_object::metadata_of, commands::upgrade::inventory::Inventory};
use label_selector::Selector;
use sampan_api::{
    Key,
    runtime_class::level_of_runtime,
    views::{LabelSelector, Map, NetworkPolicy, Node, Pod},
};
use sampan_manifests::doc::Doc;
use serde::Deserialize;
use std::collections::HashMap;

pub const INGRESSES: &str = sampan_api::ingress_references::INGRESSES;
pub const POLICIES: &str = "networkpolicies.networking.k8s.io";

/// A change of this version.
pub struct Check {
    /// A word for programs.
    pub name: &'static str,
    /// Without the step, the objects stop working, or access to them widens.
    pub is_harmful: bool,
    pub change: &'static str,
    pub step: &'static str,
    pub find: fn(&Inventory) -> Vec<Finding>,
}

/// An object that a change concerns.
pub struct Finding {
    pub key: Key,
    /// The part of the object that is concerned. It may be empty.
    pub detail: String,
}

/// Returns the objects for which `detail` has one.
pub fn described<'a>(
    objects: impl Iterator<Item = &'a Doc>,
    detail: impl Fn(&'a Doc) -> Option<String>,
) -> Vec<Finding> {
    let finding = |object: &'a Doc| {
        let detail = detail(object)?;
        let key = object.key();
        Some(Finding { key, detail })
    };
    objects.filter_map(finding).collect()
}

/// Returns the objects that meet a condition.
pub fn those<'a>(objects: impl Iterator<Item = &'a Doc>, holds: impl Fn(&'a Doc) -> bool) -> Vec<Finding> {
    described(objects, |object| holds(object).then(String::new))
}

/// Returns the Cluster object, for a change that concerns no other.
pub fn cluster() -> Finding {
    Finding {
        key: Key::new("clusters.sampan.dev", "", "cluster"),
        detail: String::new(),
    }
}

/// Sorts and joins texts, each once. `None` if there are none.
pub fn joined<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> Option<String> {
    let texts = std::collections::BTreeSet::from_iter(texts.into_iter().map(|text| text.as_ref().to_owned()));
    (!texts.is_empty()).then(|| Vec::from_iter(texts).join(", "))
}

/// Returns whether a label selector matches an object. One that is absent or cannot be read matches all.
pub fn selects(selector: LabelSelector<'_>, object: &Doc) -> bool {
    let labels = metadata_of(&object.value).labels();
    let selector = Selector::deserialize(selector.json()).ok();
    selector.is_none_or(|selector| selector.matches(|key| labels.get(key)))
}

pub fn unfinished_pods(inventory: &Inventory) -> impl Iterator<Item = &Doc> {
    let pods = inventory.all("pods");
    pods.filter(|pod| !sampan_api::pod_model::is_finished(Pod::new(&pod.value).status().phase()))
}

/// Returns the feature level of a node's agent; `None` if no agent has registered the node.
pub fn agent_level(node: &Doc) -> Option<u32> {
    level_of_runtime(Node::new(&node.value).status().node_info().container_runtime_version())
}

type Label<'a> = (&'a str, &'a str);

/// The unfinished pods by namespace and label. `None` has all of a namespace.
pub struct LabelledPods<'a>(HashMap<(&'a str, Option<Label<'a>>), Vec<&'a Doc>>);

impl<'a> LabelledPods<'a> {
    pub fn new(inventory: &'a Inventory) -> Self {
        let mut index = HashMap::<_, Vec<_>>::new();
        for pod in unfinished_pods(inventory) {
            for label in pod.metadata().labels().iter().map(Some).chain([None]) {
                index.entry((pod.namespace(), label)).or_default().push(pod);
            }
        }
        LabelledPods(index)
    }

    /// Returns the pods of a namespace that have all of some labels.
    pub fn with(&self, namespace: &'a str, labels: Map<'a, &'a str>) -> Vec<&'a Doc> {
        let labelled = |label| self.0.get(&(namespace, label)).map_or(&[][..], Vec::as_slice);
        let lists = labels.iter().map(Some).chain([None]).map(labelled);
        let shortest = lists.min_by_key(|list| list.len()).unwrap_or_default();

        let has_all = |pod: &&Doc| {
            let own = pod.metadata().labels();
            labels.iter().all(|(key, value)| own.get(key) == Some(value))
        };
        Vec::from_iter(shortest.iter().copied().filter(has_all))
    }

    /// Returns by its key each pod that some of these NetworkPolicies apply to, with those.
    pub fn policies(&self, policies: impl Iterator<Item = &'a Doc>) -> HashMap<Key, Vec<&'a Doc>> {
        let mut of_pods = HashMap::<_, Vec<_>>::new();
        for policy in policies {
            let selector = NetworkPolicy::new(&policy.value).spec().pod_selector();
            let candidates = self.with(policy.namespace(), selector.match_labels());
            for pod in candidates.into_iter().filter(|pod| selects(selector, pod)) {
                of_pods.entry(pod.key()).or_default().push(policy);
            }
        }
        of_pods
    }
}
