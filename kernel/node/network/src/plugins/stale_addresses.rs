//! The addresses that the NetworkPolicies of another node may still list for a pod that is gone.
//!
//! A node whose agent is stopped, or reaches no server, keeps its last rules. A new pod with the address of a deleted pod would
//! have that pod's access there. So when a node becomes unreachable, this node notes the addresses that its own pods have or just
//! had, and `ipam` avoids them until that node is back or deleted.
//!
//! Keeps the invariant N28 of `docs/internals/networking.md`.
use crate::json_file;
use sampan_api::pod_model::well_known::UNREACHABLE;
use sampan_node_plugins::ObjectChange;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

const FILE: &str = "stale-addresses.json";

/// Time in which a node that has missed the end of a pod becomes unreachable: three times the usual grace period.
const NOTICE_TIME: Duration = Duration::from_secs(120);

/// Further nodes are added to the last absence.
const MAX_ABSENCES: usize = 16;

/// What a new pod could inherit with a free address, the least harmful first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// The address was just released, and a node that has missed this may not count as unreachable yet.
    Recent {
        released: Instant,
        is_of_other_namespace: bool,
    },
    /// This unreachable node knows the address as that of a pod in the same namespace, whose labels the new pod could have, too.
    SameNamespace(String),
    OtherNamespace(String),
}

/// Nodes that have become unreachable, and the addresses that they may know, each with the namespace of its pod.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Absence {
    nodes: BTreeSet<String>,
    addresses: BTreeMap<Ipv4Addr, String>,
}

pub struct StaleAddresses {
    node: String,
    path: PathBuf,
    /// The namespace of the last pod with each address, and the time at which it released the address.
    holders: BTreeMap<Ipv4Addr, (String, Option<Instant>)>,
    unreachable: BTreeSet<String>,
    /// `absences` has exactly the nodes of `unreachable`.
    is_settled: bool,
    absences: Vec<Absence>,
    has_policies: bool,
}

impl StaleAddresses {
    /// Reads what the previous agent has stored in the node's directory. Blocks.
    pub fn restore(node: &str, data: &Path) -> Self {
        let path = data.join(FILE);
        let absences = json_file::read(&path).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, path = %path.display(), "cannot read the addresses that unreachable nodes know");
            }
            Vec::new()
        });
        StaleAddresses {
            node: node.to_owned(),
            path,
            holders: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            is_settled: false,
            absences,
            has_policies: false,
        }
    }

    pub fn assigned(&mut self, address: Ipv4Addr, namespace: &str) {
        self.holders.insert(address, (namespace.to_owned(), None));
    }

    pub fn released(&mut self, address: Ipv4Addr, now: Instant) {
        if let Some((_, released)) = self.holders.get_mut(&address) {
            *released = Some(now);
        }
    }

    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange) {
        if &*key.resource != "nodes" || *key.name == *self.node {
            return;
        }
        let has_changed = if object.as_ref().is_some_and(|node| is_unreachable(node)) {
            self.unreachable.insert(key.name.to_string())
        } else {
            self.unreachable.remove(&*key.name)
        };
        self.is_settled &= !has_changed;
    }

    /// Follows the changes of nodes, and stores the result. All Nodes and all pods of this node must be known. Blocks.
    pub fn settle(&mut self, has_policies: bool, now: Instant) {
        self.has_policies = has_policies;
        if std::mem::replace(&mut self.is_settled, true) {
            return;
        }
        let before = self.absences.clone();
        let mut fresh = self.unreachable.clone();
        for absence in &mut self.absences {
            absence.nodes.retain(|node| fresh.remove(node));
        }
        self.absences.retain(|absence| !absence.nodes.is_empty());
        self.begin_absence(fresh, now);
        if self.absences == before {
            return;
        }
        let stored = if self.absences.is_empty() {
            json_file::remove(&self.path)
        } else {
            json_file::write(&self.path, &self.absences)
        };
        if let Err(error) = stored {
            tracing::warn!(%error, path = %self.path.display(), "cannot store the addresses that unreachable nodes know");
        }
    }

    fn begin_absence(&mut self, nodes: BTreeSet<String>, now: Instant) {
        if nodes.is_empty() {
            return;
        }
        self.holders
            .retain(|_, (_, released)| released.is_none_or(|at| now < at + NOTICE_TIME));
        let addresses = self
            .holders
            .iter()
            .map(|(address, (namespace, _))| (*address, namespace.clone()));
        let addresses = BTreeMap::from_iter(addresses);
        let is_full = self.absences.len() >= MAX_ABSENCES;
        match self.absences.last_mut() {
            Some(last) if is_full || last.addresses == addresses => {
                last.nodes.extend(nodes);
                last.addresses.extend(addresses);
            }
            _ => self.absences.push(Absence { nodes, addresses }),
        }
    }

    /// Returns what a new pod of this namespace could inherit with a free address.
    pub fn risk(&self, address: Ipv4Addr, namespace: &str, now: Instant) -> Option<Risk> {
        let of_absence = |absence: &Absence| {
            let known = absence.addresses.get(&address)?;
            let node = absence.nodes.first()?.clone();
            Some(if known == namespace {
                Risk::SameNamespace(node)
            } else {
                Risk::OtherNamespace(node)
            })
        };
        let recent = self.holders.get(&address).and_then(|(last, released)| {
            let released = released.filter(|at| now < *at + NOTICE_TIME)?;
            let is_of_other_namespace = last != namespace;
            Some(Risk::Recent {
                released,
                is_of_other_namespace,
            })
        });
        let worst = self.absences.iter().filter_map(of_absence).chain(recent).max();
        worst.filter(|_| self.has_policies)
    }
}

fn is_unreachable(node: &sampan_api::Object) -> bool {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Spec {
        taints: Vec<Taint>,
    }
    #[derive(Deserialize)]
    struct Taint {
        key: String,
    }
    let has_taint = |spec: Spec| spec.taints.iter().any(|taint| taint.key == UNREACHABLE);
    node.may_mention("spec", UNREACHABLE) && node.field("spec").is_ok_and(has_taint)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use sampan_api::{Key, Object};
    use serde_json::json;

    /// Returns the change of a Node that has this taint.
    pub fn tainted(name: &str, key: &str) -> ObjectChange {
        let spec = json!({"taints": [{"key": key, "effect": "NoSchedule"}]});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec});
        ObjectChange {
            key: Key::new("nodes", "", name),
            object: Some(Box::new(Object::from_value(&node).unwrap())),
        }
    }

    #[test]
    fn an_unreachable_node_knows_the_addresses_of_its_last_minutes_until_it_is_back() {
        let (data, start) = (tempfile::tempdir().unwrap(), Instant::now());
        let mut stale = StaleAddresses::restore("own", data.path());
        let [old, recent, used, later] = [2, 3, 4, 5].map(|last| Ipv4Addr::new(10, 42, 0, last));
        [old, recent, used]
            .into_iter()
            .for_each(|one| stale.assigned(one, "shop"));
        let (lost, end) = (start + NOTICE_TIME, start + NOTICE_TIME * 3);
        stale.released(old, start);
        stale.released(recent, lost);
        stale.update(&tainted("own", UNREACHABLE));
        stale.settle(true, lost);
        assert_eq!(
            [old, recent].map(|one| stale.risk(one, "shop", lost)),
            [
                None,
                Some(Risk::Recent {
                    released: lost,
                    is_of_other_namespace: false
                })
            ]
        );

        stale.update(&tainted("away", UNREACHABLE));
        stale.settle(true, lost);
        stale.assigned(later, "shop");
        [used, later].into_iter().for_each(|one| stale.released(one, lost));
        let mut restarted = StaleAddresses::restore("own", data.path());
        restarted.update(&tainted("away", UNREACHABLE));
        for stale in [&mut stale, &mut restarted] {
            stale.settle(true, end);
            let is_known = [old, recent, used, later].map(|one| stale.risk(one, "shop", end).is_some());
            assert_eq!(is_known, [false, true, true, false]);
            assert_eq!(
                stale.risk(used, "other", end),
                Some(Risk::OtherNamespace("away".to_owned()))
            );
            stale.settle(false, end);
            assert_eq!(
                stale.risk(used, "other", end),
                None,
                "without a policy there is nothing to inherit"
            );
        }

        restarted.update(&tainted("away", "other"));
        restarted.settle(true, end);
        assert_eq!(restarted.risk(used, "other", end), None);
        assert!(!data.path().join(FILE).exists());
    }
}
