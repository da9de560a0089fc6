//! The result of a reconciliation: writes, events and requeues.
use super::{Key, Object};
use serde_json::{Value, json};

/// A change of an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    Create(Value),
    /// A JSON merge patch of everything but the status.
    Patch(Value),
    /// A merge patch of the status.
    PatchStatus(Value),
    Delete,
}

/// A write of one object.
#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    pub key: Key,
    pub operation: Operation,
    /// The revision that the write was decided on; 0 for any.
    pub expect: u64,
}

/// An event about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub about: Key,
    pub warning: bool,
    pub reason: String,
    pub message: String,
}

/// Writes that commit together, and the events and requeues that go with them.
///
/// ```
/// use sampan_sdk::{controller::{Operation, Plan}, serde_json::json, testing::object};
///
/// let web = object("deployments.apps", "web", json!({"replicas": 2}));
/// let mut plan = Plan::default();
/// plan.patch(&web, json!({"spec": {"replicas": 2}}));
/// assert!(plan.writes.is_empty(), "the patch changes nothing");
///
/// plan.patch(&web, json!({"spec": {"replicas": 3}}));
/// plan.normal(&web, "Scaled", "Scaled to 3".to_owned());
/// plan.requeue_after(&web.key, 60_000);
/// assert_eq!(plan.writes[0].operation, Operation::Patch(json!({"spec": {"replicas": 3}})));
/// assert_eq!(plan.writes[0].expect, web.revision);
/// assert_eq!(plan.to_json()["events"], json!(["Scaled: Scaled to 3"]));
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub writes: Vec<Write>,
    pub events: Vec<Event>,
    /// Keys to reconcile again, and after how many milliseconds.
    pub wake_ups: Vec<(Key, u64)>,
}

impl Plan {
    /// Creates an object in a namespace. Without `metadata.name` the kernel generates a name from `generateName`.
    pub fn create(&mut self, resource: &str, namespace: &str, json: Value) {
        let name = crate::metadata_of(&json).name();
        let key = Key::new(resource, namespace, name);
        self.writes.push(Write {
            key,
            operation: Operation::Create(json),
            expect: 0,
        });
    }

    /// Patches an object if the patch changes it. The plan is rejected if the object has changed since it was read.
    pub fn patch(&mut self, object: &Object, patch: Value) {
        if changes(&object.json, &patch) {
            let operation = Operation::Patch(patch);
            self.writes.push(Write {
                key: object.key.clone(),
                operation,
                expect: object.revision,
            });
        }
    }

    /// Patches the status of an object if that changes it. The plan is rejected if the object has changed since it was read.
    pub fn patch_status(&mut self, object: &Object, status: Value) {
        if changes(object.status(), &status) {
            let operation = Operation::PatchStatus(json!({ "status": status }));
            self.writes.push(Write {
                key: object.key.clone(),
                operation,
                expect: object.revision,
            });
        }
    }

    pub fn delete(&mut self, object: &Object) {
        self.writes.push(Write {
            key: object.key.clone(),
            operation: Operation::Delete,
            expect: 0,
        });
    }

    pub fn normal(&mut self, about: &Object, reason: &str, message: String) {
        self.push_event(about, false, reason, message);
    }

    pub fn warning(&mut self, about: &Object, reason: &str, message: String) {
        self.push_event(about, true, reason, message);
    }

    fn push_event(&mut self, about: &Object, warning: bool, reason: &str, message: String) {
        self.events.push(Event {
            about: about.key.clone(),
            warning,
            reason: reason.to_owned(),
            message,
        });
    }

    /// Reconciles a key again after a delay.
    pub fn requeue_after(&mut self, key: &Key, after_ms: u64) {
        self.wake_ups.push((key.clone(), after_ms));
    }

    /// Returns a plan that stands for a failed reconciliation in golden cases.
    pub(crate) fn failed(error: &str) -> Self {
        let event = Event {
            about: Key::default(),
            warning: true,
            reason: "Error".into(),
            message: error.into(),
        };
        Plan {
            events: vec![event],
            ..Plan::default()
        }
    }

    /// Returns the plan as JSON, for golden cases.
    pub fn to_json(&self) -> Value {
        let key = |key: &Key| format!("{} {}/{}", key.resource, key.namespace, key.name);
        let writes = self.writes.iter().map(|write| match &write.operation {
            Operation::Create(json) => json!({"create": key(&write.key), "json": json}),
            Operation::Patch(patch) => json!({"patch": key(&write.key), "json": patch, "expect": write.expect}),
            Operation::PatchStatus(patch) => json!({"patchStatus": key(&write.key), "json": patch}),
            Operation::Delete => json!({"delete": key(&write.key)}),
        });
        let events = self
            .events
            .iter()
            .map(|event| format!("{}: {}", event.reason, event.message));
        let wake_ups = self.wake_ups.iter().map(|(wake, after)| json!([key(wake), after]));
        json!({
            "writes": writes.collect::<Vec<_>>(),
            "events": events.collect::<Vec<_>>(),
            "wakeUps": wake_ups.collect::<Vec<_>>(),
        })
    }
}

/// Returns whether a merge patch would change a value.
fn changes(value: &Value, patch: &Value) -> bool {
    match patch {
        Value::Object(fields) => fields.iter().any(|(name, patch)| match patch {
            Value::Null => !value[name].is_null(),
            Value::Object(_) if value[name].is_object() || value[name].is_null() => changes(&value[name], patch),
            other => value[name] != *other,
        }),
        other => value != other,
    }
}

/// Applies a merge patch (RFC 7386).
pub(super) fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, value) in fields {
        match (value, target.as_object_mut()) {
            (Value::Null, Some(map)) => drop(map.remove(name)),
            (value, Some(map)) => merge(map.entry(name.clone()).or_insert(Value::Null), value),
            (_, None) => {}
        }
    }
}
