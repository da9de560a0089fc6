//! Builds conditions, and keeps those that other controllers have written.
use crate::{objects::Objects, status::StatusEntry};
use gateway_model::{CONTROLLER, Problem, items};
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    pod_model::conditions,
    serde_json::json,
    views::Condition,
};

/// The message of a condition without a problem. It also ends each `Accepted` of a Gateway or ListenerSet, whose status
/// has no other mark of its writer.
pub const CHECKED: &str = "checked by sampan.dev/gateway";

/// The conditions of an object, or of one of its listeners, parents or ancestors.
pub struct Conditions<'a> {
    pub all: Vec<Value>,
    generation: i64,
    now: &'a str,
}

impl<'a> Conditions<'a> {
    /// Starts with the conditions in `before`.
    pub fn new(object: &Object, before: &Value, objects: &'a Objects<'_>) -> Self {
        Conditions {
            all: conditions::all(before).to_vec(),
            generation: object.generation(),
            now: &objects.now,
        }
    }

    pub fn set(&mut self, kind: &str, status: &str, reason: &str, message: &str) {
        let condition = Condition::builder()
            .type_(kind)
            .status(status)
            .reason(reason)
            .message(message)
            .observed_generation(self.generation)
            .last_transition_time(self.now);
        conditions::set(&mut self.all, condition.build());
    }

    /// Sets a condition that is true unless there is a problem.
    pub fn unless(&mut self, kind: &str, problem: Option<&Problem>) {
        match problem {
            Some(problem) => self.set(kind, "False", problem.reason, &problem.message),
            None => self.set(kind, "True", kind, CHECKED),
        }
    }

    /// Sets a condition that exists only while there is a problem.
    pub fn only_with(&mut self, kind: &str, problem: Option<&Problem>) {
        match problem {
            Some(problem) => self.set(kind, "True", problem.reason, &problem.message),
            None => self.all.retain(|condition| Condition::new(condition).type_() != kind),
        }
    }
}

/// Returns this controller's entries of a route's `parents` or a policy's `ancestors`.
pub fn own_entries<'a>(object: &'a Object, list: &str) -> impl Iterator<Item = StatusEntry<'a>> {
    let entries = items(&object.status()[list]).iter().map(StatusEntry::new);
    entries.filter(|entry| entry.controller_name() == CONTROLLER)
}

/// Replaces these entries, as far as the list has room. Their order is no change: another controller may prefer another.
pub fn replace_entries(plan: &mut Plan, object: &Object, list: &str, mut own: Vec<Value>, limit: usize) {
    let all = items(&object.status()[list]).iter();
    let (before, mut all): (Vec<_>, Vec<_>) =
        all.partition(|entry| StatusEntry::new(entry).controller_name() == CONTROLLER);
    own.truncate(limit.saturating_sub(all.len()));
    if before.len() != own.len() || own.iter().any(|entry| !before.contains(&entry)) {
        all.extend(&own);
        plan.patch_status(object, json!({list: all}));
    }
}
