//! Checks a controller's plan and converts it to the kernel's types.
use super::types;
use crate::{InvalidAnswer, invalid};
use sampan_api::{
    Key, MAX_OBJECT_BYTES, Object, Operation, Write, definition, kinds, plan::Deletion,
    pod_model::well_known::MAINTENANCES,
};
use serde_json::Value;
use std::time::Duration;

/// Limit of writes, and of wake-ups, in a plan. A changed node may concern thousands of Ingresses and Services.
const MAX_WRITES: usize = 10_000;

/// Limit of events in a plan.
const MAX_EVENTS: usize = 1000;

/// A checked plan of a controller.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ControllerPlan {
    /// Committed together.
    pub writes: Vec<Write>,
    pub events: Vec<PolicyEvent>,
    /// Keys to reconcile again, and after how long.
    pub wake_ups: Vec<(Key, Duration)>,
}

/// An event about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyEvent {
    pub about: Key,
    pub warning: bool,
    pub reason: String,
    pub message: String,
}

pub(super) fn kernel_key(key: &types::Key) -> Key {
    Key::new(&key.resource, &key.namespace, &key.name)
}

pub(super) fn guest_key(key: &Key) -> types::Key {
    types::Key {
        resource: key.resource.to_string(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
    }
}

/// Converts a creation or a merge patch, which are the writes of a server-side apply.
pub(super) fn guest_write(write: Write) -> Option<types::Write> {
    let operation = match write.operation {
        Operation::Create(object) => types::Operation::Create(String::from_utf8(object.to_json()).ok()?),
        Operation::Merge(patch) => types::Operation::Patch(patch.to_string()),
        _ => return None,
    };
    Some(types::Write {
        key: guest_key(&write.key),
        operation,
        expect: (write.expect != 0).then_some(write.expect),
    })
}

/// Checks and converts a plan.
///
/// # Errors
/// The first invalid write, and why.
pub(super) fn kernel_plan(plan: types::Plan) -> Result<ControllerPlan, InvalidAnswer> {
    if plan.writes.len().max(plan.wake_ups.len()) > MAX_WRITES || plan.events.len() > MAX_EVENTS {
        let what = invalid!(
            "a plan of {} writes, {} events and {} wake-ups is too large: the limits are {MAX_WRITES}, {MAX_EVENTS} and {MAX_WRITES}",
            plan.writes.len(),
            plan.events.len(),
            plan.wake_ups.len()
        );
        return Err(what);
    }

    let writes = plan
        .writes
        .into_iter()
        .enumerate()
        .map(|(number, write)| kernel_write(write).map_err(|why| invalid!("write {number} of its plan: {why}")));
    let events = plan.events.into_iter().map(|event| PolicyEvent {
        about: kernel_key(&event.about),
        warning: event.severity == types::Severity::Warning,
        reason: event.reason.chars().take(128).collect(),
        message: event.message.chars().take(1024).collect(),
    });
    let wake_ups = plan
        .wake_ups
        .iter()
        .map(|wake| (kernel_key(&wake.key), Duration::from_millis(wake.after_ms)));

    Ok(ControllerPlan {
        writes: writes.collect::<Result<_, _>>()?,
        events: events.collect(),
        wake_ups: wake_ups.collect(),
    })
}

/// Checks that a controller may write objects of a built-in resource under this key.
fn check_key(key: &Key, operation: &types::Operation) -> Result<(), InvalidAnswer> {
    let kind =
        kinds::of_resource(&key.resource).ok_or_else(|| invalid!("no resource \"{}\" is known", key.resource))?;
    if kind.namespaced == key.namespace.is_empty() {
        return Err(invalid!(
            "{key} {} a namespace",
            if kind.namespaced { "needs" } else { "has no" }
        ));
    }
    // The task of a Maintenance is in its spec, which only administrators write.
    let is_progress = key.resource == MAINTENANCES && matches!(operation, types::Operation::PatchStatus(_));
    if kind.governs_cluster() && !is_progress {
        return Err(invalid!(
            "{key}: controllers cannot write objects of {}",
            kind.api_version
        ));
    }
    Ok(())
}

fn kernel_write(write: types::Write) -> Result<Write, InvalidAnswer> {
    let key = kernel_key(&write.key);
    // The server checks the scope and the kind of a custom resource, since they are part of the state.
    let is_custom = definition::is_custom_resource(&key.resource);
    if !is_custom {
        check_key(&key, &write.operation)?;
    }

    let object = |json: &str| -> Result<Object, InvalidAnswer> {
        let object = Object::from_json(json.as_bytes()).map_err(|error| InvalidAnswer(error.message))?;
        let own = if is_custom {
            Key::new(&key.resource, &object.metadata.namespace, &object.metadata.name)
        } else {
            object.key().map_err(|error| InvalidAnswer(error.message))?
        };
        let elsewhere = |own: &str, key: &str| !own.is_empty() && own != key;
        if own.resource != key.resource
            || (!key.name.is_empty() && own.name != key.name)
            || elsewhere(&own.namespace, &key.namespace)
        {
            return Err(invalid!("the object is {own}, and its key {key}"));
        }
        Ok(object)
    };

    let patch = |json: &str| -> Result<Value, InvalidAnswer> {
        if json.len() > MAX_OBJECT_BYTES {
            return Err(invalid!(
                "the patch has {} bytes, and {MAX_OBJECT_BYTES} are the limit",
                json.len()
            ));
        }
        let value: Value = sampan_api::json::read(json.as_bytes())
            .map_err(|error| invalid!("the patch is not valid JSON: {error}"))?;
        if value.is_object() {
            Ok(value)
        } else {
            Err(invalid!("the patch is not a JSON object"))
        }
    };

    let operation = match &write.operation {
        types::Operation::Create(json) => Operation::Create(object(json)?),
        types::Operation::Replace(json) => Operation::Replace(object(json)?),
        types::Operation::ReplaceStatus(json) => Operation::ReplaceStatus(object(json)?),
        types::Operation::Patch(json) => Operation::Merge(patch(json)?),
        types::Operation::PatchStatus(json) => Operation::MergeStatus(patch(json)?),
        types::Operation::Delete => Operation::Delete(Deletion::default()),
    };
    if key.name.is_empty() && !matches!(operation, Operation::Create(_)) {
        return Err(invalid!("a key of {} has no name", key.resource));
    }

    Ok(Write {
        key,
        operation,
        expect: write.expect.unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wakes(count: usize) -> types::Plan {
        let wake_up = types::WakeUp {
            key: guest_key(&Key::new("ingresses.networking.k8s.io", "default", "a")),
            after_ms: 0,
        };
        types::Plan {
            writes: Vec::new(),
            events: Vec::new(),
            wake_ups: vec![wake_up; count],
        }
    }

    #[test]
    fn a_controller_writes_only_the_status_of_a_maintenance() {
        use types::Operation::{Create, Delete, Patch, PatchStatus, Replace};
        let key = Key::new(MAINTENANCES, "", "default");
        assert!(check_key(&key, &PatchStatus(String::new())).is_ok());
        for operation in [
            Create(String::new()),
            Replace(String::new()),
            Patch(String::new()),
            Delete,
        ] {
            assert!(check_key(&key, &operation).is_err());
        }
    }

    #[test]
    fn a_node_may_wake_thousands_of_ingresses() {
        assert_eq!(kernel_plan(wakes(10_000)).unwrap().wake_ups.len(), 10_000);
        let error = kernel_plan(wakes(10_001)).unwrap_err().to_string();
        assert_eq!(
            error,
            "a plan of 0 writes, 0 events and 10001 wake-ups is too large: the limits are 10000, 1000 and 10000"
        );
    }
}
