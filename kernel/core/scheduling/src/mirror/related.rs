//! Other objects that scheduling rules need: namespaces with their labels, disruption budgets, pod groups, and the
//! selectors of Services and of pods' owners.
use super::pods::Pods;
use crate::{
    id_allocator::IdAllocator,
    pod_spec::{Group, Selector, named, select_labels, selector},
    symbols::Symbols,
};
use k8s_openapi::{api::policy::v1::PodDisruptionBudgetSpec, apimachinery::pkg::apis::meta::v1::LabelSelector};
use sampan_api::{
    Key, Object,
    views::{PodDisruptionBudgetStatus, ReplicationControllerSpec},
};
use sampan_sandbox::scheduler::{self as wire, MAX_LABELS};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

/// The namespaces, by their names' symbols.
#[derive(Debug, Default)]
pub struct Namespaces(BTreeMap<u32, wire::Namespace>);

impl Namespaces {
    pub fn get(&self, name: u32) -> Option<&wire::Namespace> {
        self.0.get(&name)
    }

    pub fn names(&self) -> impl Iterator<Item = u32> {
        self.0.keys().copied()
    }

    /// Adds or updates a namespace. Returns its symbol if its labels changed.
    pub fn put(&mut self, object: &Object, symbols: &mut Symbols) -> Option<u32> {
        let name = symbols.number(&object.metadata.name);
        let labels = named(&object.metadata.labels, symbols);
        let namespace = wire::Namespace { name, labels };
        let same = self.0.get(&name) == Some(&namespace);
        self.0.insert(name, namespace);
        (!same).then_some(name)
    }

    pub fn remove(&mut self, name: &str, symbols: &mut Symbols) -> Option<u32> {
        let name = symbols.number(name);
        self.0.remove(&name).map(|_| name)
    }
}

/// A PodDisruptionBudget, with the names of the pods that it counts as disrupted.
#[derive(Debug, PartialEq)]
struct BudgetEntry {
    namespace: String,
    wire: wire::Budget,
    disrupted: Vec<String>,
}

/// The disruption budgets.
#[derive(Debug, Default)]
pub struct Budgets {
    numbers: IdAllocator<1, { u32::MAX }>,
    by_key: HashMap<Key, u32>,
    entries: BTreeMap<u32, BudgetEntry>,
}

impl Budgets {
    pub fn get(&self, id: u32, pods: &Pods) -> Option<wire::Budget> {
        let entry = self.entries.get(&id)?;
        let pod = |name: &String| pods.number(&Key::new("pods", &entry.namespace, name));
        let mut budget = entry.wire.clone();
        budget.disrupted = entry.disrupted.iter().filter_map(pod).map(|id| id.0).collect();
        Some(budget)
    }

    pub fn numbers(&self) -> impl Iterator<Item = u32> {
        self.entries.keys().copied()
    }

    pub fn recycle_ids(&mut self) {
        self.numbers.recycle_ids();
    }

    /// Adds or updates a budget and returns its id. With a selector beyond the limits it protects its whole namespace.
    pub fn put(&mut self, key: &Key, object: &Object, symbols: &mut Symbols) -> Option<u32> {
        let spec: PodDisruptionBudgetSpec = object.field("spec").unwrap_or_default();
        // The type of the whole status fails on a condition without a time.
        let status = object.field_value("status");
        let status = PodDisruptionBudgetStatus::new(&status);

        let known = self.by_key.get(key).copied();
        let id = known.or_else(|| self.numbers.allocate())?;
        let selected = spec.selector.map(|given| selector(&given, symbols).unwrap_or_default());
        let entry = BudgetEntry {
            namespace: key.namespace.to_string(),
            wire: wire::Budget {
                id,
                namespace: symbols.number(&key.namespace),
                selector: selected,
                allowed: i32::try_from(status.disruptions_allowed()).unwrap_or_default(),
                disrupted: Vec::new(),
            },
            disrupted: status.disrupted_pods().keys().map(str::to_owned).collect(),
        };

        self.by_key.insert(key.clone(), id);
        self.entries.insert(id, entry);
        Some(id)
    }

    pub fn remove(&mut self, key: &Key) -> Option<u32> {
        let id = self.by_key.remove(key)?;
        self.entries.remove(&id);
        self.numbers.release(id);
        Some(id)
    }
}

/// The PodGroups, by namespace and name.
#[derive(Debug, Default)]
pub struct PodGroups(HashMap<String, BTreeMap<String, PodGroupFields>>);

/// The fields of a PodGroup.
#[derive(Clone, Copy, Debug, PartialEq)]
struct PodGroupFields {
    /// Minimum number of its pods: fewer are not placed.
    least: u32,
    /// How long the group is tried before it is put aside for a while.
    timeout: Duration,
}

/// The default timeout of a PodGroup, as in Kubernetes' coscheduling plugin.
const DEFAULT_GROUP_TIMEOUT: Duration = Duration::from_secs(60);

impl PodGroupFields {
    fn of(object: &Object) -> Self {
        let spec = object.field_value("spec");
        let number = |field: &str| spec[field].as_u64().and_then(|number| u32::try_from(number).ok());
        let timeout = number("scheduleTimeoutSeconds").filter(|seconds| *seconds > 0);
        PodGroupFields {
            least: number("minMember").unwrap_or(1),
            timeout: timeout.map_or(DEFAULT_GROUP_TIMEOUT, |seconds| Duration::from_secs(seconds.into())),
        }
    }
}

impl PodGroups {
    /// Adds, updates or removes a group. Returns whether it has changed.
    pub fn put(&mut self, key: &Key, object: Option<&Object>) -> bool {
        let group_fields = object.map(PodGroupFields::of);
        let known = self.0.entry(key.namespace.to_string()).or_default();
        let before = match group_fields {
            Some(group_fields) => known.insert(key.name.to_string(), group_fields),
            None => known.remove(&*key.name),
        };
        if known.is_empty() {
            self.0.remove(&*key.namespace);
        }
        before != group_fields
    }

    fn group_fields(&self, group: &Group) -> Option<&PodGroupFields> {
        self.0.get(&*group.namespace)?.get(&*group.name)
    }

    /// Returns the minimum number of pods of a group: from its PodGroup or, without one, from the labels of its pods.
    pub fn least(&self, group: &Group) -> u32 {
        self.group_fields(group)
            .map_or(group.least, |group_fields| group_fields.least)
    }

    /// Returns how long a group is tried at a time. A group without a PodGroup has no timeout.
    pub fn timeout(&self, group: &Group) -> Option<Duration> {
        self.group_fields(group).map(|group_fields| group_fields.timeout)
    }
}

pub type Labels = BTreeMap<String, String>;

/// Returns whether the selector of a Service selects pods with these labels.
pub fn selects(selector: &Labels, labels: &Labels) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

/// The selectors of Services and of pods' owners. The default spread constraints count the pods that these select.
#[derive(Debug, Default)]
pub struct DefaultSelectors {
    services: HashMap<Key, Labels>,
    /// The number of Services with each selector, by namespace. Selectors with the same first label are adjacent.
    counts: HashMap<String, BTreeMap<Labels, usize>>,
    owners: HashMap<String, LabelSelector>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceSpec {
    selector: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OwnerSpec {
    selector: Option<LabelSelector>,
}

impl DefaultSelectors {
    /// Adds, updates or removes a Service. Returns the selectors that are new in its namespace, or gone.
    pub fn service(&mut self, key: &Key, object: Option<&Object>) -> Vec<Labels> {
        let spec = object.map(|object| object.field::<ServiceSpec>("spec").unwrap_or_default());
        let selector = spec
            .and_then(|spec| spec.selector)
            .filter(|selector| !selector.is_empty());
        let counts = self.counts.entry(key.namespace.to_string()).or_default();
        let mut changed = Vec::new();
        let before = self.services.remove(key);
        if let Some(selector) = selector {
            let count = counts.entry(selector.clone()).or_default();
            *count += 1;
            changed.extend((*count == 1).then(|| selector.clone()));
            self.services.insert(key.clone(), selector);
        }
        if let Some(before) = before {
            match counts.get_mut(&before) {
                Some(count) if *count > 1 => *count -= 1,
                _ => changed.extend(counts.remove(&before).map(|_| before)),
            }
        }
        if counts.is_empty() {
            self.counts.remove(&*key.namespace);
        }
        changed
    }

    /// Returns the selectors of Services whose first label is among these.
    fn candidates(&self, namespace: &str, labels: &Labels) -> Vec<&Labels> {
        let Some(counts) = self.counts.get(namespace) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        for (key, value) in labels {
            let from = counts
                .range(Labels::from([(key.clone(), value.clone())])..)
                .map(|(selector, _)| selector);
            found.extend(from.take_while(|selector| selector.first_key_value() == Some((key, value))));
        }
        found
    }

    /// Adds or removes an owner of pods, with the selector that it has at first. Returns whether it was added or
    /// removed.
    pub fn owner(&mut self, object: &Object, gone: bool) -> bool {
        let uid = &object.metadata.uid;
        if gone {
            return self.owners.remove(uid).is_some();
        }
        if self.owners.contains_key(uid) {
            return false;
        }
        let spec: OwnerSpec = if object.kind == "ReplicationController" {
            let spec = object.field_value("spec");
            let labels = ReplicationControllerSpec::new(&spec).selector();
            let spec = serde_json::json!({"selector": {"matchLabels": labels.json()}});
            serde_json::from_value(spec).unwrap_or_default()
        } else {
            object.field("spec").unwrap_or_default()
        };
        self.owners.insert(uid.clone(), spec.selector.unwrap_or_default());
        true
    }

    /// Returns the selector of such pods' siblings: all requirements of their owner, and of the Services that select
    /// them.
    pub fn of(
        &self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
        owner: Option<&str>,
        symbols: &mut Symbols,
    ) -> Option<Selector> {
        let services = self.candidates(namespace, labels);
        let mut all = Vec::new();
        for service in services.into_iter().filter(|service| selects(service, labels)) {
            all.extend(select_labels(service, symbols));
        }
        if let Some(owner) = owner.and_then(|owner| self.owners.get(owner)) {
            all.extend(selector(owner, symbols).unwrap_or_default());
        }
        all.sort();
        all.dedup();
        all.truncate(MAX_LABELS);
        (!all.is_empty()).then_some(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_budget_is_read_whatever_its_conditions_hold() {
        let status = json!({"disruptionsAllowed": 2, "conditions": [{"type": "Seen", "status": "True"}]});
        let (mut budgets, budget) = (Budgets::default(), Object::default().with_field("status", &status));
        let id = budgets.put(&Key::new("budgets", "shop", "a"), &budget, &mut Symbols::default());
        assert_eq!(budgets.entries[&id.unwrap()].wire.allowed, 2);
    }

    #[test]
    fn a_pod_is_compared_with_few_of_many_services() {
        let mut selectors = DefaultSelectors::default();
        let mut put = |name: usize, app: Option<usize>| {
            let spec = |app: usize| json!({"selector": {"app": app.to_string(), "tier": "web"}});
            let service = app.map(|app| Object::default().with_field("spec", &spec(app)));
            let key = Key::new("services", "shop", &name.to_string());
            selectors.service(&key, service.as_ref()).len()
        };
        assert!((0..100).all(|number| put(number, Some(number)) == 1));
        assert_eq!([put(7, Some(7)), put(100, Some(7)), put(7, None)], [0, 0, 0]);
        assert_eq!([put(8, Some(200)), put(9, None)], [2, 1]);
        let candidates = |app: &str| {
            let labels = Labels::from([("app".to_owned(), app.to_owned())]);
            selectors.candidates("shop", &labels).len()
        };
        assert_eq!(["7", "8", "200"].map(candidates), [1, 0, 1]);
    }
}
