//! ReplicationControllers.
use crate::{
    Causes, Document, Strategy,
    strategy::Defaults,
    workload::{self, WorkloadSpec},
};
use sampan_api::views::{ObjectMeta, PodTemplateSpec, ReplicationController, ReplicationControllerSpec};
use sampan_printers::columns::{AGE, NAME, joined, standard, wide};
use serde_json::{Map, Value, json};

pub(crate) const REPLICATION_CONTROLLER: Strategy = Strategy {
    kinds: &["ReplicationController"],
    validate,
    validate_client: workload::validate_without_deadline,
    prepare_creation: workload::inherit_labels,
    defaults: &[("ReplicationControllerSpec", template_selector)],
    columns: &[
        NAME,
        standard("DESIRED", |o, _| {
            ReplicationController::new(o).spec().replicas().to_string()
        }),
        standard("CURRENT", |o, _| {
            ReplicationController::new(o).status().replicas().to_string()
        }),
        standard("READY", |o, _| {
            ReplicationController::new(o).status().ready_replicas().to_string()
        }),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        wide("SELECTOR", |o, _| {
            joined(ReplicationController::new(o).spec().selector().json())
        }),
    ],
    ..workload::WORKLOAD
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(ReplicationController::SPEC);
    let given = [spec.selector(), spec.template().metadata().labels()];
    let Some(labels) = given.into_iter().find(|labels| !labels.is_empty()) else {
        return causes.add("spec.selector", "required: labels, here or in the template");
    };

    let mut of_replica_set = spec.json().clone();
    of_replica_set[WorkloadSpec::SELECTOR] = json!({"matchLabels": labels.json()});
    workload::replicated(WorkloadSpec::new(&of_replica_set), causes);
}

fn template_selector(spec: &mut Map<String, Value>) -> Defaults {
    let template = spec
        .get(ReplicationControllerSpec::TEMPLATE.name)
        .map(PodTemplateSpec::new);
    let labels = template.and_then(|template| template.metadata().json().get(ObjectMeta::LABELS.name));
    Vec::from_iter(labels.map(|labels| (ReplicationControllerSpec::SELECTOR.name, labels.clone())))
}

#[cfg(test)]
mod tests {
    use crate::testing::{assert_causes, workload_spec};
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let valid = json!({"template": workload_spec()["template"]});
        assert_causes(
            "ReplicationController",
            &valid,
            &[("selector.app", json!("b"), "must match")],
        );
    }
}
