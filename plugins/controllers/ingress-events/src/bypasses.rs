//! Keeps the paths of all Ingresses by host, and reports those that a pattern serves without their restrictions.
use crate::problem::Problem;
use network_annotations::{
    bypasses::{self, Id, Path, REMEDY},
    ingress::FILTER,
};
use sampan_sdk::controller::{Key, Object};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
struct Host {
    ingresses: BTreeSet<Key>,
    problems: BTreeMap<Key, Problem>,
}

#[derive(Default)]
pub struct Bypasses {
    /// The patterns and the restricted paths of each Ingress, by host.
    paths: BTreeMap<Key, BTreeMap<String, Vec<Path>>>,
    hosts: BTreeMap<String, Host>,
}

impl Bypasses {
    /// Sets or removes a served Ingress. Returns the hosts for which [`Bypasses::check`] is due.
    pub fn set(&mut self, key: &Key, ingress: Option<&Object>) -> BTreeSet<String> {
        let next = ingress.map(|one| paths(key, one));
        if next.as_ref() == self.paths.get(key) {
            return BTreeSet::new();
        }
        let mut changed = BTreeSet::from_iter(self.paths.remove(key).unwrap_or_default().into_keys());
        for host in next.iter().flat_map(BTreeMap::keys) {
            self.hosts
                .entry(host.clone())
                .or_default()
                .ingresses
                .insert(key.clone());
            changed.insert(host.clone());
        }
        self.paths.extend(next.map(|paths| (key.clone(), paths)));
        changed
    }

    /// Compares the paths of a host. Returns the Ingresses whose problem has changed.
    pub fn check(&mut self, name: &str) -> Vec<Key> {
        let mut host = self.hosts.remove(name).unwrap_or_default();
        let paths_of = |key: &Key| self.paths.get(key)?.get(name);
        host.ingresses.retain(|key| paths_of(key).is_some());
        let problems = find(name, host.ingresses.iter().filter_map(paths_of).flatten().collect());
        let has_changed = |key: &&Key| problems.get(key) != host.problems.get(key);
        let changed = host.ingresses.iter().filter(has_changed).cloned().collect();
        if !host.ingresses.is_empty() {
            self.hosts.insert(name.to_owned(), Host { problems, ..host });
        }
        changed
    }

    pub fn of(&self, key: &Key) -> Option<Problem> {
        let mut hosts = self.paths.get(key)?.keys();
        hosts.find_map(|host| self.hosts.get(host)?.problems.get(key).cloned())
    }
}

fn paths(key: &Key, object: &Object) -> BTreeMap<String, Vec<Path>> {
    let id = Id {
        created_ms: object.created_ms(),
        namespace: key.namespace.clone(),
        name: key.name.clone(),
    };
    bypasses::paths(
        id,
        object.spec(),
        crate::settings::of(object),
        object.annotation(FILTER),
    )
}

fn find(host: &str, paths: Vec<&Path>) -> BTreeMap<Key, Problem> {
    let problem = |(path, pattern): (&Path, &Path)| {
        let (Id { namespace, name, .. }, own) = (pattern.ingress(), path.ingress());
        let problem = Problem {
            reason: "RestrictionBypassed",
            message: format!(
                "the pattern {:.200} of the Ingress {namespace}/{name} goes before {host}{:.200}, and may serve its \
                 requests without the restrictions of this Ingress: {REMEDY}",
                pattern.text(),
                path.text()
            ),
        };
        (Key::new(crate::CHECKS, &own.namespace, &own.name), problem)
    };
    bypasses::find(paths).into_iter().map(problem).collect()
}
