//! Gives each of Gatekeeper's ConstraintTemplates the CustomResourceDefinition of its Constraints. The template owns it, so its
//! deletion removes the definition and the constraints. A stored template whose Rego would be refused now gets a condition.
mod schema;
mod template;

use gatekeeper_rego::{Program, Spec};
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Object, Plan, Snapshot, Watch, description},
    time,
    views::{CustomResourceDefinition, CustomResourceDefinitionCondition},
};
use serde::Deserialize;
use serde_json::{Value, json};
use template::{TemplateSpec, TemplateStatus};

const TEMPLATES: &str = "constrainttemplates.templates.gatekeeper.sh";
const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
const GROUP: &str = "constraints.gatekeeper.sh";

/// A deleted definition stays away this long. `kubectl delete` waits forever if an object is replaced before its watch begins.
const ABSENCE_MS: u64 = 3000;

#[derive(Default)]
pub struct Templates;

impl Controller for Templates {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "gatekeeper-templates",
            env!("CARGO_PKG_VERSION"),
            env!("CARGO_PKG_DESCRIPTION"),
        )
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For(TEMPLATES), Watch::Owns(DEFINITIONS)]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[],
            writes: &[TEMPLATES, DEFINITIONS],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let Some(template) = snapshot.get(key).filter(|template| !template.is_deleting()) else {
            return Ok(plan);
        };

        let name = format!("{}.{GROUP}", template.name());
        let mut wanted = definition(&name, &template);
        let recorded = TemplateStatus::new(template.status());
        let returns_at = recorded.recreate_at().and_then(time::parse).unwrap_or_default();

        match snapshot.get(&Key::new(DEFINITIONS, "", &name)) {
            None if recorded.is_created() => {
                plan.patch_status(
                    &template,
                    json!({"created": false, "recreateAt": time::format(now_ms + ABSENCE_MS)}),
                );
                plan.warning(
                    &template,
                    "DefinitionDeleted",
                    format!("{name} was deleted with its constraints, and is created again"),
                );
                plan.requeue_after(key, ABSENCE_MS);
            }
            None if now_ms < returns_at => plan.requeue_after(key, returns_at - now_ms),
            None => plan.create(DEFINITIONS, "", wanted),
            Some(stored) if stored.is_deleting() => plan.requeue_after(key, 1000),
            Some(stored) => {
                plan.patch(
                    &stored,
                    json!({"metadata": wanted[CustomResourceDefinition::METADATA].take(), "spec": wanted[CustomResourceDefinition::SPEC].take()}),
                );
                plan.patch_status(&template, status(&template, &stored, now_ms));
            }
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(Templates);

fn definition(name: &str, template: &Object) -> Value {
    let given = TemplateSpec::new(template.spec()).crd().spec();
    let schema = schema::constraint(given.validation());
    let version = |name: &str| {
        json!({
            "name": name, "served": true, "storage": name == "v1beta1",
            "schema": {"openAPIV3Schema": schema},
            "subresources": {"status": {}},
            "additionalPrinterColumns": [
                {"name": "Enforcement-Action", "type": "string", "jsonPath": ".spec.enforcementAction"},
                {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
            ],
        })
    };

    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {
            "name": name,
            "labels": {"gatekeeper.sh/constraint": "yes"},
            "ownerReferences": [template.controller_owner_ref()],
        },
        "spec": {
            "group": GROUP, "scope": "Cluster",
            "names": {
                "kind": given.names().kind(), "shortNames": given.names().short_names(),
                "plural": template.name(), "singular": template.name(), "categories": ["constraint", "constraints"],
            },
            "versions": [version("v1beta1"), version("v1alpha1")],
        },
    })
}

/// Gatekeeper has an entry in `byPod` for each of its pods, and tools read them.
fn status(template: &Object, definition: &Object, now_ms: u64) -> Value {
    let mut entry = json!({"id": "sampan", "observedGeneration": template.generation(), "templateUID": template.uid()});
    let names = definition
        .condition("NamesAccepted")
        .map(CustomResourceDefinitionCondition::new);
    if let Some(refusal) = names.filter(|names| names.status() == "False") {
        entry["errors"] = json!([{"code": "create_error", "message": refusal.message()}]);
    }
    json!({
        "created": definition.has_condition("Established", "True"), "recreateAt": null, "byPod": [entry],
        "conditions": problem(template).map(|why| [degraded(template, &why, now_ms)]),
    })
}

/// Returns why the admission plugin would refuse the template's Rego. An older version of that plugin may have accepted it.
fn problem(template: &Object) -> Option<String> {
    let spec = Spec::deserialize(template.spec()).map_err(|error| error.to_string());
    let program = spec.and_then(|spec| Program::compile(spec.source()?));
    program.map_or_else(Some, |program| program.problem())
}

/// `sampan status` reports this condition of any custom object.
fn degraded(template: &Object, why: &str, now_ms: u64) -> Value {
    let since = template
        .condition("Degraded")
        .and_then(|old| old.get("lastTransitionTime"));
    json!({
        "type": "Degraded", "status": "True", "reason": "InvalidRego",
        "message": format!("{why}. A review that needs this Rego fails: correct the template"),
        "lastTransitionTime": since.cloned().unwrap_or_else(|| time::format(now_ms).into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::controller::FakeSnapshot;

    #[test]
    fn a_new_definition_comes_at_once_and_a_deleted_one_after_a_while() {
        for (was_created, expected) in [(false, [true; 3]), (true, [false, false, true])] {
            let template = json!({"apiVersion": "templates.gatekeeper.sh/v1", "kind": "ConstraintTemplate",
                "metadata": {"name": "a", "uid": "a"}, "status": {"created": was_created}});
            let key = Key::new(TEMPLATES, "", "a");
            let mut state = FakeSnapshot::new(vec![Object::new(key.clone(), 1, template)]);
            let exists = [0, ABSENCE_MS - 1, ABSENCE_MS].map(|now_ms| {
                let plan = Templates.reconcile(&key, &state, now_ms).unwrap();
                state.apply(&plan);
                state
                    .get(&Key::new(DEFINITIONS, "", "a.constraints.gatekeeper.sh"))
                    .is_some()
            });
            assert_eq!(exists, expected);
        }
    }

    #[test]
    fn a_template_is_degraded_while_its_rego_would_be_refused() {
        let old = json!([{"type": "Degraded", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}]);
        for (rules, expected) in [
            ("", None),
            ("unused { x = y }", Some("rego:3:14: the variable y is not defined")),
            ("unused {", Some("rego:3:")),
        ] {
            let rego = format!("package a\nviolation[1] {{ false }}\n{rules}");
            let template = json!({"apiVersion": "templates.gatekeeper.sh/v1", "kind": "ConstraintTemplate",
                "metadata": {"name": "a", "uid": "a"}, "status": {"conditions": old},
                "spec": {"targets": [{"target": "admission.k8s.gatekeeper.sh", "rego": rego}]}});
            let key = Key::new(TEMPLATES, "", "a");
            let mut state = FakeSnapshot::new(vec![Object::new(key.clone(), 1, template)]);
            for now_ms in [0, 1000] {
                state.apply(&Templates.reconcile(&key, &state, now_ms).unwrap());
            }
            let template = state.get(&key).unwrap();
            let found = template.condition("Degraded");
            assert_eq!(found.is_some(), expected.is_some(), "{rules}");
            if let Some((found, words)) = found.zip(expected) {
                assert!(found["message"].as_str().unwrap().starts_with(words), "{found}");
                assert_eq!(found["lastTransitionTime"], old[0]["lastTransitionTime"]);
            }
        }
    }
}
