//! Conditions of a Plugin object that list which objects its controller fails on, writes too much, or lacks a grant for.
use sampan_api::{
    Key, Object, Operation, Write,
    plugin::{Mode, PluginSpec},
    time::Timestamp,
    views::{PluginCondition, PluginStatus},
};
use sampan_state::Event;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Delay before a change is written, since several objects often change together.
const DELAY: Duration = Duration::from_secs(1);

/// Maximum number of objects that a message names.
const LISTED: usize = 5;

/// A problem that a controller has with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// The controller fails on it.
    SetAside,
    /// The controller writes it too often, or creates too many objects.
    Throttled,
    /// The controller needs more than its grants allow.
    Denied,
}

impl Problem {
    const ALL: [Problem; 3] = [Problem::SetAside, Problem::Throttled, Problem::Denied];

    /// Returns the type and the reason of the condition.
    fn condition(self) -> (&'static str, &'static str) {
        match self {
            Problem::SetAside => ("ObjectsSetAside", "PluginFails"),
            Problem::Throttled => ("Throttled", "TooManyWrites"),
            Problem::Denied => ("AccessDenied", "MissingGrant"),
        }
    }
}

#[derive(Clone, Debug)]
struct Note {
    text: String,
    /// When the problem expires, unless it is reported again.
    until: Option<Instant>,
}

/// The problems of one controller.
#[derive(Debug, Default)]
pub struct PluginConditions {
    problems: BTreeMap<(Problem, Key), Note>,
    due: Option<Instant>,
}

impl PluginConditions {
    /// Records a problem with an object. It is forgotten after `until`, if that is given.
    pub fn add(&mut self, problem: Problem, object: Key, text: String, until: Option<Instant>) {
        let note = Note { text, until };
        let before = self.problems.insert((problem, object), note);
        if before.is_none() {
            self.check_soon();
        }
    }

    /// Forgets a problem that is solved.
    pub fn remove(&mut self, problem: Problem, object: &Key) {
        if !self.problems.is_empty() && self.problems.remove(&(problem, object.clone())).is_some() {
            self.check_soon();
        }
    }

    /// Returns the objects that have a problem.
    pub fn objects(&self, problem: Problem) -> impl Iterator<Item = &Key> {
        let found = self.problems.keys().filter(move |(known, _)| *known == problem);
        found.map(|(_, object)| object)
    }

    /// Compares the Plugin object soon: it may have changed.
    pub fn check_soon(&mut self) {
        let soon = Instant::now() + DELAY;
        self.due = Some(self.due.map_or(soon, |due| due.min(soon)));
    }

    /// Returns when to call [`PluginConditions::write`].
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Returns the write that updates the conditions of the Plugin object, if they are outdated. The write fails if the object
    /// has changed. Returns `None` for a plugin that is no longer active: its loop is about to end.
    pub fn write(&mut self, key: &Key, object: Option<&Object>, time: Timestamp, now: Instant) -> Option<Write> {
        self.problems
            .retain(|_, note| note.until.is_none_or(|until| until > now));
        self.due = self.problems.values().filter_map(|note| note.until).min();

        let object = object.filter(|object| is_active(object))?;
        let stored = stored(object);
        let mut conditions: Vec<Value> = stored.iter().filter(|known| !is_problem(known)).cloned().collect();
        conditions.extend(Problem::ALL.into_iter().filter_map(|problem| {
            let (kind, reason) = problem.condition();
            let before = stored.iter().find(|known| PluginCondition::new(known).type_() == kind);
            let since = before.map_or_else(
                || json!(time),
                |known| known[PluginCondition::LAST_TRANSITION_TIME].clone(),
            );
            let message = self.message(problem)?;
            Some(
                json!({"type": kind, "status": "True", "reason": reason, "message": message,
                "lastTransitionTime": since}),
            )
        }));

        (conditions != stored).then(|| replace(key, object, &conditions))
    }

    /// Returns whether somebody else has removed the problems from the Plugin object: the plugin was activated again.
    pub fn are_cleared_by(&self, event: &Event) -> bool {
        let has_problems = |object: &Object| stored(object).iter().any(is_problem);
        let before = event.previous.as_deref();
        !self.problems.is_empty()
            && is_active(&event.object)
            && before.is_some_and(has_problems)
            && !has_problems(&event.object)
    }

    /// Lists the objects with a problem; `None` if there are none.
    fn message(&self, problem: Problem) -> Option<String> {
        let notes = self.problems.iter().filter(|((known, _), _)| *known == problem);
        let text: Vec<&str> = notes.map(|(_, note)| note.text.as_str()).collect();
        let listed = text.get(..LISTED).unwrap_or(&text).join("; ");
        match text.len() {
            0 => None,
            count if count > LISTED => Some(format!("{listed}; and {} more", count - LISTED)),
            _ => Some(listed),
        }
    }
}

fn is_active(object: &Object) -> bool {
    let spec: PluginSpec = object.field("spec").unwrap_or_default();
    spec.effective().mode == Mode::Active
}

/// Returns the conditions of a Plugin object.
fn stored(object: &Object) -> Vec<Value> {
    let status = object.field_value("status");
    PluginStatus::new(&status).conditions().as_slice().to_vec()
}

fn is_problem(condition: &Value) -> bool {
    let mut types = Problem::ALL.iter().map(|problem| problem.condition().0);
    types.any(|known| PluginCondition::new(condition).type_() == known)
}

fn replace(key: &Key, object: &Object, conditions: &[Value]) -> Write {
    let patch = Operation::MergeStatus(json!({"status": {"conditions": conditions}}));
    Write::new(key.clone(), patch).expecting(object.metadata.resource_version)
}

/// Returns the write that clears a controller's problem conditions. An active controller then starts over with all objects,
/// including those that were set aside. `None` if there is no such condition.
pub fn restart_controller(key: &Key, object: &Object) -> Option<Write> {
    let (problems, others): (Vec<Value>, Vec<Value>) = stored(object).into_iter().partition(is_problem);
    (!problems.is_empty()).then(|| replace(key, object, &others))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::plugin;
    use std::sync::Arc;

    /// Applies a write to the status of a Plugin object.
    fn apply(object: &mut Object, write: Write) {
        let Operation::MergeStatus(patch) = write.operation else {
            panic!("{write:?}")
        };
        object.set_field("status", &patch["status"]);
    }

    #[test]
    fn conditions_follow_the_problems_and_leave_others_alone() {
        let key = Key::new(plugin::RESOURCE, "", "mine");
        let active = json!({"type": "Active", "status": "True"});
        let mut object = Object::default()
            .with_field("spec", &json!({"mode": "Active"}))
            .with_field("status", &json!({"conditions": [active]}));
        let mut conditions = PluginConditions::default();
        let time = Timestamp::from_millis(0);
        assert_eq!(conditions.write(&key, Some(&object), time, Instant::now()), None);
        for number in 0..7 {
            let name = format!("c{number}");
            let key = Key::new("configmaps", "default", &name);
            conditions.add(Problem::SetAside, key, name, None);
        }
        assert!(conditions.due().is_some());
        let write = conditions.write(&key, Some(&object), time, Instant::now()).unwrap();
        apply(&mut object, write);
        let found = object.field_value("status")["conditions"].clone();
        assert_eq!(found[0], active);
        assert_eq!(
            (&found[1]["type"], &found[1]["message"]),
            (&json!("ObjectsSetAside"), &json!("c0; c1; c2; c3; c4; and 2 more"))
        );
        assert_eq!(
            conditions.write(&key, Some(&object), Timestamp::from_millis(9_000), Instant::now()),
            None
        );
        // The plugin is activated again.
        let mut cleared = object.clone();
        apply(&mut cleared, restart_controller(&key, &object).unwrap());
        assert_eq!(cleared.field_value("status")["conditions"], json!([active]));
        assert_eq!(restart_controller(&key, &cleared), None);
        let event = |now: &Object, before: &Object| Event {
            cause: Default::default(),
            kind: sampan_state::EventKind::Modified,
            revision: 1,
            key: key.clone(),
            object: Arc::new(now.clone()),
            previous: Some(Arc::new(before.clone())),
        };
        assert!(conditions.are_cleared_by(&event(&cleared, &object)));
        assert!(!conditions.are_cleared_by(&event(&object, &cleared)));
        // Another plugin is activated instead.
        cleared.set_field("spec", &json!({"mode": "LastGood"}));
        assert!(!conditions.are_cleared_by(&event(&cleared, &object)));
        assert_eq!(conditions.write(&key, Some(&cleared), time, Instant::now()), None);
        for number in 0..7 {
            let key = Key::new("configmaps", "default", &format!("c{number}"));
            conditions.remove(Problem::SetAside, &key);
        }
        let write = conditions.write(&key, Some(&object), time, Instant::now()).unwrap();
        apply(&mut object, write);
        assert_eq!(object.field_value("status")["conditions"], json!([active]));
        assert_eq!(conditions.due(), None);
    }
}
