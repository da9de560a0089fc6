//! PriorityClasses. The state applies them to new pods.
use crate::{Causes, Document, Request, Strategy};
use sampan_api::{ApiError, Key, Reason, Selection, views::PriorityClass};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::priority::{self, Class, PREEMPTS, SYSTEM_CLASSES};
use serde_json::Value;

/// Reserved prefix of priority classes.
const SYSTEM_PREFIX: &str = "system-";

/// Limit of a user's priority class.
const MAX_USER_PRIORITY: i64 = 1_000_000_000;

pub(crate) const PRIORITY_CLASS: Strategy = Strategy {
    kinds: &["PriorityClass"],
    validate,
    normalize,
    check_immutable,
    admit: one_default,
    check_deletion,
    columns: &[
        NAME,
        standard("VALUE", |o, _| PriorityClass::new(o).value().to_string()),
        standard("GLOBAL-DEFAULT", |o, _| is_default(o).to_string()),
        AGE,
        standard("PREEMPTIONPOLICY", |o, _| preemption(o)),
    ],
    ..Strategy::DEFAULT
};

fn validate(class: &Document, causes: &mut Causes) {
    let name = class.metadata.name.as_str();
    let value = class.get(PriorityClass::VALUE);
    let system = SYSTEM_CLASSES.iter().find(|(known, ..)| *known == name);

    match system {
        Some((_, system_value, _)) if i64::from(*system_value) != value => {
            causes.add(
                "value",
                format!("{value} is not {system_value}, which this class of the system is worth"),
            );
        }
        None if value > MAX_USER_PRIORITY => {
            causes.add(
                "value",
                format!("maximum allowed value of a user defined priority is {MAX_USER_PRIORITY}"),
            );
        }
        _ => {}
    }

    if system.is_none() && name.starts_with(SYSTEM_PREFIX) {
        let message = format!("priority class names with '{SYSTEM_PREFIX}' prefix are reserved for system use only");
        causes.add("metadata.name", message);
    }
}

fn normalize(class: &mut Document) {
    if class[PriorityClass::PREEMPTION_POLICY.name].is_null() {
        class.set(PriorityClass::PREEMPTION_POLICY.name, PREEMPTS);
    }
    if class[PriorityClass::VALUE.name].is_null() {
        class.set(PriorityClass::VALUE.name, 0);
    }
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    if stored[PriorityClass::VALUE.name] != next[PriorityClass::VALUE.name] {
        causes.immutable("value", ": may not be changed in an update");
    }

    let field = PriorityClass::PREEMPTION_POLICY.name;
    let [before, after] = [stored, next].map(|class| class[field].as_str().unwrap_or(PREEMPTS));
    if before != after {
        causes.immutable(field, "");
    }
}

/// Checks that there is only one default class. Two created at the same time may both be stored; then the one with the
/// lowest value counts.
///
/// # Errors
/// `Forbidden`, with the other default class.
fn one_default(request: &Request<'_>, class: &mut Document) -> Result<(), ApiError> {
    if !class.get(PriorityClass::GLOBAL_DEFAULT) {
        return Ok(());
    }

    let name = &class.metadata.name;
    let classes = Selection::of(priority::CLASSES);
    let mut others = request.state.list(&classes).filter(|(key, _)| *key.name != **name);
    match others.find(|(_, other)| Class::of(other).1) {
        None => Ok(()),
        Some((other, _)) => {
            let message = format!(
                "{} is forbidden: PriorityClass {} is already marked as default. Only one default can exist",
                priority::key(name),
                other.name
            );
            Err(ApiError::new(Reason::Forbidden, message))
        }
    }
}

fn check_deletion(key: &Key) -> Result<(), ApiError> {
    if SYSTEM_CLASSES.iter().any(|(name, ..)| **name == *key.name) {
        let message = format!("{key} is forbidden: this is a system priority class and cannot be deleted");
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    Ok(())
}

/// Reports whether it is the default class.
pub fn is_default(class: &Value) -> bool {
    PriorityClass::new(class).global_default()
}

pub fn preemption(class: &Value) -> String {
    PriorityClass::new(class).preemption_policy().to_owned()
}

#[cfg(test)]
mod tests {
    use crate::testing::wrong_fields;
    use serde_json::{Value, json};

    fn class(name: &str, more: Value) -> Value {
        let mut class =
            json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name}});
        class
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().cloned().unwrap());
        class
    }

    #[test]
    fn priorities_of_users_are_limited() {
        for (name, more, fields) in [
            (
                "a",
                json!({"value": 1_000_000_000, "globalDefault": true, "description": "x"}),
                &[][..],
            ),
            ("a", json!({"value": -5, "preemptionPolicy": "Never"}), &[]),
            ("a", json!({"value": 1_000_000_001}), &["value"]),
            (
                "a",
                json!({"value": 1, "preemptionPolicy": "never"}),
                &["preemptionPolicy"],
            ),
            ("a", json!({"value": "1"}), &["value"]),
            ("a", json!({}), &[]),
            ("system-mine", json!({"value": 1}), &["metadata.name"]),
            ("system-node-critical", json!({"value": 2_000_001_000}), &[]),
            ("system-node-critical", json!({"value": 5}), &["value"]),
        ] {
            assert_eq!(wrong_fields(&class(name, more.clone())), fields, "{name} {more}");
        }
    }
}
