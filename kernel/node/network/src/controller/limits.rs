//! Finds the entries that have reached a limit of plans. Plugins leave out the rest, and their contract has no way to say so.
use crate::{
    datapath::{MOST_RULES, kernel_rules},
    health::{HealthReporter, Part},
};
use sampan_node_plugins::{
    ingress,
    network::{Entry, EntryKey, MAX_BACKENDS, MAX_MEMBERS, MAX_PORTS, MAX_RULES, Op, PodRules},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct ReachedLimits {
    /// The Service's port of each frontend.
    frontends: BTreeMap<EntryKey, String>,
    /// The names of the ingress' pools.
    pools: BTreeSet<String>,
    /// The pod or the set of peers, for a message.
    policies: BTreeMap<EntryKey, String>,
}

impl ReachedLimits {
    pub fn apply(&mut self, datapath: &[Op], routing: &[ingress::Op]) {
        for op in datapath {
            match op {
                Op::Set(entry) => self.set(entry),
                Op::Remove(key) => self.remove(key),
            }
        }
        for op in routing {
            match op {
                ingress::Op::Set(entry) => self.set_routing(entry),
                ingress::Op::Remove(ingress::EntryKey::Pool(name)) => drop(self.pools.remove(name)),
                ingress::Op::Remove(_) => {}
            }
        }
    }

    fn remove(&mut self, key: &EntryKey) {
        self.frontends.remove(key);
        self.policies.remove(key);
    }

    pub fn set(&mut self, entry: &Entry) {
        let key = entry.key();
        self.remove(&key);
        match entry {
            Entry::Frontend(frontend) => {
                let mut pools = frontend.outside.iter().chain([&frontend.inside]);
                if pools.any(|pool| pool.backends.len() >= MAX_BACKENDS) {
                    self.frontends.insert(key, frontend.service.clone());
                }
            }
            Entry::Peers(set) if set.members.len() >= MAX_MEMBERS => {
                self.policies.insert(key, format!("the peers {}", set.name));
            }
            Entry::Rules(rules) if is_full(rules) => {
                self.policies.insert(
                    key,
                    format!("the rules of the pod {}/{}", rules.pod.namespace, rules.pod.name),
                );
            }
            _ => {}
        }
    }

    pub fn set_routing(&mut self, entry: &ingress::Entry) {
        let ingress::Entry::Pool(pool) = entry else { return };
        if pool.backends.len() >= MAX_BACKENDS {
            self.pools.insert(pool.name.clone());
        } else {
            self.pools.remove(&pool.name);
        }
    }

    pub fn report(&self, health: &HealthReporter) {
        let endpoints = self.frontends.values().chain(&self.pools).next().map(|port| {
            format!(
                "the Service {} has reached the limit of {MAX_BACKENDS} endpoints for a port, and further ones get no \
                 connections: use more Services",
                port.trim_end_matches(':')
            )
        });
        health.set(Part::Endpoints, endpoints);
        let rules = self.policies.values().next().map(|what| {
            format!(
                "{what} have reached the limit for NetworkPolicies, and further ones allow nothing: use wider ranges of \
                 ports and addresses"
            )
        });
        health.set(Part::PolicyRules, rules);
    }
}

/// Returns whether a pod may have no room for another rule, which takes one in the kernel for each port and IP family.
fn is_full(rules: &PodRules) -> bool {
    let directions = || rules.ingress.iter().chain(&rules.egress);
    directions().map(Vec::len).sum::<usize>() >= MAX_RULES
        || directions().any(|rules| kernel_rules(rules) + 2 * MAX_PORTS > MOST_RULES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::frontend;
    use sampan_node_plugins::network::{Address, PodKey, Ports, Protocol, Rule};

    /// Returns the reason and the message of the node's condition after these operations.
    fn after(limits: &mut ReachedLimits, datapath: &[Op], routing: &[ingress::Op]) -> String {
        let health = HealthReporter::default();
        limits.apply(datapath, routing);
        limits.report(&health);
        let degraded = health.subscribe().borrow().degraded();
        degraded
            .map(|(reason, message)| format!("{reason}: {message}"))
            .unwrap_or_default()
    }

    #[test]
    fn a_port_is_reported_while_it_has_the_most_endpoints() {
        let limits = &mut ReachedLimits::default();
        let expected = "TooManyEndpoints: the Service default/web:http has";
        assert!(after(limits, &[Op::Set(frontend(MAX_BACKENDS))], &[]).starts_with(expected));
        assert_eq!(after(limits, &[Op::Set(frontend(MAX_BACKENDS - 1))], &[]), "");
        let backend = ingress::Backend {
            address: Address::V4(1),
            port: 80,
            weight: 1,
        };
        let pool = ingress::Entry::Pool(ingress::Pool::new("default/web:http", vec![backend; MAX_BACKENDS]));
        let key = pool.key();
        assert!(after(limits, &[], &[ingress::Op::Set(pool)]).starts_with(expected));
        assert_eq!(after(limits, &[], &[ingress::Op::Remove(key)]), "");
    }

    #[test]
    fn a_pod_is_reported_while_it_has_the_most_rules() {
        let limits = &mut ReachedLimits::default();
        let pod = PodKey {
            namespace: "a".to_owned(),
            name: "db".to_owned(),
        };
        for (count, ports, is_reported) in [(MAX_RULES, 1, true), (24, 1000, false), (25, 1000, true)] {
            let apart = |at: u16| Ports {
                protocol: Protocol::Tcp,
                first: 2 * at,
                last: 2 * at,
            };
            let rule = Rule {
                peers: Some("set".to_owned()),
                ports: Some((0..ports).map(apart).collect()),
            };
            let rules = Entry::Rules(PodRules {
                pod: pod.clone(),
                ingress: Some(vec![rule; count]),
                egress: None,
            });
            let key = rules.key();
            let found = after(limits, &[Op::Set(rules)], &[]);
            assert_eq!(
                found.starts_with("TooManyRules: the rules of the pod a/db"),
                is_reported,
                "{count}"
            );
            assert_eq!(after(limits, &[Op::Remove(key)], &[]), "");
        }
    }
}
