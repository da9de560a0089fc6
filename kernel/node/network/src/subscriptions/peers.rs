//! Finds the pods of other nodes that a node must know: the peers of the policies that select its own pods.
//!
//! The plugin `network-policy` matches the pods again. So a selection that is too wide costs traffic, but allows nothing.
use crate::subscriptions::resources::{NAMESPACES, PODS};
use sampan_api::{
    LabelSelector, Object,
    pod_model::{self, well_known::NAMESPACE_NAME as NAME_LABEL},
    rpc,
    views::{self, IntOrString, NetworkPolicyEgressRule, NetworkPolicyPeer, NetworkPolicySpec, PodSpec, PodStatus},
};
use sampan_client::WatchEvent;
use std::collections::{BTreeMap, BTreeSet};

/// Limit of a node's watches of peers. Beyond it they lose their labels, and then their namespaces.
const MAX_SELECTIONS: usize = 128;

/// A peer in more namespaces than this is watched in all.
const MAX_NAMESPACES: usize = 32;

type Labels = BTreeMap<String, String>;

/// The pods of one watch. An empty text selects all. It does not name the node, so the servers share its work among nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerSelection {
    pub namespace: String,
    pub labels: String,
}

impl PeerSelection {
    pub fn new(namespace: &str, labels: &str) -> Self {
        PeerSelection {
            namespace: namespace.to_owned(),
            labels: labels.to_owned(),
        }
    }

    /// A pod without an address is in no table.
    pub fn to_rpc(&self) -> rpc::Selection {
        let pods = rpc::Selection::within(PODS, &self.namespace);
        pods.with_labels(self.labels.clone())
            .with_fields("status.podIP!=".to_owned())
    }
}

#[derive(PartialEq)]
struct Policy {
    subjects: LabelSelector,
    peers: Vec<PeerSelector>,
}

#[derive(PartialEq)]
struct PeerSelector {
    /// None stands for the policy's own namespace.
    namespaces: Option<LabelSelector>,
    labels: String,
}

/// Values of objects by namespace and uid. No inner map is empty.
type ByNamespace<T> = BTreeMap<String, BTreeMap<String, T>>;

/// The parts of the node's own pods, the policies and the namespaces that choose the peers.
#[derive(Default)]
pub struct PeerIndex {
    pods: ByNamespace<Labels>,
    policies: ByNamespace<Policy>,
    namespaces: ByNamespace<(String, Labels)>,
}

impl PeerIndex {
    /// Applies an event of one of the three resources. Returns whether the selections may have changed.
    pub fn take(&mut self, resource: &str, event: &WatchEvent) -> bool {
        match resource {
            PODS => apply(&mut self.pods, event, subject),
            NAMESPACES => apply(&mut self.namespaces, event, |one| Some(namespace(one))),
            _ => {
                let was_in_use = self.is_in_use(event);
                apply(&mut self.policies, event, policy) && (was_in_use || self.is_in_use(event))
            }
        }
    }

    /// Returns whether the known state of an event's policy selects a pod of this node. In a large cluster few do.
    fn is_in_use(&self, event: &WatchEvent) -> bool {
        let (WatchEvent::Applied(object) | WatchEvent::Deleted(object)) = event else {
            return true;
        };
        let meta = &object.metadata;
        let policy = self.policies.get(&meta.namespace).and_then(|all| all.get(&meta.uid));
        let both = policy.zip(self.pods.get(&meta.namespace));
        both.is_some_and(|(policy, pods)| pods.values().any(|labels| policy.subjects.matches(labels)))
    }

    pub fn selections(&self) -> BTreeSet<PeerSelection> {
        let mut all = BTreeSet::new();
        for (namespace, pods) in &self.pods {
            let policies = self.policies.get(namespace).into_iter().flat_map(BTreeMap::values);
            let in_use = policies.filter(|policy| pods.values().any(|labels| policy.subjects.matches(labels)));
            for peer in in_use.flat_map(|policy| &policy.peers) {
                let within = match &peer.namespaces {
                    Some(selector) => self.selected(selector),
                    None => vec![namespace.as_str()],
                };
                all.extend(within.iter().map(|name| PeerSelection::new(name, &peer.labels)));
            }
        }
        bounded(&all)
    }

    /// Returns the names of the selected namespaces, or the empty name.
    fn selected(&self, selector: &LabelSelector) -> Vec<&str> {
        let all = self.namespaces.values().flat_map(BTreeMap::values);
        let selected = all.filter(|(_, labels)| selector.matches(labels));
        let names = Vec::from_iter(selected.take(MAX_NAMESPACES + 1).map(|(name, _)| name.as_str()));
        if names.len() > MAX_NAMESPACES || *selector == LabelSelector::default() {
            return vec![""];
        }
        names
    }
}

/// Leaves out the selections that others include, and widens the rest until they are few enough.
fn bounded(all: &BTreeSet<PeerSelection>) -> BTreeSet<PeerSelection> {
    let is_needed = |one: &&PeerSelection| {
        let wider = [(&*one.namespace, ""), ("", &*one.labels), ("", "")];
        let wider = wider.map(|(namespace, labels)| PeerSelection::new(namespace, labels));
        !wider.iter().any(|other| other != *one && all.contains(other))
    };
    let needed = BTreeSet::from_iter(all.iter().filter(is_needed).cloned());
    if needed.len() <= MAX_SELECTIONS {
        return needed;
    }
    let has_labels = needed.iter().any(|one| !one.labels.is_empty());
    let widen = |one: &PeerSelection| PeerSelection::new(if has_labels { &one.namespace } else { "" }, "");
    bounded(&needed.iter().map(widen).collect())
}

/// Applies an event, and returns whether a value may have changed.
fn apply<T: PartialEq>(known: &mut ByNamespace<T>, event: &WatchEvent, read: fn(&Object) -> Option<T>) -> bool {
    let (meta, value) = match event {
        WatchEvent::Applied(object) => (&object.metadata, read(object)),
        WatchEvent::Deleted(object) => (&object.metadata, None),
        WatchEvent::Synced(uids) => {
            known.retain(|_, values| {
                values.retain(|uid, _| uids.contains(uid));
                !values.is_empty()
            });
            return true;
        }
    };
    let values = known.entry(meta.namespace.clone()).or_default();
    let has_changed = values.remove(&meta.uid) != value;
    values.extend(value.map(|value| (meta.uid.clone(), value)));
    if values.is_empty() {
        known.remove(&meta.namespace);
    }
    has_changed
}

/// Returns the labels of a pod to which policies apply.
fn subject(pod: &Object) -> Option<Labels> {
    let has_ended = pod_model::is_finished(PodStatus::new(&pod.field_value("status")).phase());
    let is_subject = !has_ended && !PodSpec::new(&pod.field_value("spec")).host_network();
    is_subject.then(|| Labels::clone(&pod.metadata.labels))
}

fn namespace(object: &Object) -> (String, Labels) {
    let name = object.metadata.name.clone();
    let mut labels = Labels::clone(&object.metadata.labels);
    labels.entry(NAME_LABEL.to_owned()).or_insert_with(|| name.clone());
    (name, labels)
}

/// Returns None for a policy that names no pods as peers.
fn policy(object: &Object) -> Option<Policy> {
    let spec = object.field_value("spec");
    let spec = NetworkPolicySpec::new(&spec);

    let sources = spec.ingress().iter().flat_map(|rule| rule.from());
    let destinations = spec.egress().iter().flat_map(|rule| rule.to());
    let mut peers = Vec::from_iter(sources.chain(destinations).filter_map(peer));
    if spec.egress().iter().any(depends_on_all_pods) {
        peers.push(PeerSelector {
            namespaces: Some(LabelSelector::default()),
            labels: String::new(),
        });
    }
    peers.shrink_to_fit();

    let subjects = selector(spec.pod_selector());
    (!peers.is_empty()).then_some(Policy { subjects, peers })
}

/// The destination gives a named port its number, so such a rule depends on all pods unless only selectors name its peers.
fn depends_on_all_pods(rule: NetworkPolicyEgressRule<'_>) -> bool {
    let is_unselected = rule.to().is_empty() || rule.to().iter().any(|peer| peer.ip_block().is_set());
    let mut ports = rule.ports().iter();
    is_unselected && ports.any(|port| matches!(port.port(), Some(IntOrString::String(_))))
}

fn peer(peer: NetworkPolicyPeer<'_>) -> Option<PeerSelector> {
    let namespaces = peer.namespace_selector();
    let pods = peer.pod_selector();
    (namespaces.is_set() || pods.is_set()).then(|| PeerSelector {
        namespaces: namespaces.is_set().then(|| selector(namespaces)),
        labels: selector(pods).to_string(),
    })
}

/// Reads a selector. One that is absent, or that a server would refuse or read differently, selects everything.
fn selector(given: views::LabelSelector<'_>) -> LabelSelector {
    let read = LabelSelector::from_json(&serde_json::from_value(given.json().clone()).unwrap_or_default());
    let has_text = |read: &LabelSelector| LabelSelector::parse(&read.to_string()).is_ok_and(|again| again == *read);
    read.ok().filter(has_text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriptions::resources::POLICIES;
    use serde_json::{Value, json};

    #[test]
    fn only_a_policy_that_selects_or_selected_an_own_pod_counts_as_a_change() {
        let (mut index, mut pod) = (PeerIndex::default(), Object::default());
        pod.metadata.labels.insert("app".to_owned(), "own".to_owned());
        index.take(PODS, &WatchEvent::Applied(Box::new(pod)));
        let select = |app: &str| {
            let spec =
                json!({"podSelector": {"matchLabels": {"app": app}}, "ingress": [{"from": [{"podSelector": {}}]}]});
            let policy = Object::default().with_field("spec", &spec);
            index.take(POLICIES, &WatchEvent::Applied(Box::new(policy)))
        };
        assert_eq!(["a", "own", "b", "c"].map(select), [false, true, true, false]);
    }

    #[test]
    fn a_named_port_in_a_block_needs_all_pods() {
        let selections = |port: Value| {
            let mut index = PeerIndex::default();
            index.take(PODS, &WatchEvent::Applied(Box::default()));
            let rule = json!({"to": [{"ipBlock": {"cidr": "10.42.0.0/16"}}], "ports": [{"port": port}]});
            let policy = Object::default().with_field("spec", &json!({"egress": [rule]}));
            index.take(POLICIES, &WatchEvent::Applied(Box::new(policy)));
            Vec::from_iter(index.selections())
        };
        assert_eq!(selections(json!("http")), [PeerSelection::new("", "")]);
        assert_eq!(selections(json!(80)), []);
    }
}
