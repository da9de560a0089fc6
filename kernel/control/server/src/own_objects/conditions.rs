//! Reads and sets one of the conditions in an object's status.
use sampan_api::{Key, Object, Operation, Write, pod_model::conditions, time::Timestamp, views};
use sampan_replica::clock;
use serde_json::{Value, json};

pub struct Condition {
    pub kind: &'static str,
    pub holds: bool,
    pub reason: &'static str,
    pub message: String,
}

/// Returns the conditions of an object.
pub fn all(object: &Object) -> Vec<Value> {
    conditions::all(&object.field_value("status")).to_vec()
}

/// Returns an object's condition of a type, or null.
pub fn find(object: &Object, kind: &str) -> Value {
    conditions::find(&object.field_value("status"), kind)
        .cloned()
        .unwrap_or_default()
}

impl Condition {
    fn status(&self) -> &'static str {
        if self.holds { "True" } else { "False" }
    }

    /// Returns the condition as one that begins now.
    pub fn to_value(&self) -> Value {
        views::Condition::builder()
            .type_(self.kind)
            .status(self.status())
            .reason(self.reason)
            .message(&self.message)
            .last_transition_time(Timestamp::from_millis(clock::now_millis()).to_string())
            .build()
    }

    /// Returns the write that gives an object this condition and keeps its others; none if it has it.
    pub fn write(&self, key: &Key, object: &Object) -> Option<Write> {
        let mut conditions = all(object);
        if !conditions::set(&mut conditions, self.to_value()) {
            return None;
        }
        let patch = Operation::MergeStatus(json!({"status": {"conditions": conditions}}));
        Some(Write::new(key.clone(), patch).expecting(object.metadata.resource_version))
    }
}
