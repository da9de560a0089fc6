//! ReplicationControllers.
use crate::{Causes, Document, FieldValue, Strategy, strategy::Defaults, workload};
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
        standard("DESIRED", |o, _| workload::wanted(o).to_string()),
        standard("CURRENT", |o, _| o["status"]["replicas"].number().to_string()),
        standard("READY", |o, _| o["status"]["readyReplicas"].number().to_string()),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        wide("SELECTOR", |o, _| joined(&o["spec"]["selector"])),
    ],
    ..workload::WORKLOAD
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let mut given = [&spec["selector"], &spec["template"]["metadata"]["labels"]].into_iter();
    let Some(labels) = given.find(|labels| labels.as_object().is_some_and(|labels| !labels.is_empty())) else {
        return causes.add("spec.selector", "required: labels, here or in the template");
    };
    let mut of_replica_set = spec.clone();
    of_replica_set["selector"] = json!({"matchLabels": labels});
    workload::replicated(&of_replica_set, causes);
}

fn template_selector(spec: &mut Map<String, Value>) -> Defaults {
    let labels = spec
        .get("template")
        .and_then(|template| template["metadata"].get("labels"));
    labels.map(|labels| ("selector", labels.clone())).into_iter().collect()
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
