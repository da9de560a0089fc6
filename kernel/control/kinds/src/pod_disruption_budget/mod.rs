//! PodDisruptionBudgets. The server's eviction applies them.
use crate::{Causes, Document, Strategy};
use sampan_api::views::{IntOrString, PodDisruptionBudget, PodDisruptionBudgetSpec};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::Value;

pub(crate) const DISRUPTION_BUDGET: Strategy = Strategy {
    kinds: &["PodDisruptionBudget"],
    is_freely_named: true,
    validate,
    columns: &[
        NAME,
        standard("MIN AVAILABLE", |o, _| {
            cell(PodDisruptionBudget::new(o).spec().min_available())
        }),
        standard("MAX UNAVAILABLE", |o, _| {
            cell(PodDisruptionBudget::new(o).spec().max_unavailable())
        }),
        standard("ALLOWED DISRUPTIONS", |o, _| {
            PodDisruptionBudget::new(o).status().disruptions_allowed().to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(PodDisruptionBudget::SPEC);
    let amounts = [
        PodDisruptionBudgetSpec::MIN_AVAILABLE,
        PodDisruptionBudgetSpec::MAX_UNAVAILABLE,
    ];
    if amounts.into_iter().all(|field| spec.has(field)) {
        causes.add("spec", "minAvailable and maxUnavailable cannot be both set");
    }

    for field in amounts {
        let given = &spec.json()[field];
        if !is_amount(given) {
            let message = format!("{given} is neither a number of pods nor a percentage up to \"100%\"");
            causes.add(format!("spec.{field}"), message);
        }
    }

    causes.selector("spec.selector", spec.selector().json());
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

fn cell(amount: Option<IntOrString<'_>>) -> String {
    amount.map_or_else(|| "N/A".to_owned(), |amount| amount.to_string())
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
