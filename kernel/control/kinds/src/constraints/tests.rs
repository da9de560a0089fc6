//! Breaks each constraint of the table in an object of some kind, and expects its error in each scope that has it.
use super::check;
use crate::{
    Causes, Document,
    schema::{Constraint, Field, FieldType, Schema, Scope, Type},
};
use sampan_api::kinds;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A value of a type with one wrong field.
struct Case {
    rule: String,
    scope: Scope,
    value: Value,
    /// The path of the wrong field, from this type on.
    path: String,
    is_choice: bool,
}

/// Returns values of a field that break a constraint.
fn violations(field: &Field, constraint: &Constraint) -> Vec<Value> {
    let wrong_text = "../=%\u{1}";
    let item = match field.value {
        FieldType::List(ref item) if **item == FieldType::String => json!("a"),
        _ => json!({}),
    };
    let scalars = match constraint {
        // The tests of the kinds break their unions.
        Constraint::Unchecked | Constraint::Immutable | Constraint::Union { .. } => return Vec::new(),
        Constraint::Required => return vec![Value::Null],
        Constraint::Keys(_) => return vec![json!({"": "1"})],
        Constraint::Unique(_) => return vec![json!([item, item])],
        Constraint::AtMost(most) => return vec![json!(vec![item; most + 1])],
        Constraint::NotEmpty => vec![json!("")],
        Constraint::OneOf(_) | Constraint::EmptyOrOneOf(_) | Constraint::Format(_) => vec![json!(wrong_text)],
        Constraint::Range(min, max) => [Some(min - 1), max.checked_add(1)]
            .into_iter()
            .flatten()
            .map(Value::from)
            .collect(),
    };
    let wrap = |scalar| match field.value {
        FieldType::List(_) => json!([scalar]),
        FieldType::Map(_) => json!({"a": scalar}),
        _ => scalar,
    };
    scalars.into_iter().map(wrap).collect()
}

fn cases(of: &Type) -> Vec<Case> {
    let mut all = Vec::new();
    for field in &of.fields {
        for (scope, constraint) in &field.constraints {
            all.extend(violations(field, constraint).into_iter().map(|value| Case {
                rule: format!("{}.{}: {scope:?} {:.40}", of.name, field.name, value.to_string()),
                scope: *scope,
                value: json!({field.name: value}),
                path: field.name.to_owned(),
                is_choice: matches!(constraint, Constraint::OneOf(_)),
            }));
        }
        let is_list = matches!(field.value, FieldType::List(_));
        let below = Schema::get().fields_of(&field.value).into_iter().flat_map(cases);
        all.extend(below.map(|case| Case {
            value: json!({field.name: if is_list { json!([case.value]) } else { case.value }}),
            path: format!("{}{}.{}", field.name, if is_list { "[0]" } else { "" }, case.path),
            ..case
        }));
    }
    all
}

fn wrong_fields(object: &Value, scope: Scope) -> Vec<String> {
    let mut causes = Causes::default();
    check(&Document::from_value(object.clone()).unwrap(), scope, &mut causes);
    causes.0.into_iter().map(|cause| cause.field).collect()
}

#[test]
fn each_constraint_is_checked() {
    let (mut declared, mut checked) = (BTreeSet::new(), BTreeSet::new());
    for kind in kinds::all() {
        for mut case in cases(Schema::get().of_kind(kind).unwrap()) {
            // In a status, a choice only gives the view its constants.
            let is_for_view = case.is_choice && case.path.starts_with("status.");
            if checked.contains(&case.rule) || case.path.starts_with("metadata") || is_for_view {
                continue;
            }
            case.value["apiVersion"] = kind.api_version.into();
            case.value["kind"] = kind.kind.into();
            let is_found = |scope| {
                wrong_fields(&case.value, scope)
                    .iter()
                    .any(|field| field.starts_with(&case.path))
            };
            if is_found(case.scope) && (case.scope != Scope::Always || is_found(Scope::Manifest)) {
                checked.insert(case.rule.clone());
            }
            declared.insert(case.rule);
        }
    }
    assert!(declared.len() > 300, "{}", declared.len());
    assert_eq!(Vec::from_iter(declared.difference(&checked)), [""; 0]);
}

#[test]
fn a_scope_checks_only_its_own_constraints() {
    let container = json!({"imagePullPolicy": "never", "livenessProbe": {"httpGet": {"scheme": "http"}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [container]}});
    let within = |scope| {
        let fields = wrong_fields(&pod, scope);
        Vec::from_iter(fields.iter().map(|field| field.replace("spec.containers[0].", "")))
    };
    assert_eq!(within(Scope::Always), ["imagePullPolicy"]);
    assert_eq!(
        within(Scope::Manifest),
        ["imagePullPolicy", "livenessProbe.httpGet.port"]
    );
    assert_eq!(within(Scope::Client), ["livenessProbe.httpGet.scheme"]);
}

#[test]
fn an_empty_text_is_a_value_only_where_go_has_a_pointer() {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"nodeName": "", "runtimeClassName": ""}});
    assert_eq!(wrong_fields(&pod, Scope::Client), ["spec.runtimeClassName"]);
    let spec = json!({"internalTrafficPolicy": "", "externalTrafficPolicy": ""});
    let service = json!({"apiVersion": "v1", "kind": "Service", "spec": spec});
    assert_eq!(wrong_fields(&service, Scope::Client), ["spec.internalTrafficPolicy"]);
}

#[test]
fn a_long_list_of_wrong_items_gets_a_short_report() {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"readinessGates": vec![json!({}); 100_000]}});
    assert_eq!(wrong_fields(&pod, Scope::Client).len(), crate::causes::MAX_REPORTED);
}

#[test]
fn a_change_of_a_marked_field_is_found() {
    let changed = |version: &str, kind: &str, path: &str| {
        let [stored, next] = ["a", "b"].map(|text| {
            let mut object = json!({"apiVersion": version, "kind": kind});
            *path.split('.').fold(&mut object, |above, name| &mut above[name]) = text.into();
            Document::from_value(object).unwrap()
        });
        let mut causes = Causes::default();
        super::check_change(&stored, &next, &mut causes);
        causes.0.iter().any(|cause| cause.field == path)
    };
    assert!(changed("resource.k8s.io/v1", "ResourceSlice", "spec.pool.name"));
    assert!(!changed("resource.k8s.io/v1", "ResourceSlice", "spec.pool.generation"));
}

#[test]
fn the_rules_for_clients_see_an_object_before_its_defaults() {
    let strategy = json!({"type": "Recreate", "rollingUpdate": {"maxSurge": "25%"}});
    let patched = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"strategy": strategy}});
    assert!(wrong_fields(&patched, Scope::Client).contains(&"spec.strategy.rollingUpdate".to_owned()));
    let limits = json!([{"type": "PersistentVolumeClaim", "max": {"storage": null}}]);
    let range = json!({"apiVersion": "v1", "kind": "LimitRange", "spec": {"limits": limits}});
    assert_eq!(wrong_fields(&range, Scope::Client), [""; 0]);
}
