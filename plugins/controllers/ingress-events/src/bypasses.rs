//! Finds restricted paths that a longer pattern of another Ingress may serve without their restrictions.
//!
//! The order of paths is that of `routes.rs` in the plugin `ingress`. Only the literal parts of patterns are compared.
use crate::problem::Problem;
use network_annotations::{
    ingress::{FILTER, literal_prefix},
    nginx::{Access, path_regex},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    items,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// A path is compared with at most this many patterns, so that the work for a host is linear.
const MAX_CANDIDATES: usize = 100;

#[derive(PartialEq)]
struct Ingress {
    key: Key,
    created_ms: u64,
    access: Access,
    filter: Option<String>,
}

impl Ingress {
    fn is_open(&self) -> bool {
        self.access == Access::default() && self.filter.is_none()
    }

    fn has_login(&self) -> bool {
        let access = &self.access;
        access.basic.is_some() || access.external.is_some() || access.clients.is_some() || self.filter.is_some()
    }

    /// Returns whether it has all restrictions of another. Client certificates apply to the whole host anyway.
    fn enforces(&self, other: &Ingress) -> bool {
        let (own, wanted) = (&self.access, &other.access);
        (wanted.allowed.is_none() || own.allowed == wanted.allowed)
            && (wanted.denied.is_empty() || own.denied == wanted.denied)
            && (wanted.basic.is_none() || (own.basic == wanted.basic && self.key.namespace == other.key.namespace))
            && (wanted.external.is_none() || own.external == wanted.external)
            && (other.filter.is_none() || self.filter == other.filter)
            && (!own.satisfy_any || own == wanted)
    }
}

#[derive(PartialEq)]
struct Path {
    ingress: Rc<Ingress>,
    text: String,
    /// The beginning of the paths that it matches, in lower case.
    literal: String,
    is_regex: bool,
    /// It names nothing after its literal part, as `/api/(.*)`.
    is_catch_all: bool,
}

impl Path {
    /// Returns `None` for an exact path, which goes before all patterns, and for an open prefix.
    fn new(ingress: &Rc<Ingress>, path: &Value, uses_regex: bool) -> Option<Self> {
        let text = path["path"].as_str().unwrap_or("/");
        let (literal, rest) = text.split_at(literal_prefix(text).len());
        let is_exact = path["pathType"] == "Exact";
        let is_regex = uses_regex && !(is_exact && rest.is_empty()) && path_regex(text).is_ok();
        let mut literal = literal.to_ascii_lowercase();
        if (!is_regex || rest.starts_with("(/|$)")) && !literal.ends_with('/') {
            literal.push('/');
        }
        (is_regex || (!is_exact && rest.is_empty() && !ingress.is_open())).then(|| Path {
            ingress: ingress.clone(),
            text: text.to_owned(),
            literal,
            is_regex,
            is_catch_all: rest.chars().all(|letter| "()/|$.*+?:".contains(letter)),
        })
    }

    /// The lower rank goes first.
    fn rank(&self) -> (Reverse<usize>, u64, &Key) {
        let length = self.text.trim_end_matches('/').len();
        (Reverse(length), self.ingress.created_ms, &self.ingress.key)
    }

    /// Returns whether this pattern takes requests from a restricted path with a compatible literal part.
    fn bypasses(&self, path: &Path) -> bool {
        let [own, other] = [self, path].map(|one| one.literal.trim_end_matches('/').len());
        let is_harmless = if own > other {
            // An exception such as `/public/(.*)` beside `/(.*)` is intended.
            path.is_catch_all
        } else {
            // The nodes put the restricted path first.
            self.ingress.is_open() || (own < other && path.ingress.has_login() && !self.ingress.has_login())
        };
        // Equal paths are reported as a conflict.
        !is_harmless && self.rank() < path.rank() && self.text != path.text && !self.ingress.enforces(&path.ingress)
    }
}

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
    let settings = crate::settings::of(object);
    if settings.problems.iter().any(|problem| problem.closes) {
        return BTreeMap::new();
    }
    let ingress = Rc::new(Ingress {
        key: key.clone(),
        created_ms: object.created_ms(),
        access: settings.access,
        filter: object.annotation(FILTER).map(str::to_owned),
    });
    let mut by_host = BTreeMap::<_, Vec<_>>::new();
    for rule in items(&object.spec()["rules"]) {
        let host = rule["host"].as_str().unwrap_or_default();
        for path in items(&rule["http"]["paths"])
            .iter()
            .filter_map(|path| Path::new(&ingress, path, settings.uses_regex))
        {
            by_host.entry(host.to_owned()).or_default().push(path);
        }
    }
    by_host
}

fn find(host: &str, mut paths: Vec<&Path>) -> BTreeMap<Key, Problem> {
    paths.sort_by_key(|path| path.rank());
    let mut patterns = BTreeMap::<&str, Vec<&Path>>::new();
    for path in paths.iter().filter(|path| path.is_regex) {
        patterns.entry(&path.literal).or_default().push(path);
    }
    let restricted = paths.iter().filter(|path| !path.ingress.is_open());
    let problems = restricted.filter_map(|path| {
        let literal = path.literal.as_str();
        let wider = literal
            .char_indices()
            .filter_map(|(end, _)| patterns.get(&literal[..end]));
        let within = patterns
            .range(literal..)
            .take_while(|(other, _)| other.starts_with(literal));
        let candidates = wider.chain(within.map(|(_, all)| all)).flatten();
        let pattern = candidates.take(MAX_CANDIDATES).find(|one| one.bypasses(path))?;
        let Key { namespace, name, .. } = &pattern.ingress.key;
        let problem = Problem {
            reason: "RestrictionBypassed",
            message: format!(
                "the pattern {:.200} of the Ingress {namespace}/{name} goes before {host}{:.200}, and may serve its \
                 requests without the restrictions of this Ingress: give that Ingress the same restrictions, or begin \
                 the two paths with different literal text",
                pattern.text, path.text
            ),
        };
        Some((path.ingress.key.clone(), problem))
    });
    problems.collect()
}
