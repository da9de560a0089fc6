//! Rules of Deployments and ReplicaSets, including their pod templates.
use super::{add, not_negative, one_of, pods::pod};
use crate::{Cause, Object};
use serde_json::Value;

/// Kubernetes' default of `progressDeadlineSeconds`.
const PROGRESS_DEADLINE_SECONDS: i64 = 600;

/// Checks that a name leaves room for what a controller appends to it, within the 63 characters of a label.
pub(super) fn short_name(object: &Object, appended: &str, causes: &mut Vec<Cause>) {
    const MAX_NAME_BYTES: usize = 52;
    const GENERATED_BYTES: usize = 5;
    let length = match object.metadata.name.len() {
        0 => object.metadata.generate_name.len() + GENERATED_BYTES,
        length => length,
    };
    if length > MAX_NAME_BYTES {
        let message = format!("has more than {MAX_NAME_BYTES} characters: with {appended}, it becomes a label of pods");
        add("metadata.name".to_owned(), message, causes);
    }
}

/// Checks the spec of a kind that keeps pods of a template running.
pub(super) fn replicated(spec: &Value, causes: &mut Vec<Cause>) {
    let at = |pointer: &str| spec.pointer(pointer).unwrap_or(&Value::Null);
    for field in [
        "replicas",
        "minReadySeconds",
        "revisionHistoryLimit",
        "progressDeadlineSeconds",
    ] {
        not_negative(&format!("spec.{field}"), at(&format!("/{field}")), causes);
    }
    one_of(
        "spec.strategy.type",
        at("/strategy/type"),
        &["RollingUpdate", "Recreate"],
        causes,
    );
    pod("spec.template.spec", at("/template/spec"), &["Always"], causes);
    selector_matches_template(spec, causes);
    rolling_update(spec, causes);
}

pub(super) fn selector_matches_template(spec: &Value, causes: &mut Vec<Cause>) {
    let labels = spec.pointer("/template/metadata/labels").cloned().unwrap_or_default();
    let labels = serde_json::from_value(labels).unwrap_or_default();
    let selector = serde_json::from_value(spec["selector"].clone()).unwrap_or_default();
    let matches = crate::LabelSelector::from_json(&selector).map(|s| s.matches(&labels));
    let (field, message) = match matches {
        Err(error) => ("spec.selector", error.message),
        Ok(_) if selector == Default::default() => {
            ("spec.selector", "required: matchLabels or matchExpressions".to_owned())
        }
        Ok(false) => ("spec.template.metadata.labels", "must match spec.selector".to_owned()),
        Ok(true) => return,
    };
    causes.push(Cause {
        field: field.to_owned(),
        message,
    });
}

fn rolling_update(spec: &Value, causes: &mut Vec<Cause>) {
    let mut zeros = 0;
    for name in ["maxSurge", "maxUnavailable"] {
        let value = spec
            .pointer(&format!("/strategy/rollingUpdate/{name}"))
            .unwrap_or(&Value::Null);
        let number = match value {
            Value::Number(number) => number.as_i64(),
            Value::String(text) => text.strip_suffix('%').and_then(|percent| percent.parse().ok()),
            _ => continue,
        };
        match number {
            Some(0) => zeros += 1,
            Some(number) if number > 0 => {}
            _ => {
                let message = format!("{value} is neither a number of pods nor a percentage as in \"25%\"");
                causes.push(Cause {
                    field: format!("spec.strategy.rollingUpdate.{name}"),
                    message,
                });
            }
        }
    }
    if zeros == 2 {
        let message = "must not be 0 when maxSurge is 0: the rollout could not proceed".to_owned();
        causes.push(Cause {
            field: "spec.strategy.rollingUpdate.maxUnavailable".to_owned(),
            message,
        });
    }
}

/// Checks how a Deployment replaces its pods.
pub(super) fn rollout(spec: &Value, causes: &mut Vec<Cause>) {
    let strategy = &spec["strategy"];
    if strategy["type"] == "Recreate" && !strategy["rollingUpdate"].is_null() {
        let message = "is only for type RollingUpdate: leave it out, or change the type";
        add("spec.strategy.rollingUpdate".to_owned(), message, causes);
    }
    let ready = spec["minReadySeconds"].as_i64().unwrap_or_default();
    let deadline = spec["progressDeadlineSeconds"].as_i64();
    let seconds = deadline.unwrap_or(PROGRESS_DEADLINE_SECONDS);
    // A negative number has an error already.
    if (0..=ready).contains(&seconds) {
        let default = if deadline.is_none() { " (the default)" } else { "" };
        let message = format!("{seconds}{default} is not more than minReadySeconds, which is {ready}");
        add("spec.progressDeadlineSeconds".to_owned(), message, causes);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    /// Returns the wrong fields with their messages.
    fn wrong(kind: &str, more: &Value) -> Vec<(String, String)> {
        let labels = json!({"app": "a"});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        let mut spec = json!({"selector": {"matchLabels": labels}, "template": template});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let object = json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec});
        let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        causes.into_iter().map(|cause| (cause.field, cause.message)).collect()
    }

    /// Asserts that a spec is valid, and that each change of a field yields one cause, which has the given text.
    pub fn assert_causes(kind: &str, valid: &Value, changes: &[(&str, Value, &str)]) {
        let version = crate::kinds::of_name(kind).unwrap().api_version;
        let causes = |spec: &Value| {
            let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec});
            let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
            Vec::from_iter(causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)))
        };
        assert_eq!(causes(valid), [""; 0]);
        for (path, value, expected) in changes {
            let mut spec = valid.clone();
            *path.split('.').fold(&mut spec, |within, field| &mut within[field]) = value.clone();
            let found = causes(&spec);
            assert!(found.len() == 1 && found[0].contains(expected), "{path}: {found:?}");
        }
    }

    #[test]
    fn a_rollout_has_the_settings_of_its_type_and_time_to_proceed() {
        for more in [
            json!({"strategy": {"type": "Recreate", "rollingUpdate": null}}),
            json!({"strategy": {"rollingUpdate": {"maxSurge": 1}}}),
            json!({"minReadySeconds": 599}),
            json!({"minReadySeconds": 600, "progressDeadlineSeconds": 601}),
        ] {
            assert_eq!(wrong("Deployment", &more), [], "{more}");
        }
        for (more, field, expected) in [
            (
                json!({"strategy": {"type": "Recreate", "rollingUpdate": {"maxSurge": 1}}}),
                "spec.strategy.rollingUpdate",
                "is only for type RollingUpdate",
            ),
            (
                json!({"progressDeadlineSeconds": 0}),
                "spec.progressDeadlineSeconds",
                "0 is not more than minReadySeconds, which is 0",
            ),
            (
                json!({"minReadySeconds": 600}),
                "spec.progressDeadlineSeconds",
                "600 (the default) is not more",
            ),
            (
                json!({"progressDeadlineSeconds": -1}),
                "spec.progressDeadlineSeconds",
                "-1 is negative",
            ),
        ] {
            let wrong = wrong("Deployment", &more);
            let [(at, message)] = &wrong[..] else {
                panic!("{more}: {wrong:?}")
            };
            assert!(at == field && message.contains(expected), "{more}: {at}: {message}");
        }
        // A ReplicaSet has no deadline.
        assert_eq!(wrong("ReplicaSet", &json!({"minReadySeconds": 700})), []);
    }
}
