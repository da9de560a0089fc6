//! The objects of an import, and what the user must know about them.
use super::{
    guard::{Guard, Scope},
    item::{Fate, Item, Mode, Outcome},
};
use ipnet::IpNet;
use sampan_api::views::{OwnerReference, WrongType};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// An ingress controller that can be copied in place of being replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Keep {
    Traefik,
    IngressNginx,
}

#[derive(Default)]
pub struct Options {
    /// The causes whose holds are released, and the objects that need not move.
    pub accepted: BTreeSet<String>,
    pub kept: Vec<Keep>,
    /// The entries of the export's directories that were not read.
    pub skipped: Vec<String>,
    /// The Nodes of the Sampan cluster, if there is one yet.
    pub new_nodes: Vec<Value>,
    /// Its Services that consent to the routes of other namespaces.
    pub consenting: Vec<Item>,
    /// Its ranges of pods.
    pub new_pod_ranges: Vec<IpNet>,
    /// The causes of the guards that it has.
    pub guarded: BTreeSet<String>,
}

/// The parts of a report, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Section {
    Translated,
    Replaced,
    /// It moves, but behaves differently, or needs a setting.
    Attention,
    Accepted,
    WillNotWork,
    /// The cluster has it with other content.
    Differs,
    Held,
    /// The cluster has refused it.
    Failed,
}

impl Section {
    /// Returns whether an import with such a finding is incomplete.
    pub fn needs_acceptance(self) -> bool {
        self >= Section::WillNotWork
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    pub section: Section,
    pub message: String,
    /// What the user should do; empty if nothing.
    pub next: String,
}

/// The objects of the old cluster, what the import does with each, and what it tells the user.
#[derive(Default)]
pub struct ImportPlan {
    pub items: Vec<Item>,
    /// With the ids of the objects that each is about.
    pub findings: BTreeMap<Finding, BTreeSet<String>>,
    pub pod_ranges: Vec<IpNet>,
    pub service_ranges: Vec<IpNet>,
    /// The flags of `sampan install` besides the ranges.
    pub flags: Vec<String>,
    pub options: Options,
    pub guards: Vec<Guard>,
    /// Whether a cluster has been written to.
    pub is_applied: bool,
    by_uid: HashMap<String, usize>,
    by_id: HashMap<String, usize>,
}

impl ImportPlan {
    /// Makes an item of each object. Of several with one name, the last counts.
    pub fn new(objects: Vec<Value>, options: Options) -> Self {
        let named = objects.into_iter().map(Item::new);
        let unique = BTreeMap::from_iter(
            named.map(|item| ((item.id.clone(), item.group().to_owned(), item.name().to_owned()), item)),
        );
        let mut plan = ImportPlan {
            options,
            ..ImportPlan::default()
        };
        for item in unique.into_values() {
            plan.push(item);
        }
        plan
    }

    fn push(&mut self, item: Item) -> usize {
        let at = self.items.len();
        let uid = item.metadata().uid();
        if !uid.is_empty() {
            self.by_uid.insert(uid.to_owned(), at);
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
    pub fn owner(&self, reference: Option<OwnerReference<'_>>) -> Option<usize> {
        self.by_uid.get(reference?.uid()).copied()
    }

    /// Returns whether the source is a whole cluster, so that what it lacks does not exist.
    pub fn is_whole(&self) -> bool {
        self.find("namespace/kube-system").is_some()
    }

    pub fn is_accepted(&self, cause: &str) -> bool {
        self.options.accepted.contains(cause)
    }

    /// Returns whether a cause is an object of the source, or a rule has named it.
    pub fn has_cause(&self, cause: &str) -> bool {
        let is_named = |(finding, ids): (&Finding, &BTreeSet<String>)| {
            finding.section != Section::Attention && ids.contains(cause)
        };
        self.find(cause).is_some() || self.findings.iter().any(is_named)
    }

    /// Returns whether this source decides about a cause: it has the cause, or the object whose setting that was.
    pub fn knows(&self, cause: &str) -> bool {
        self.has_cause(cause)
            || cause
                .split_once(':')
                .is_some_and(|(object, _)| self.find(object).is_some())
    }

    /// Adds a finding about an object or a cause, or with an empty id about the whole source.
    pub fn tell(&mut self, section: Section, id: &str, message: &str, next: &str) {
        if section.needs_acceptance() && self.is_accepted(id) {
            return self.tell(Section::Accepted, id, message, "");
        }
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
        let ImportPlan { items, findings, .. } = self;
        items[at].fate = Fate::Unchanged;
        findings.retain(|finding, ids| {
            finding.section != Section::Replaced || !ids.remove(&items[at].id) || !ids.is_empty()
        });
    }

    /// Leaves an object out, although nothing takes its place.
    pub fn leave_behind(&mut self, at: usize) {
        self.revive(at);
        self.items[at].fate = Fate::Fails;
    }

    /// Notes that an object is not copied.
    pub fn fails(&mut self, at: usize, message: &str, next: &str) {
        self.leave_behind(at);
        self.note(Section::WillNotWork, at, message, next);
    }

    /// Holds objects back because of another, unless the user has accepted that one.
    pub fn hold(&mut self, cause: usize, protected: &[usize], message: &str, next: &str) {
        self.hold_as(&self.items[cause].id.clone(), protected, message, next);
    }

    pub fn hold_as(&mut self, cause: &str, protected: &[usize], message: &str, next: &str) {
        if !self.is_accepted(cause) {
            for at in protected {
                self.items[*at].held_by.insert(cause.to_owned());
            }
        }
        self.tell(Section::Held, cause, message, next);
    }

    /// Lets the cluster close what a cause could affect, unless the user has accepted it.
    pub fn guard(&mut self, cause: &str, message: &str, scope: Scope) {
        if !self.is_accepted(cause) {
            self.guards.push(Guard {
                cause: cause.to_owned(),
                message: message.to_owned(),
                scope,
            });
        }
    }

    /// Holds back the workloads of a namespace, or with the empty name all, and lets the cluster refuse pods there.
    pub fn hold_pods(&mut self, cause: &str, namespace: &str, message: &str, next: &str) {
        let workloads = self.workloads(|workload| namespace.is_empty() || workload.namespace() == namespace);
        self.hold_as(cause, &workloads, message, next);

        let namespace = namespace.to_owned();
        let selector = json!({});
        self.guard(cause, message, Scope::Pods { namespace, selector });
    }

    /// Holds back all workloads because of an object that the rules read, and that no validation sees afterwards.
    pub fn hold_unreadable(&mut self, at: usize, wrong: &WrongType) {
        let cause = self.items[at].setting("types");
        let message = format!("The import cannot read this object, which may restrict all pods: {wrong}.");
        self.hold_pods(&cause, "", &message, "Correct it in the export.");
    }

    /// Returns whether all of the user's objects move, apart from what the user has accepted.
    pub fn is_complete(&self) -> bool {
        !self.findings.keys().any(|finding| finding.section.needs_acceptance())
            && !self.items.iter().any(|item| item.outcome == Some(Outcome::Waits))
    }

    /// Returns the workloads with some pods, and their controllers, which would create them again. The function gets each
    /// workload and each pod of the source.
    pub fn workloads(&self, has_pods: impl Fn(&Item) -> bool) -> Vec<usize> {
        self.with_controllers(self.select_workloads(has_pods))
    }

    /// As [`ImportPlan::workloads`], without the controllers.
    pub fn select_workloads(&self, has_pods: impl Fn(&Item) -> bool) -> Vec<usize> {
        let is_old_revision = |item: &Item| item.kind() == "ReplicaSet" && item.fate == Fate::Derived;
        self.select(|item| item.is_workload() && !is_old_revision(item) && has_pods(item))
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

    /// Returns the namespace that an object restricts, which is empty for all.
    pub fn namespace_below(&self, restriction: usize) -> String {
        let item = &self.items[restriction];
        let is_namespace = item.kind() == "Namespace";
        if is_namespace { item.name() } else { item.namespace() }.to_owned()
    }
}
