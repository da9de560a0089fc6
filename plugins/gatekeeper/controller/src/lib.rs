//! Gives each of Gatekeeper's ConstraintTemplates the CustomResourceDefinition of its Constraints. The template owns it, so its
//! deletion removes the definition and the constraints.
mod schema;

use sampan_sdk::controller::{Access, Controller, Description, Key, Object, Plan, Snapshot, Watch, description};
use serde_json::{Value, json};

const TEMPLATES: &str = "constrainttemplates.templates.gatekeeper.sh";
const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
const GROUP: &str = "constraints.gatekeeper.sh";

#[derive(Default)]
pub struct Templates;

impl Controller for Templates {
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

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let Some(template) = snapshot.get(key).filter(|template| !template.is_deleting()) else {
            return Ok(plan);
        };
        let name = format!("{}.{GROUP}", template.name());
        let mut wanted = definition(&name, &template);
        match snapshot.get(&Key::new(DEFINITIONS, "", &name)) {
            None => plan.create(DEFINITIONS, "", wanted),
            Some(stored) if stored.is_deleting() => plan.requeue_after(key, 1000),
            Some(stored) => {
                plan.patch(
                    &stored,
                    json!({"metadata": wanted["metadata"].take(), "spec": wanted["spec"].take()}),
                );
                plan.patch_status(&template, status(&template, &stored));
            }
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(Templates);

fn definition(name: &str, template: &Object) -> Value {
    let given = &template.spec()["crd"]["spec"];
    let schema = schema::constraint(&given["validation"]);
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
                "kind": given["names"]["kind"], "shortNames": given["names"]["shortNames"],
                "plural": template.name(), "singular": template.name(), "categories": ["constraint", "constraints"],
            },
            "versions": [version("v1beta1"), version("v1alpha1")],
        },
    })
}

/// Gatekeeper has an entry in `byPod` for each of its pods, and tools read them.
fn status(template: &Object, definition: &Object) -> Value {
    let mut entry = json!({"id": "sampan", "observedGeneration": template.generation(), "templateUID": template.uid()});
    if let Some(refusal) = definition
        .condition("NamesAccepted")
        .filter(|names| names["status"] == "False")
    {
        entry["errors"] = json!([{"code": "create_error", "message": refusal["message"]}]);
    }
    json!({"created": definition.has_condition("Established", "True"), "byPod": [entry]})
}
