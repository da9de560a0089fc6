//! Reads pods for the scheduling loop. Pods of one ReplicaSet have the same spec text, which is parsed once.
mod class;
pub mod pod_state;
pub mod resources;
mod select;

pub use class::{effect, named};
pub use pod_state::PodState;
pub use select::{Selector, labels as select_labels, selector};

use crate::{
    classes::{ClassEntry, Classes},
    symbols::Symbols,
};
use k8s_openapi::api::core::v1::PodSpec;
use sampan_api::{Object, decode, plugin::DEFAULT_SCHEDULER, pod_model::resize};
use sampan_sandbox::scheduler::ClassId;
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, Hasher, RandomState},
    sync::Arc,
};

/// The labels with a pod's group and its minimum size, as Kubernetes' scheduler plugins define them.
const GROUP: [&str; 2] = ["scheduling.x-k8s.io/pod-group", "pod-group.scheduling.sigs.k8s.io/name"];
const LEAST: [&str; 2] = [
    "scheduling.x-k8s.io/min-member",
    "pod-group.scheduling.sigs.k8s.io/min-available",
];

/// Limit of the lists for which the contract has none, so that a call ends in time.
const MAX_ITEMS: usize = 1024;

/// Why a pod cannot be sent to schedulers: it exceeds a limit of the contract, is invalid, or waits for a claim.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct LimitExceeded(pub String);

pub fn check(what: &str, count: usize, most: usize) -> Result<(), LimitExceeded> {
    if count > most {
        Err(LimitExceeded(format!("{count} {what}, and the limit is {most}")))
    } else {
        Ok(())
    }
}

/// Returns a warning if a pod with this spec would never be scheduled, because it exceeds a limit of the contract.
pub fn limit_warning(spec: &Value) -> Option<String> {
    let spec: PodSpec = decode::from_value(spec).ok()?;
    let why = class::read(&spec, "", &BTreeMap::new(), None, &mut Symbols::default()).err()?;
    Some(format!("a pod with this spec cannot be scheduled: it has {why}"))
}

/// The parts of a pod's spec and labels that the scheduling loop uses.
#[derive(Clone, Debug, PartialEq)]
pub struct PodInfo {
    /// [`ClassId::NONE`] if it has none, for the reason in `refused`.
    pub class: ClassId,
    pub scheduler: Arc<str>,
    pub gated: bool,
    pub priority: i32,
    pub may_preempt: bool,
    /// The only node that the pod may run on.
    pub pinned: Option<Arc<str>>,
    pub group: Option<Group>,
    pub refused: Option<LimitExceeded>,
}

/// The group that a pod is placed with.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Group {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    /// Minimum number of its pods, according to the labels: fewer are not placed.
    pub least: u32,
}

/// Cache of parsed specs.
#[derive(Debug, Default)]
pub struct PodSpecCache {
    hashers: [RandomState; 2],
    shapes: HashMap<u128, Arc<PodInfo>>,
}

impl PodSpecCache {
    /// Reads a pod, and returns its class if that is new.
    pub fn read(
        &mut self,
        object: &Object,
        symbols: &mut Symbols,
        classes: &mut Classes,
    ) -> (Arc<PodInfo>, Option<ClassId>) {
        let resizing = with_applied_requests(object);
        let object = resizing.as_ref().unwrap_or(object);
        let text = object.fields.get("spec").map_or("{}", |raw| raw.get());
        let digest = self.digest(object, pod_state::without_node(text));
        if let Some(info) = self.shapes.get(&digest) {
            return (info.clone(), None);
        }
        let (info, new) = info(object, symbols, classes);
        let info = Arc::new(info);
        if info.class != ClassId::NONE {
            if let Some(forgotten) = classes.remember(info.class, digest) {
                self.shapes.remove(&forgotten);
            }
            self.shapes.insert(digest, info.clone());
        }
        (info, new)
    }

    /// Drops the cached specs of a class that was removed.
    pub fn forget(&mut self, class: &ClassEntry) {
        for digest in &class.readings {
            self.shapes.remove(digest);
        }
    }

    /// Returns a digest of everything that a [`PodInfo`] is read from. The hash key is random, so that nobody can
    /// construct two pods with the same digest.
    fn digest(&self, object: &Object, (before, after): (&str, &str)) -> u128 {
        let half = |state: &RandomState| {
            let mut hasher = state.build_hasher();
            let meta = &object.metadata;
            let labels = meta.labels.iter().flat_map(|(key, value)| [key.as_str(), value]);
            for text in [before, after, &meta.namespace, owner(object).unwrap_or_default()]
                .into_iter()
                .chain(labels)
            {
                hasher.write(text.as_bytes());
                hasher.write_u8(0xff);
            }
            hasher.finish()
        };
        let [high, low] = &self.hashers;
        (u128::from(half(high)) << 64) | u128::from(half(low))
    }
}

/// A pod keeps the room of its former requests until its node has lowered them.
fn with_applied_requests(pod: &Object) -> Option<Object> {
    let mut spec = (pod.metadata.generation > 1).then(|| pod.field_value("spec"))?;
    resize::include_applied(&mut spec, &pod.field_value("status")).then(|| pod.clone().with_field("spec", &spec))
}

/// Returns the uid of the workload that a pod is a replica of.
fn owner(object: &Object) -> Option<&str> {
    let owner = object.metadata.controller()?;
    let counts = matches!(&*owner.kind, "ReplicaSet" | "ReplicationController" | "StatefulSet");
    counts.then_some(owner.uid.as_str())
}

fn info(object: &Object, symbols: &mut Symbols, classes: &mut Classes) -> (PodInfo, Option<ClassId>) {
    let meta = &object.metadata;
    let (spec, unreadable) = match object.field::<PodSpec>("spec") {
        Ok(spec) => (spec, None),
        Err(error) => (PodSpec::default(), Some(LimitExceeded(error.to_string()))),
    };
    let read = match unreadable {
        Some(error) => Err(error),
        None => class::read(&spec, &meta.namespace, &meta.labels, owner(object), symbols),
    };

    let exceeded = read.as_ref().err().cloned();
    let read = read.or_else(|_| class::reduced(&spec, object, symbols).map(|class| (class, None)));
    let (class, pinned, new, refused) = match read {
        Ok((class, pinned)) => {
            let entry = |class| {
                let owner = owner(object).map(Arc::from);
                ClassEntry::new(
                    class,
                    meta.namespace.as_str().into(),
                    Arc::new((*meta.labels).clone()),
                    owner,
                )
            };
            match classes.number(class, entry) {
                Some((id, new)) => (id, pinned, new.then_some(id), exceeded),
                None => (
                    ClassId::NONE,
                    None,
                    None,
                    Some(LimitExceeded("too many different pod specs in this cluster".to_owned())),
                ),
            }
        }
        Err(error) => (ClassId::NONE, None, None, Some(error)),
    };

    let info = PodInfo {
        class,
        gated: spec.scheduling_gates.as_ref().is_some_and(|gates| !gates.is_empty()),
        priority: class::priority(&spec),
        may_preempt: spec.preemption_policy.as_deref() != Some("Never"),
        scheduler: spec
            .scheduler_name
            .as_deref()
            .filter(|name| !name.is_empty())
            .unwrap_or(DEFAULT_SCHEDULER)
            .into(),
        pinned: pinned.map(Arc::from),
        group: group(object),
        refused,
    };
    (info, new)
}

fn group(object: &Object) -> Option<Group> {
    let meta = &object.metadata;
    let label_of = |names: [&str; 2]| names.into_iter().find_map(|name| meta.labels.get(name));
    Some(Group {
        namespace: meta.namespace.as_str().into(),
        name: label_of(GROUP)?.as_str().into(),
        least: label_of(LEAST).and_then(|least| least.parse().ok()).unwrap_or(1),
    })
}
