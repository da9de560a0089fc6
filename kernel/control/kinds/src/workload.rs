//! Rules and columns that the kinds with a template of pods share.
use crate::{
    Causes, Document, FieldValue, Strategy,
    causes::is_empty_selector,
    pod,
    strategy::{Defaults, text},
};
use sampan_api::LabelSelector;
use sampan_printers::columns::{Column, selector, wide};
use serde_json::{Map, Value, json};

pub const ROLLING: &str = "spec.updateStrategy.rollingUpdate";

const NO_SELECTOR: &str = "required: at least one entry in matchLabels or matchExpressions";

/// The base of the strategies of kinds with `spec.template`.
pub const WORKLOAD: Strategy = Strategy {
    validate_manifest: |object, causes| validate_template("spec.template", &object["spec"]["template"], causes),
    ..Strategy::DEFAULT
};

pub const CONTAINERS: Column = wide("CONTAINERS", |o, _| containers(o));

pub const IMAGES: Column = wide("IMAGES", |o, _| images(o));

pub const SELECTOR: Column = wide("SELECTOR", |o, _| selector(&o["spec"]["selector"]));

/// Checks the rules of a template that do not apply to the objects of plans; `at` is its position in the object.
pub fn validate_template(at: &str, template: &Value, causes: &mut Causes) {
    pod::spec_of_manifest(&format!("{at}.spec"), &template["spec"], true, causes);
    pod::wasm::validate_template(at, template, &template["spec"], causes);
    causes.template_labels(at, template);
}

/// Checks the template of a kind whose pods run until they are replaced.
pub fn validate_without_deadline(_: Option<&Document>, object: &Document, causes: &mut Causes) {
    let field = "spec.template.spec.activeDeadlineSeconds";
    causes.add_if(
        !object.at(field).is_null(),
        field,
        "makes each pod of this workload fail after that time",
    );
}

/// Checks that a name leaves room for what a controller appends to it, within the 63 characters of a label.
pub fn short_name(object: &Document, appended: &str, causes: &mut Causes) {
    const MAX_NAME_BYTES: usize = 52;
    const GENERATED_BYTES: usize = 5;
    let length = match object.metadata.name.len() {
        0 => object.metadata.generate_name.len() + GENERATED_BYTES,
        length => length,
    };
    if length > MAX_NAME_BYTES {
        let message = format!("has more than {MAX_NAME_BYTES} characters: with {appended}, it becomes a label of pods");
        causes.add("metadata.name", message);
    }
}

/// Checks the spec of a kind that keeps pods of a template running.
pub fn replicated(spec: &Value, causes: &mut Causes) {
    pod::validation::spec("spec.template.spec", &spec["template"]["spec"], &["Always"], causes);
    selector_matches_template(spec, causes);
    rolling_update(spec, causes);
}

/// As [`replicated`], for a kind that has only its selector to tell its pods by. A Deployment adds a label to the selector.
pub fn set_of_pods(spec: &Value, causes: &mut Causes) {
    replicated(spec, causes);
    // Each spelling has the one error of the stored form, so that the manifest of a stored object can be applied again.
    if is_empty_selector(&spec["selector"]) && causes.0.iter().all(|cause| cause.field != "spec.selector") {
        causes.add("spec.selector", NO_SELECTOR);
    }
}

pub fn selector_matches_template(spec: &Value, causes: &mut Causes) {
    let labels = spec["template"]["metadata"]["labels"].clone();
    let labels = serde_json::from_value(labels).unwrap_or_default();
    let selector = serde_json::from_value(spec["selector"].clone()).unwrap_or_default();
    let matches = LabelSelector::from_json(&selector).map(|s| s.matches(&labels));
    let (field, message) = match matches {
        Err(error) => ("spec.selector", error.message),
        Ok(_) if selector == Default::default() => ("spec.selector", NO_SELECTOR.to_owned()),
        Ok(false) => ("spec.template.metadata.labels", "must match spec.selector".to_owned()),
        Ok(true) => return,
    };
    causes.add(field, message);
}

fn rolling_update(spec: &Value, causes: &mut Causes) {
    let mut zeros = 0;
    for name in ["maxSurge", "maxUnavailable"] {
        let value = &spec["strategy"]["rollingUpdate"][name];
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
                causes.add(format!("spec.strategy.rollingUpdate.{name}"), message);
            }
        }
    }
    if zeros == 2 {
        let message = "must not be 0 when maxSurge is 0: the rollout could not proceed".to_owned();
        causes.add("spec.strategy.rollingUpdate.maxUnavailable", message);
    }
}

/// Checks the fields that StatefulSets and DaemonSets share, and returns the settings of the rolling update.
pub fn update_strategy<'a>(spec: &'a Value, causes: &mut Causes) -> &'a Value {
    set_of_pods(spec, causes);
    &spec["updateStrategy"]["rollingUpdate"]
}

/// Checks and returns a number or percentage of a rolling update.
pub fn rolling_amount(rolling: &Value, name: &str, default: u64, causes: &mut Causes) -> Option<u64> {
    let percent = |text: &str| text.strip_suffix('%')?.parse::<u64>().ok();
    let number = match &rolling[name] {
        Value::Null => Some(default),
        Value::String(text) => percent(text).filter(|percent| *percent <= 100),
        other => other.as_u64(),
    };
    if number.is_none() {
        let message = format!(
            "{} is neither a number of pods nor a percentage up to \"100%\"",
            rolling[name]
        );
        causes.add(format!("{ROLLING}.{name}"), message);
    }
    number
}

/// Defaults the settings of a rolling update by the type of its strategy.
pub fn default_rolling_update(strategy: &mut Map<String, Value>) -> Defaults {
    match text(strategy, "type") {
        "" | "RollingUpdate" => vec![("rollingUpdate", json!({}))],
        // The object may still have the defaulted `rollingUpdate` of its former strategy.
        "Recreate" | "OnDelete" => {
            strategy.remove("rollingUpdate");
            Vec::new()
        }
        _ => Vec::new(),
    }
}

/// Returns the desired replicas, by default 1.
pub fn wanted(object: &Value) -> i64 {
    object["spec"]["replicas"].as_i64().unwrap_or(1)
}

/// Returns the names of the template's containers.
pub fn containers(object: &Value) -> String {
    of_containers(object, "name")
}

/// Returns the images of the template's containers.
pub fn images(object: &Value) -> String {
    of_containers(object, "image")
}

fn of_containers(object: &Value, field: &str) -> String {
    let containers = object.get("spec").unwrap_or(object)["template"]["spec"]["containers"]
        .items()
        .iter();
    containers
        .map(|container| container[field].text())
        .collect::<Vec<_>>()
        .join(",")
}

/// Gives an object without labels those of its pods.
pub fn inherit_labels(object: &mut Document) {
    if object.metadata.labels.is_empty() {
        let labels = object["spec"]["template"]["metadata"]["labels"].clone();
        object.metadata.labels = serde_json::from_value(labels).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        Document,
        testing::{workload_spec, wrong_fields},
        validate,
    };
    use serde_json::{Value, json};

    #[test]
    fn an_empty_selector_is_refused_unless_it_is_stored() {
        for kind in ["ReplicaSet", "DaemonSet", "StatefulSet"] {
            let set = |selector: Value| {
                let spec = json!({"selector": selector, "template": workload_spec()["template"]});
                json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec})
            };
            let stored = Document::from_value(set(json!({}))).unwrap();
            for next in [json!({}), json!({"matchLabels": {}}), json!({"matchExpressions": []})].map(set) {
                assert_eq!(wrong_fields(&next), ["spec.selector"], "{next}");
                validate::update(&stored, &Document::from_value(next).unwrap()).unwrap();
            }
        }
    }
}
