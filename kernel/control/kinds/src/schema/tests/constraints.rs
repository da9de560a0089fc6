//! Checks that the validation of some kind refuses a wrong value of each field with `one of` or `range`.
use crate::{
    schema::{Constraint, FieldType, Schema, Type},
    validate::manifest,
};
use sampan_api::kinds;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A value of a type with one wrong field.
struct Case {
    rule: String,
    value: Value,
    /// The end of the expected error, from this type on.
    error: String,
}

/// Returns a wrong value for a constraint, with the start of its message.
fn violations(constraint: &Constraint) -> Vec<(Value, String)> {
    match constraint {
        Constraint::OneOf(values) | Constraint::EmptyOrOneOf(values) => {
            vec![(json!("?"), format!("\"?\" is not one of {}", values.join(", ")))]
        }
        Constraint::Range(min, max) => {
            let below = (json!(min - 1), format!("{} is less than {min}", min - 1));
            let above = max
                .checked_add(1)
                .map(|n| (json!(n), format!("{n} is more than {max}")));
            [below].into_iter().chain(above).collect()
        }
    }
}

/// Returns the fields without which the validation of a type does not look at the others.
fn preconditions(of: &Type) -> Value {
    match of.name {
        "HorizontalPodAutoscalerSpec" => json!({"minReplicas": 0}),
        "MetricSpec" => json!({"type": "Resource"}),
        "VolumeMount" => json!({"readOnly": true}),
        _ => json!({}),
    }
}

fn cases(of: &Type) -> Vec<Case> {
    let mut all = Vec::new();
    for field in &of.fields {
        let own = field
            .constraint
            .iter()
            .flat_map(violations)
            .map(|(value, message)| Case {
                rule: format!("{}.{} = {value}", of.name, field.name),
                value,
                error: format!(": {message}"),
            });
        let below = Schema::get().fields_of(&field.value).into_iter().flat_map(cases);
        for case in own.chain(below) {
            let (mut value, is_list) = (preconditions(of), matches!(field.value, FieldType::List(_)));
            value[field.name] = if is_list { json!([case.value]) } else { case.value };
            let error = format!(".{}{}{}", field.name, if is_list { "[0]" } else { "" }, case.error);
            let rule = case.rule;
            all.push(Case { rule, value, error });
        }
    }
    all
}

#[test]
fn each_constraint_is_checked() {
    let (mut declared, mut checked) = (BTreeSet::new(), BTreeSet::new());
    for kind in kinds::all() {
        for mut case in cases(Schema::get().of_kind(kind).unwrap()) {
            case.value["apiVersion"] = kind.api_version.into();
            case.value["kind"] = kind.kind.into();
            let error = manifest(case.value.to_string().as_bytes()).err();
            let mut causes = error.iter().flat_map(|error| &error.causes);
            if causes.any(|cause| format!(".{}: {}", cause.field, cause.message).starts_with(&case.error)) {
                checked.insert(case.rule.clone());
            }
            declared.insert(case.rule);
        }
    }
    assert!(declared.len() > 50, "{declared:?}");
    assert_eq!(Vec::from_iter(declared.difference(&checked)), [""; 0]);
}
