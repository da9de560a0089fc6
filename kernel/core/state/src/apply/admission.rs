//! Admission of new pods: sets the priority, the topology labels, and the condition of gated pods. It is part of
//! applying a plan, so it uses the classes at that revision, for pods of clients and of controllers alike.
//!
//! Keeps the invariant S9 of `docs/internals/state.md`.
use super::Draft;
use crate::{
    levels::TOPOLOGY_LABELS_LEVEL,
    priority::{self, Class, PREEMPTS},
    snapshot::Snapshot,
    view::PodView,
};
use sampan_api::{
    ApiError, Cause, Key, Object, Reason,
    pod_model::{conditions, well_known},
    views::{PodSpec, PodStatus},
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json, value::RawValue};

/// The fields of a pod's spec that admission reads.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    priority_class_name: Option<String>,
    priority: Option<i32>,
    preemption_policy: Option<String>,
    scheduling_gates: Option<Vec<IgnoredAny>>,
}

/// Completes an object as if it were created now.
pub fn would_admit(state: &Snapshot, key: &Key, object: &mut Object, now_ms: u64) -> Result<(), ApiError> {
    let mut draft = Draft::new(state, 0, state.revision(), now_ms);
    draft.admit(key, object)?;
    draft.enforce_limits(key, object)
}

impl Draft<'_> {
    /// # Errors
    /// `Forbidden`, with Kubernetes' message, for a missing class and for fields that contradict the class; `Invalid`
    /// for a spec that cannot be parsed.
    pub(super) fn admit(&self, key: &Key, pod: &mut Object) -> Result<(), ApiError> {
        if &*key.resource != "pods" || self.level() < u64::from(priority::LEVEL) {
            return Ok(());
        }
        let text = pod.fields.get("spec").map_or("{}", |raw| raw.get());
        let spec: Result<Option<Spec>, _> = serde_json::from_str(text);
        let spec = spec.map_err(|error| {
            let cause = Cause::new("spec", error.to_string());
            ApiError::invalid(format!("{key} is invalid"), vec![cause])
        })?;
        let spec = spec.unwrap_or_default();

        if text.contains("\"nodeName\"")
            && let Ok(node) = PodView::of(pod).map(|view| view.node)
        {
            self.copy_topology(&node, pod);
        }

        self.prioritize(key, pod, &spec)?;
        if spec.scheduling_gates.is_some_and(|gates| !gates.is_empty()) {
            let status = gated(super::field(key, pod, "status")?, &self.now.to_string());
            pod.set_field("status", &status);
        }
        Ok(())
    }

    /// Gives a pod the zone and the region of its node.
    pub(super) fn copy_topology(&self, node: &str, pod: &mut Object) {
        let is_enabled = self.level() >= u64::from(TOPOLOGY_LABELS_LEVEL);
        let key = Key::new("nodes", "", node);
        let Some(node) = self.now(&key).filter(|_| is_enabled) else {
            return;
        };
        for label in [well_known::REGION, well_known::ZONE] {
            if let Some(value) = node.metadata.labels.get(label) {
                pod.metadata.labels.insert(label.to_owned(), value.clone());
            }
        }
    }

    /// Sets the priority, preemption policy and class name. A pod without a class, where no class is the default, stays
    /// as it is: its priority is 0.
    fn prioritize(&self, key: &Key, pod: &mut Object, spec: &Spec) -> Result<(), ApiError> {
        let forbidden = |why: String| Err(ApiError::new(Reason::Forbidden, format!("{key} is forbidden: {why}")));
        let named = spec.priority_class_name.as_deref().filter(|name| !name.is_empty());
        let class = match named {
            None => self.default_class(),
            Some(name) => match self.class(name) {
                None => return forbidden(format!("no PriorityClass with name {name} was found")),
                class => class,
            },
        };

        let (value, preemption) = match &class {
            Some(class) => (class.value, class.preemption.as_str()),
            None => (0, PREEMPTS),
        };
        if let Some(given) = spec.priority.filter(|given| *given != value) {
            return forbidden(format!(
                "the integer value of priority ({given}) must not be provided in pod spec; priority admission controller \
                 computed {value} from the given PriorityClass name"
            ));
        }
        if let Some(given) = spec.preemption_policy.as_deref().filter(|given| *given != preemption) {
            return forbidden(format!(
                "the string value of PreemptionPolicy ({given}) must not be provided in pod spec; priority admission \
                 controller computed {preemption} from the given PriorityClass name"
            ));
        }

        let Some(class) = class else { return Ok(()) };
        let mut more = serde_json::Map::new();
        let mut give = |name: &str, known: bool, value: Value| {
            if !known {
                more.insert(name.to_owned(), value);
            }
        };
        give(
            PodSpec::PREEMPTION_POLICY.name,
            spec.preemption_policy.is_some(),
            class.preemption.into(),
        );
        give(PodSpec::PRIORITY.name, spec.priority.is_some(), class.value.into());
        give(PodSpec::PRIORITY_CLASS_NAME.name, named.is_some(), class.name.into());

        if let Some(text) = with(pod, more) {
            pod.fields.set("spec", text);
        }
        Ok(())
    }

    /// Returns a class, including this plan's earlier writes.
    fn class(&self, name: &str) -> Option<Class> {
        let found = self.now(&priority::key(name)).map(|object| Class::of(object).0);
        found.or_else(|| Class::of_system(name))
    }

    /// Returns the global default class; of several, the one with the lowest value.
    fn default_class(&self) -> Option<Class> {
        let written = |class: &&Class| self.changes.contains_key(&priority::key(&class.name));
        let stored = self.state.index.default_classes.iter().find(|class| !written(class));
        let changed = self
            .changes
            .iter()
            .filter(|(key, _)| &*key.resource == priority::CLASSES);
        let changed = changed.filter_map(|(_, change)| match Class::of(change.now()?) {
            (class, true) => Some(class),
            _ => None,
        });
        changed.chain(stored.cloned()).min()
    }
}

/// Returns a pod's spec with fields added. If it has none of them yet, which is the rule, its text is kept as it is.
fn with(pod: &Object, more: serde_json::Map<String, Value>) -> Option<Box<RawValue>> {
    if more.is_empty() {
        return None;
    }
    let text = pod.fields.get("spec").map_or("{}", |raw| raw.get());
    let new = |text: &str| !text.contains('\\') && more.keys().all(|name| !text.contains(&format!("\"{name}\"")));
    let text = match text.strip_prefix('{').filter(|_| new(text)) {
        Some(rest) => {
            let mut more = Value::from(more).to_string();
            more.pop();
            let comma = if rest.trim_start().starts_with('}') { "" } else { "," };
            format!("{more}{comma}{rest}")
        }
        None => {
            let mut spec: Value = serde_json::from_str(text).ok()?;
            if spec.is_null() {
                spec = json!({});
            }
            spec.as_object_mut()?.extend(more);
            spec.to_string()
        }
    };
    RawValue::from_string(text).ok()
}

/// Returns the status of a pod with scheduling gates.
fn gated(status: Value, now: &str) -> Value {
    let mut status = if status.is_object() { status } else { json!({}) };
    let gated = json!({
        "type": "PodScheduled", "status": "False", "reason": "SchedulingGated", "lastTransitionTime": now,
        "message": "Scheduling is blocked due to non-empty scheduling gates",
    });
    status[PodStatus::CONDITIONS] = conditions::with_last(&status, gated).into();
    if status[PodStatus::PHASE].is_null() {
        status[PodStatus::PHASE] = "Pending".into();
    }
    status
}
