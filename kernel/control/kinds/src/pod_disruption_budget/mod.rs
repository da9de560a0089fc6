//! PodDisruptionBudgets. The server's eviction applies them.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_printers::{
    columns::{AGE, NAME, standard},
    json::plain,
};
use serde_json::Value;

pub(crate) const DISRUPTION_BUDGET: Strategy = Strategy {
    kinds: &["PodDisruptionBudget"],
    is_freely_named: true,
    validate,
    columns: &[
        NAME,
        standard("MIN AVAILABLE", |o, _| cell(&o["spec"]["minAvailable"])),
        standard("MAX UNAVAILABLE", |o, _| cell(&o["spec"]["maxUnavailable"])),
        standard("ALLOWED DISRUPTIONS", |o, _| {
            o["status"]["disruptionsAllowed"].number().to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    if !spec["minAvailable"].is_null() && !spec["maxUnavailable"].is_null() {
        causes.add("spec", "minAvailable and maxUnavailable cannot be both set");
    }
    for name in ["minAvailable", "maxUnavailable"] {
        if !is_amount(&spec[name]) {
            let message = format!(
                "{} is neither a number of pods nor a percentage up to \"100%\"",
                spec[name]
            );
            causes.add(format!("spec.{name}"), message);
        }
    }
    causes.selector("spec.selector", &spec["selector"]);
}

/// Returns true for a number of pods, or a percentage up to 100%.
fn is_amount(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.strip_suffix('%').is_some_and(|share| {
            share.bytes().all(|b| b.is_ascii_digit()) && share.parse().is_ok_and(|n: u8| n <= 100)
        }),
        other => other.as_i64().is_some_and(|number| number >= 0),
    }
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "N/A".to_owned(),
        amount => plain(amount),
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::wrong_fields;
    use serde_json::{Value, json};

    #[test]
    fn a_budget_says_one_amount() {
        let budget = |spec: Value| {
            wrong_fields(
                &json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "b"}, "spec": spec}),
            )
        };
        for spec in [
            json!({"minAvailable": 0}),
            json!({"minAvailable": "100%", "selector": {}}),
            json!({"maxUnavailable": "0%", "unhealthyPodEvictionPolicy": "AlwaysAllow"}),
            json!({}),
        ] {
            assert!(budget(spec.clone()).is_empty(), "{spec}");
        }
        for (spec, field) in [
            (json!({"minAvailable": 1, "maxUnavailable": 1}), "spec"),
            (json!({"minAvailable": -1}), "spec.minAvailable"),
            (json!({"maxUnavailable": "101%"}), "spec.maxUnavailable"),
            (json!({"maxUnavailable": "3"}), "spec.maxUnavailable"),
            (json!({"maxUnavailable": "+3%"}), "spec.maxUnavailable"),
            (
                json!({"unhealthyPodEvictionPolicy": "Always"}),
                "spec.unhealthyPodEvictionPolicy",
            ),
            (
                json!({"selector": {"matchExpressions": [{"key": "a", "operator": "In"}]}}),
                "spec.selector.matchExpressions[0].values",
            ),
        ] {
            assert!(budget(spec.clone()).contains(&field.to_owned()), "{spec}");
        }
    }
}
