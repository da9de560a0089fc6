//! Joins the watches of the node's own pods and of their peers into one sequence of events, without I/O.
//!
//! A change of an own pod, a policy or a namespace may need further peers. It is held back until these are listed, or its
//! rules would refuse connections that they allow. Changes of peers are never held.
//!
//! Keeps the invariant N24 of `docs/internals/networking.md`.
#[cfg(test)]
mod tests;

use crate::subscriptions::{
    peers::{PeerIndex, PeerSelection},
    resources::{NAMESPACES, PODS, POLICIES},
    update::{Subscriber, Update},
};
use sampan_api::{Key, Object, views::PodSpec};
use sampan_client::WatchEvent;
use std::collections::{BTreeMap, BTreeSet};

/// The resources that choose the peers.
pub const SOURCES: [&str; 3] = [PODS, POLICIES, NAMESPACES];

pub struct JoinedPods {
    node: String,
    subscriber: Subscriber,
    /// None if the watch of the own pods has all pods.
    index: Option<PeerIndex>,
    /// The sources whose first list is missing.
    unlisted: BTreeSet<&'static str>,
    held: Vec<(&'static str, Vec<WatchEvent>)>,
    /// The uids of the own pods that the subscriber has.
    own: BTreeMap<Key, String>,
    wanted: BTreeSet<PeerSelection>,
    /// The pods of each listed selection. One that is no longer wanted stays until its successors are listed.
    peers: BTreeMap<PeerSelection, BTreeMap<Key, Box<Object>>>,
    awaits_peers: bool,
    /// The subscriber has been told that the list of pods is complete.
    is_synced: bool,
}

impl JoinedPods {
    pub fn new(node: &str, has_all_pods: bool, subscriber: Subscriber) -> Self {
        subscriber(Update::AwaitsPeers(true));
        JoinedPods {
            node: node.to_owned(),
            subscriber,
            index: (!has_all_pods).then(PeerIndex::default),
            unlisted: SOURCES.into(),
            held: Vec::new(),
            own: BTreeMap::new(),
            wanted: BTreeSet::new(),
            peers: BTreeMap::new(),
            awaits_peers: true,
            is_synced: false,
        }
    }

    /// Returns the selections that must be watched.
    pub fn selections(&self) -> BTreeSet<&PeerSelection> {
        self.wanted.iter().chain(self.peers.keys()).collect()
    }

    pub fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Applies a list or a revision of one of the [`SOURCES`].
    pub fn take_source(&mut self, resource: &'static str, events: Vec<WatchEvent>) {
        self.unlisted.remove(resource);
        if let Some(index) = &mut self.index
            && events.iter().filter(|event| index.take(resource, event)).count() > 0
        {
            self.wanted = index.selections();
        }
        self.held.push((resource, events));
        self.settle();
    }

    /// Applies a list or a revision of a selection.
    pub fn take_peers(&mut self, selection: PeerSelection, events: Vec<WatchEvent>) {
        let pods = self.peers.entry(selection).or_default();
        let mut changed = Vec::new();
        for event in events {
            match event {
                WatchEvent::Applied(pod) if PodSpec::new(&pod.field_value("spec")).node_name() != &*self.node => {
                    changed.push(key_of(&pod));
                    pods.insert(key_of(&pod), pod);
                }
                WatchEvent::Applied(pod) | WatchEvent::Deleted(pod) => {
                    changed.extend(pods.remove_entry(&key_of(&pod)).map(|(key, _)| key));
                }
                WatchEvent::Synced(uids) => {
                    let gone = pods.extract_if(.., |_, pod| !uids.contains(&pod.metadata.uid));
                    changed.extend(gone.map(|(key, _)| key));
                }
            }
        }
        self.send(PODS, self.foreign(&changed));
        self.settle();
    }

    /// Passes the held changes on.
    pub fn release(&mut self) {
        for (resource, mut events) in std::mem::take(&mut self.held) {
            if resource == PODS {
                events = events.into_iter().flat_map(|event| self.take_own(event)).collect();
            }
            self.send(resource, events);
        }
    }

    fn settle(&mut self) {
        let has_peers = self.wanted.iter().all(|one| self.peers.contains_key(one));
        if has_peers {
            self.release();
            let unwanted = self.peers.extract_if(.., |one, _| !self.wanted.contains(one));
            let changed = Vec::from_iter(unwanted.flat_map(|(_, pods)| pods.into_keys()));
            self.send(PODS, self.foreign(&changed));
        }
        let awaits = !has_peers || !self.unlisted.is_empty();
        if !awaits && !std::mem::replace(&mut self.is_synced, true) {
            let peers = self.peers.values().flat_map(BTreeMap::values);
            let uids = peers.map(|pod| &pod.metadata.uid).chain(self.own.values());
            self.send(PODS, vec![WatchEvent::Synced(uids.cloned().collect())]);
        }
        if std::mem::replace(&mut self.awaits_peers, awaits) != awaits {
            (self.subscriber)(Update::AwaitsPeers(awaits));
        }
    }

    fn take_own(&mut self, event: WatchEvent) -> Vec<WatchEvent> {
        let gone = match &event {
            WatchEvent::Applied(pod) => {
                self.own.insert(key_of(pod), pod.metadata.uid.clone());
                return vec![event];
            }
            WatchEvent::Deleted(pod) => Vec::from_iter(self.own.remove_entry(&key_of(pod))),
            WatchEvent::Synced(uids) => self.own.extract_if(.., |_, uid| !uids.contains(uid)).collect(),
        };
        self.foreign(gone.iter().map(|(key, _)| key))
    }

    /// Returns the newest state that any watch has of each pod. An own pod must keep its rules, so it hides one of the
    /// same name elsewhere.
    fn foreign<'a>(&self, keys: impl IntoIterator<Item = &'a Key>) -> Vec<WatchEvent> {
        let newest = |key: &Key| {
            let copies = self.peers.values().filter_map(|pods| pods.get(key));
            let newest = copies.max_by_key(|pod| pod.metadata.resource_version);
            newest.cloned().map_or_else(|| deletion(key), WatchEvent::Applied)
        };
        keys.into_iter()
            .filter(|key| !self.own.contains_key(*key))
            .map(newest)
            .collect()
    }

    fn send(&self, resource: &str, events: Vec<WatchEvent>) {
        if !events.is_empty() {
            (self.subscriber)(Update::of(resource, events));
        }
    }
}

fn key_of(pod: &Object) -> Key {
    Key::new(PODS, &pod.metadata.namespace, &pod.metadata.name)
}

fn deletion(key: &Key) -> WatchEvent {
    let mut pod = Box::<Object>::default();
    (pod.api_version, pod.kind) = ("v1".to_owned(), "Pod".to_owned());
    (pod.metadata.namespace, pod.metadata.name) = (key.namespace.to_string(), key.name.to_string());
    WatchEvent::Deleted(pod)
}
