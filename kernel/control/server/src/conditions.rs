//! Reads and sets one of the conditions in an object's status.
use sampan_api::{Key, Object, Operation, Write, time::Timestamp};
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
    let status = object.field_value("status");
    status["conditions"].as_array().cloned().unwrap_or_default()
}

/// Returns an object's condition of a type, or null.
pub fn find(object: &Object, kind: &str) -> Value {
    let found = all(object).into_iter().find(|known| known["type"] == kind);
    found.unwrap_or_default()
}

impl Condition {
    fn status(&self) -> &'static str {
        if self.holds { "True" } else { "False" }
    }

    /// Returns the condition as one that begins now.
    pub fn to_value(&self) -> Value {
        json!({
            "type": self.kind, "status": self.status(), "reason": self.reason, "message": self.message,
            "lastTransitionTime": Timestamp::from_millis(clock::now_millis()),
        })
    }

    /// Returns the write that gives an object this condition and keeps its others; none if it has it.
    pub fn write(&self, key: &Key, object: &Object) -> Option<Write> {
        let (mut conditions, mut next) = (all(object), self.to_value());
        match conditions.iter_mut().find(|known| known["type"] == self.kind) {
            Some(known) => {
                if known["status"] == self.status() {
                    next["lastTransitionTime"] = known["lastTransitionTime"].clone();
                }
                if *known == next {
                    return None;
                }
                *known = next;
            }
            None => conditions.push(next),
        }
        let patch = Operation::MergeStatus(json!({"status": {"conditions": conditions}}));
        Some(Write::new(key.clone(), patch).expecting(object.metadata.resource_version))
    }
}
