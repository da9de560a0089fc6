//! Rules and columns that the kinds with a template of pods share.
use crate::{
    Causes, Document, Strategy,
    causes::is_empty_selector,
    pod,
    strategy::{Defaults, text},
};
use sampan_api::{
    LabelSelector,
    views::{
        Container, DeploymentStrategy, PodSpec, PodTemplateSpec, ReplicaSet, ReplicaSetSpec, RollingUpdateDeployment,
    },
};
use sampan_printers::columns::{Column, selector, wide};
use serde_json::{Map, Value, json};

/// The view of any workload's spec. All have the `template` of a ReplicaSet, and most have its `selector`.
pub type WorkloadSpec<'a> = ReplicaSetSpec<'a>;

pub const ROLLING: &str = "spec.updateStrategy.rollingUpdate";

const NO_SELECTOR: &str = "required: at least one entry in matchLabels or matchExpressions";

/// The base of the strategies of kinds with `spec.template`.
pub const WORKLOAD: Strategy = Strategy {
    validate_manifest: |object, causes| validate_template("spec.template", spec(object).template(), causes),
    ..Strategy::DEFAULT
};

pub const CONTAINERS: Column = wide("CONTAINERS", |o, _| containers(ReplicaSet::new(o).spec().template()));

pub const IMAGES: Column = wide("IMAGES", |o, _| images(ReplicaSet::new(o).spec().template()));

pub const SELECTOR: Column = wide("SELECTOR", |o, _| selector(ReplicaSet::new(o).spec().selector().json()));

/// Returns the spec of a workload of any kind.
pub fn spec(object: &Document) -> WorkloadSpec<'_> {
    object.get(ReplicaSet::SPEC)
}

/// Checks the rules of a template that do not apply to the objects of plans; `at` is its position in the object.
pub fn validate_template(at: &str, template: PodTemplateSpec<'_>, causes: &mut Causes) {
    pod::spec_of_manifest(&format!("{at}.spec"), template.spec(), true, causes);
    pod::wasm::validate_template(at, template, template.spec(), causes);
    causes.template_labels(at, template.json());
}

/// Checks the template of a kind whose pods run until they are replaced.
pub fn validate_without_deadline(_: Option<&Document>, object: &Document, causes: &mut Causes) {
    if spec(object).template().spec().has(PodSpec::ACTIVE_DEADLINE_SECONDS) {
        let message = "makes each pod of this workload fail after that time";
        causes.add("spec.template.spec.activeDeadlineSeconds", message);
    }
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
pub fn replicated(spec: WorkloadSpec<'_>, causes: &mut Causes) {
    pod::validation::spec("spec.template.spec", spec.template().spec(), &["Always"], causes);
    selector_matches_template(spec, causes);
}

/// As [`replicated`], for a kind that has only its selector to tell its pods by. A Deployment adds a label to the selector.
pub fn set_of_pods(spec: WorkloadSpec<'_>, causes: &mut Causes) {
    replicated(spec, causes);

    // Each spelling has the one error of the stored form, so that the manifest of a stored object can be applied again.
    if is_empty_selector(spec.selector().json()) && causes.0.iter().all(|cause| cause.field != "spec.selector") {
        causes.add("spec.selector", NO_SELECTOR);
    }
}

pub fn selector_matches_template(spec: WorkloadSpec<'_>, causes: &mut Causes) {
    let labels = spec.template().metadata().labels().json().clone();
    let labels = serde_json::from_value(labels).unwrap_or_default();
    let selector = serde_json::from_value(spec.selector().json().clone()).unwrap_or_default();

    let matches = LabelSelector::from_json(&selector).map(|s| s.matches(&labels));
    let (field, message) = match matches {
        Err(error) => ("spec.selector", error.message),
        Ok(_) if selector == Default::default() => ("spec.selector", NO_SELECTOR.to_owned()),
        Ok(false) => ("spec.template.metadata.labels", "must match spec.selector".to_owned()),
        Ok(true) => return,
    };
    causes.add(field, message);
}

/// Checks the limits of a Deployment's rollout.
pub fn rolling_update(rolling: RollingUpdateDeployment<'_>, causes: &mut Causes) {
    let mut zeros = 0;
    for name in [
        RollingUpdateDeployment::MAX_SURGE,
        RollingUpdateDeployment::MAX_UNAVAILABLE,
    ] {
        // The view would read an empty text as the default.
        let value = &rolling.json()[name];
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

/// Checks and returns a number or percentage of a rolling update.
pub fn rolling_amount(rolling: &Value, name: &str, default: u64, causes: &mut Causes) -> Option<u64> {
    let given = &rolling[name];
    let percent = |text: &str| text.strip_suffix('%')?.parse::<u64>().ok();
    let number = match given {
        Value::Null => Some(default),
        Value::String(text) => percent(text).filter(|percent| *percent <= 100),
        other => other.as_u64(),
    };

    if number.is_none() {
        let message = format!("{given} is neither a number of pods nor a percentage up to \"100%\"");
        causes.add(format!("{ROLLING}.{name}"), message);
    }
    number
}

/// Defaults the settings of a rolling update by the type of its strategy. The strategies of all kinds have these two fields.
pub fn default_rolling_update(strategy: &mut Map<String, Value>) -> Defaults {
    match text(strategy, DeploymentStrategy::TYPE.name) {
        "" | "RollingUpdate" => vec![(DeploymentStrategy::ROLLING_UPDATE.name, json!({}))],
        // The object may still have the defaulted `rollingUpdate` of its former strategy.
        "Recreate" | "OnDelete" => {
            strategy.remove(DeploymentStrategy::ROLLING_UPDATE.name);
            Vec::new()
        }
        _ => Vec::new(),
    }
}

/// Returns the names of the template's containers.
pub fn containers(template: PodTemplateSpec<'_>) -> String {
    Vec::from_iter(template.spec().containers().iter().map(Container::name)).join(",")
}

/// Returns the images of the template's containers.
pub fn images(template: PodTemplateSpec<'_>) -> String {
    Vec::from_iter(template.spec().containers().iter().map(Container::image)).join(",")
}

/// Gives an object without labels those of its pods.
pub fn inherit_labels(object: &mut Document) {
    if object.metadata.labels.is_empty() {
        let labels = spec(object).template().metadata().labels().json().clone();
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
