//! The schema of a template's Constraints. With it the server checks them, and fills in the defaults of their parameters.
use crate::template::Validation;
use serde_json::{Value, json};

const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";

/// An empty status would read as "no violations".
const NO_VIOLATIONS: &str = "violations are not listed here: run `sampan plugin audit gatekeeper`";

pub fn constraint(validation: Validation<'_>) -> Value {
    let points = one_of(&[
        "validation.gatekeeper.sh",
        "audit.gatekeeper.sh",
        "gator.gatekeeper.sh",
        "vap.k8s.io",
        "*",
    ]);
    let scoped = json!({"type": "object", "required": ["action", "enforcementPoints"], "properties": {
        "action": one_of(&["deny", "warn", "dryrun"]),
        "enforcementPoints": {"type": "array", "minItems": 1, "items": {
            "type": "object", "required": ["name"], "properties": {"name": points},
        }},
    }});
    let mut spec = json!({
        "match": r#match(),
        "enforcementAction": {"type": "string", "enum": ["deny", "warn", "dryrun", "scoped"], "default": "deny"},
        "scopedEnforcementActions": list(&scoped),
    });

    let mut parameters = validation.schema().clone();
    if validation.is_legacy() {
        make_structural(&mut parameters);
    }
    if !parameters.is_null() {
        spec["parameters"] = parameters;
    }

    json!({"type": "object", "properties": {
        "spec": {"type": "object", "default": {}, "properties": spec},
        "status": {"type": "object", PRESERVE: true, "default": {"message": NO_VIOLATIONS}},
    }})
}

fn r#match() -> Value {
    let text = json!({"type": "string"});
    let wildcard = json!({"type": "string", "pattern": r"^\*?[-.:a-z0-9]*\*?$"});
    let expression = json!({"type": "object", "required": ["key", "operator"], "properties": {
        "key": text, "operator": one_of(&["In", "NotIn", "Exists", "DoesNotExist"]), "values": list(&text),
    }});
    let selector = json!({"type": "object", "properties": {
        "matchLabels": {"type": "object", "additionalProperties": text}, "matchExpressions": list(&expression),
    }});
    json!({"type": "object", "properties": {
        "source": one_of(&["All", "Original", "Generated"]),
        "kinds": list(&json!({"type": "object", "properties": {"apiGroups": list(&text), "kinds": list(&text)}})),
        "scope": one_of(&["*", "Cluster", "Namespaced"]),
        "name": wildcard, "namespaces": list(&wildcard), "excludedNamespaces": list(&wildcard),
        "labelSelector": selector, "namespaceSelector": selector,
    }})
}

fn one_of(values: &[&str]) -> Value {
    json!({"type": "string", "enum": values})
}

fn list(items: &Value) -> Value {
    json!({"type": "array", "items": items})
}

/// A legacy schema may lack types and keeps unknown fields. Old templates also have `items: string`, which allows anything.
fn make_structural(schema: &mut Value) {
    if !schema.is_object() {
        *schema = json!({});
    }
    match schema["type"].as_str() {
        None | Some("object") => schema[PRESERVE] = true.into(),
        Some("array") => make_structural(&mut schema["items"]),
        Some(_) => {}
    }
    if let Some(Value::Object(fields)) = schema.get_mut("properties") {
        fields.values_mut().for_each(make_structural);
    }
    if let Some(others @ Value::Object(_)) = schema.get_mut("additionalProperties") {
        make_structural(others);
    }
}
