//! Deployments.
use crate::{Causes, Document, Strategy, causes::is_empty_selector, type_table::Scope, workload};
use sampan_api::views::{Deployment, DeploymentSpec, DeploymentStrategy};
use sampan_printers::columns::{AGE, NAME, standard};

pub(crate) const DEPLOYMENT: Strategy = Strategy {
    kinds: &["Deployment"],
    validate,
    validate_client,
    // A patch of the type alone keeps the stored `rollingUpdate`, which the defaults would remove.
    type_rules: &[("DeploymentStrategy", Scope::Client, |strategy, causes| {
        only_for_rolling_update("rollingUpdate", DeploymentStrategy::new(strategy), causes);
    })],
    defaults: &[("DeploymentStrategy", workload::default_rolling_update)],
    rolls_out_template: true,
    history: Some("replicasets.apps"),
    columns: &[
        NAME,
        standard("READY", |o, _| {
            let deployment = Deployment::new(o);
            format!(
                "{}/{}",
                deployment.status().ready_replicas(),
                deployment.spec().replicas()
            )
        }),
        standard("UP-TO-DATE", |o, _| {
            Deployment::new(o).status().updated_replicas().to_string()
        }),
        standard("AVAILABLE", |o, _| {
            Deployment::new(o).status().available_replicas().to_string()
        }),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        workload::SELECTOR,
    ],
    ..workload::WORKLOAD
};

fn validate_client(stored: Option<&Document>, object: &Document, causes: &mut Causes) {
    workload::validate_without_deadline(stored, object, causes);

    let is_empty = is_empty_selector(object.get(Deployment::SPEC).selector().json());
    causes.add_if(is_empty, "spec.selector", "is empty: name the labels of the pods");

    let annotation = |key: &str| object.metadata.annotations.get(key).map(String::as_str);
    if let Err((key, message)) = rollout_model::Settings::read(annotation) {
        causes.add(format_args!("metadata.annotations[{key}]"), message);
    }
}

fn only_for_rolling_update(field: &str, strategy: DeploymentStrategy<'_>, causes: &mut Causes) {
    if strategy.type_() == DeploymentStrategy::TYPE_RECREATE && strategy.rolling_update().is_set() {
        let message = "is only for type RollingUpdate: leave it out, or change the type";
        causes.add(field, message);
    }
}

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(Deployment::SPEC);
    workload::replicated(workload::spec(object), causes);
    workload::rolling_update(spec.strategy().rolling_update(), causes);
    only_for_rolling_update("spec.strategy.rollingUpdate", spec.strategy(), causes);

    let ready = spec.min_ready_seconds();
    let seconds = spec.progress_deadline_seconds();
    // A negative number has an error already.
    if (0..=ready).contains(&seconds) {
        let is_given = spec.has(DeploymentSpec::PROGRESS_DEADLINE_SECONDS);
        let default = if is_given { "" } else { " (the default)" };
        let message = format!("{seconds}{default} is not more than minReadySeconds, which is {ready}");
        causes.add("spec.progressDeadlineSeconds", message);
    }
}

#[cfg(test)]
mod tests {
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

    #[test]
    fn a_misspelt_setting_of_the_trial_is_refused() {
        let labels = json!({"app": "a"});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        for (key, good, bad) in [
            (rollout_model::JUDGE, "false", "off"),
            (rollout_model::PATIENCE_SECONDS, "60", "1m"),
            (rollout_model::MAX_LATENCY, "500", "0"),
        ] {
            let is_refused = |value: &str| {
                let object = json!({"apiVersion": "apps/v1", "kind": "Deployment",
                    "metadata": {"name": "a", "annotations": {key: value}},
                    "spec": {"selector": {"matchLabels": labels}, "template": template}});
                let (document, _) = manifest(object.to_string().as_bytes()).unwrap();
                let mut causes = super::Causes::default();
                super::validate_client(None, &document, &mut causes);
                !causes.0.is_empty()
            };
            assert_eq!([good, bad].map(is_refused), [false, true], "{key}");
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
