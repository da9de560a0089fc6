//! The objects of an import, and what the user must know about them.
use super::item::{Fate, Item, Mode};
use ipnet::IpNet;
use sampan_manifests::doc::text;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// An ingress controller that can be copied in place of being replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Keep {
    Traefik,
    IngressNginx,
}

#[derive(Default)]
pub struct Options {
    /// The ids of the objects whose holds are released.
    pub accepted: BTreeSet<String>,
    pub kept: Vec<Keep>,
    /// The Nodes of the Sampan cluster, if there is one yet.
    pub new_nodes: Vec<Value>,
}

/// The parts of a report, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Section {
    Translated,
    Replaced,
    /// It moves, but behaves differently, or needs a setting.
    Attention,
    WillNotWork,
    Accepted,
    Held,
    /// The cluster has refused it.
    Failed,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    pub section: Section,
    pub message: String,
    /// What the user should do; empty if nothing.
    pub next: String,
}

#[derive(Default)]
pub struct Plan {
    pub items: Vec<Item>,
    /// With the ids of the objects that each is about.
    pub findings: BTreeMap<Finding, BTreeSet<String>>,
    pub pod_ranges: Vec<IpNet>,
    pub service_ranges: Vec<IpNet>,
    /// The flags of `sampan install` besides the ranges.
    pub flags: Vec<String>,
    pub options: Options,
    by_uid: HashMap<String, usize>,
    by_id: HashMap<String, usize>,
}

impl Plan {
    /// Makes an item of each object. Of several with one name, as in exports that overlap, the last counts.
    pub fn new(objects: Vec<Value>, options: Options) -> Self {
        let named = objects.into_iter().map(Item::new);
        let unique = BTreeMap::from_iter(
            named.map(|item| ((item.id.clone(), item.group().to_owned(), item.name().to_owned()), item)),
        );
        let mut plan = Plan {
            options,
            ..Plan::default()
        };
        for item in unique.into_values() {
            plan.push(item);
        }
        plan
    }

    fn push(&mut self, item: Item) -> usize {
        let at = self.items.len();
        if !item.text("/metadata/uid").is_empty() {
            self.by_uid.insert(item.text("/metadata/uid").to_owned(), at);
        }
        if !item.is_custom() || !self.by_id.contains_key(&item.id) {
            self.by_id.insert(item.id.clone(), at);
        }
        self.items.push(item);
        at
    }

    /// Adds an object that takes the place of others.
    pub fn add(&mut self, object: Value, mode: Mode) -> usize {
        self.push(Item {
            fate: Fate::Translated,
            mode,
            is_added: true,
            ..Item::new(object)
        })
    }

    /// Returns the positions of some items.
    pub fn select(&self, is_it: impl Fn(&Item) -> bool) -> Vec<usize> {
        (0..self.items.len()).filter(|at| is_it(&self.items[*at])).collect()
    }

    /// Returns the positions of the objects of a kind of Kubernetes that move.
    pub fn moving(&self, kind: &str) -> Vec<usize> {
        self.select(|item| item.moves() && item.kind() == kind)
    }

    pub fn position(&self, id: &str) -> Option<usize> {
        self.by_id.get(&id.to_lowercase()).copied()
    }

    pub fn find(&self, id: &str) -> Option<&Item> {
        self.position(id).map(|at| &self.items[at])
    }

    /// Returns the position of the object that an owner reference names.
    pub fn owner(&self, reference: &Value) -> Option<usize> {
        self.by_uid.get(text(reference, "/uid")).copied()
    }

    /// Adds a finding about an object, or with an empty id about the whole source.
    pub fn tell(&mut self, section: Section, id: &str, message: &str, next: &str) {
        let finding = Finding {
            section,
            message: message.to_owned(),
            next: next.to_owned(),
        };
        let ids = self.findings.entry(finding).or_default();
        ids.extend((!id.is_empty()).then(|| id.to_owned()));
    }

    pub fn note(&mut self, section: Section, at: usize, message: &str, next: &str) {
        let id = self.items[at].id.clone();
        self.tell(section, &id, message, next);
    }

    /// Notes that an object has been changed, or is expressed by another one.
    pub fn translated(&mut self, at: usize, message: &str, next: &str) {
        if self.items[at].moves() {
            self.items[at].fate = Fate::Translated;
        }
        self.note(Section::Translated, at, message, next);
    }

    /// Takes back that Sampan replaces an object.
    pub fn revive(&mut self, at: usize) {
        let Plan { items, findings, .. } = self;
        items[at].fate = Fate::Unchanged;
        findings.retain(|finding, ids| {
            finding.section != Section::Replaced || !ids.remove(&items[at].id) || !ids.is_empty()
        });
    }

    /// Notes that an object is not copied.
    pub fn fails(&mut self, at: usize, message: &str, next: &str) {
        self.revive(at);
        self.items[at].fate = Fate::Fails;
        self.note(Section::WillNotWork, at, message, next);
    }

    /// Holds objects back because of another, unless the user has accepted that one.
    pub fn hold(&mut self, cause: usize, protected: &[usize], message: &str, next: &str) {
        let id = self.items[cause].id.clone();
        if self.options.accepted.contains(&id) {
            return self.tell(Section::Accepted, &id, message, "");
        }
        let mut section = Section::WillNotWork;
        for at in protected {
            let item = &mut self.items[*at];
            if item.moves() {
                item.held_by.insert(id.clone());
                section = Section::Held;
            }
        }
        self.tell(section, &id, message, next);
    }

    pub fn is_applied(&self) -> bool {
        self.items.iter().any(|item| item.outcome.is_some())
    }

    pub fn is_holding(&self) -> bool {
        self.items.iter().any(|item| item.moves() && !item.held_by.is_empty())
    }

    /// Returns the workloads with some pods, and their controllers, which would create them again. The function gets each
    /// workload and each pod of the source.
    pub fn workloads(&self, has_pods: impl Fn(&Item) -> bool) -> Vec<usize> {
        let is_old_revision = |item: &Item| item.kind() == "ReplicaSet" && item.fate == Fate::Derived;
        self.with_controllers(self.select(|item| item.is_workload() && !is_old_revision(item) && has_pods(item)))
    }

    /// Returns some items with their controllers, and the controllers of those.
    pub fn with_controllers(&self, items: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let mut found = BTreeSet::new();
        for first in items {
            let mut next = Some(first);
            while let Some(at) = next.filter(|at| found.insert(*at)) {
                next = self.owner(self.items[at].controller());
            }
        }
        found.into_iter().collect()
    }

    /// Returns the workloads that an object restricts, if that cannot be told more exactly: those of its namespace, or all.
    pub fn workloads_below(&self, restriction: usize) -> Vec<usize> {
        let item = &self.items[restriction];
        let namespace = if item.kind() == "Namespace" {
            item.name()
        } else {
            item.namespace()
        };
        self.workloads(|workload| namespace.is_empty() || workload.namespace() == namespace)
    }
}
