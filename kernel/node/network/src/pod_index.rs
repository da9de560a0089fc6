//! The pods of this node that have an interface. A round of the controller visits only those that have changed.
use crate::{datapath::PodLink, local_pod::LocalPod};
use sampan_node_plugins::network::PodKey;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct PodIndex {
    by_uid: BTreeMap<String, LocalPod>,
    /// A key has two pods while the earlier one ends, and the datapath gets the later one.
    uids: BTreeMap<PodKey, Vec<String>>,
    with_host_ports: BTreeSet<String>,
    changed: BTreeSet<PodKey>,
}

impl PodIndex {
    pub fn insert(&mut self, pod: LocalPod) {
        self.remove(&pod.uid);
        self.uids.entry(key_of(&pod)).or_default().push(pod.uid.clone());
        if !pod.host_ports.is_empty() {
            self.with_host_ports.insert(pod.uid.clone());
        }
        self.changed.insert(key_of(&pod));
        self.by_uid.insert(pod.uid.clone(), pod);
    }

    pub fn remove(&mut self, uid: &str) {
        let Some(pod) = self.by_uid.remove(uid) else { return };
        let key = key_of(&pod);
        let uids = self.uids.entry(key.clone()).or_default();
        uids.retain(|other| other != uid);
        if uids.is_empty() {
            self.uids.remove(&key);
        }
        self.with_host_ports.remove(uid);
        self.changed.insert(key);
    }

    pub fn is_empty(&self) -> bool {
        self.by_uid.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &LocalPod> {
        self.by_uid.values()
    }

    /// Returns the pods that have host ports, in the order of their uids.
    pub fn with_host_ports(&self) -> impl Iterator<Item = &LocalPod> {
        self.with_host_ports.iter().filter_map(|uid| self.by_uid.get(uid))
    }

    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the links that have changed since the last call; None: removed.
    pub fn take_changes(&mut self) -> Vec<(PodKey, Option<PodLink>)> {
        let changed = std::mem::take(&mut self.changed);
        changed.iter().map(|key| (key.clone(), self.link(key))).collect()
    }

    pub fn links(&self) -> BTreeMap<PodKey, PodLink> {
        let links = self.uids.keys().filter_map(|key| Some((key.clone(), self.link(key)?)));
        links.collect()
    }

    fn link(&self, key: &PodKey) -> Option<PodLink> {
        let pod = self.by_uid.get(self.uids.get(key)?.last()?)?;
        Some(PodLink {
            interface: pod.interface.clone(),
            addresses: pod.addresses.iter().collect(),
        })
    }
}

fn key_of(pod: &LocalPod) -> PodKey {
    PodKey {
        namespace: pod.namespace.clone(),
        name: pod.name.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_that_ends_leaves_the_link_of_its_successor() {
        let mut pods = PodIndex::default();
        for (name, uid) in [("web", "old"), ("web", "new"), ("other", "other")] {
            pods.insert(LocalPod {
                uid: uid.into(),
                namespace: "default".into(),
                name: name.into(),
                interface: uid.into(),
                addresses: std::net::Ipv4Addr::LOCALHOST.into(),
                host_ports: Vec::new(),
            });
        }
        assert_eq!(pods.take_changes().len(), 2);
        for (uid, left) in [("old", Some("new")), ("new", None)] {
            pods.remove(uid);
            let changes = pods.take_changes().into_iter();
            let interfaces = Vec::from_iter(changes.map(|(_, link)| link.map(|link| link.interface)));
            assert_eq!(interfaces, [left.map(str::to_owned)]);
        }
        assert_eq!((pods.links().len(), pods.uids.len()), (1, 1));
    }
}
