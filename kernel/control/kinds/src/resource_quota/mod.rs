//! ResourceQuotas. A name that nothing would count is refused. The state enforces them within a commit.
use crate::{Causes, Document, FieldValue, Strategy, limit_range::amounts, pod::rules::millis};
use sampan_api::quota::Measure;
use sampan_printers::{
    columns::{AGE, NAME, standard},
    json::plain,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The scope that selects claims. The others select pods.
const OF_CLAIMS: &str = "VolumeAttributesClass";

pub(crate) const RESOURCE_QUOTA: Strategy = Strategy {
    kinds: &["ResourceQuota"],
    validate,
    validate_client,
    check_immutable: |stored, next, causes| {
        let [had, has] = [stored, next].map(|quota| BTreeSet::from_iter(quota["spec"]["scopes"].strings()));
        if had != has {
            causes.immutable("spec.scopes", "");
        }
    },
    columns: &[
        NAME,
        standard("REQUEST", |o, _| usage(o, false)),
        standard("LIMIT", |o, _| usage(o, true)),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let mut scopes = BTreeSet::from_iter(spec["scopes"].strings());
    for (number, requirement) in spec["scopeSelector"]["matchExpressions"].indexed() {
        let at = format!("spec.scopeSelector.matchExpressions[{number}]");
        let (scope, operator) = (&requirement["scopeName"], &requirement["operator"]);
        scopes.extend(scope.as_str());
        let operators: &[&str] = if scope == "PriorityClass" || scope == OF_CLAIMS {
            &["In", "NotIn", "Exists", "DoesNotExist"]
        } else {
            &["Exists"]
        };
        causes.required_one_of(format_args!("{at}.operator"), operator, operators);
        if (operator == "In" || operator == "NotIn") == requirement["values"][0].is_null() {
            causes.add(
                format!("{at}.values"),
                "required with In and NotIn, and only with these",
            );
        }
    }
    for scope in ["Terminating", "BestEffort"] {
        if scopes.contains(scope) && scopes.contains(format!("Not{scope}").as_str()) {
            causes.add("spec.scopes", format!("no pod is both {scope} and Not{scope}"));
        }
    }
    for name in amounts("spec.hard", &spec["hard"], causes).into_keys() {
        let message = match Measure::named(name).map(Measure::resource) {
            None => "is not counted: expected a name such as pods, requests.cpu, limits.memory or count/jobs.batch",
            Some(resource) if resource != "pods" && scopes.iter().any(|scope| *scope != OF_CLAIMS) => {
                "is not about pods, which these scopes select: move it to a quota without scopes"
            }
            Some(resource) if resource != "persistentvolumeclaims" && scopes.contains(OF_CLAIMS) => {
                "is not about claims, which this scope selects: move it to a quota without scopes"
            }
            Some(_) => continue,
        };
        causes.add(format!("spec.hard.{name}"), message);
    }
}

/// Formats the amounts whose names begin with `limits.`, or all others: `pods: 2/10`.
fn usage(quota: &Value, of_limits: bool) -> String {
    let amounts = quota["status"]["hard"]
        .entries()
        .filter(|(name, _)| name.starts_with("limits.") == of_limits);
    let amounts =
        amounts.map(|(name, hard)| format!("{name}: {}/{}", plain(&quota["status"]["used"][name]), plain(hard)));
    Vec::from_iter(amounts).join(", ")
}

fn validate_client(_: Option<&Document>, quota: &Document, causes: &mut Causes) {
    let spec = &quota["spec"];
    let selected = spec["scopeSelector"]["matchExpressions"]
        .items()
        .iter()
        .map(|one| &one["scopeName"]);
    let is_best_effort = selected
        .chain(spec["scopes"].items())
        .any(|scope| scope == "BestEffort");
    for (name, amount) in spec["hard"].entries() {
        let field = format_args!("spec.hard[{name}]");
        let is_count = !["cpu", "memory", "storage", "hugepages-"]
            .iter()
            .any(|part| name.contains(part));
        let is_fraction = millis(amount).is_some_and(|amount| amount % 1000 != 0);
        causes.add_if(is_count && is_fraction, field, "must be a whole number");
        causes.add_if(
            is_best_effort && !is_count,
            field,
            "is not for the scope BestEffort, whose pods request nothing",
        );
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::assert_causes;
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let valid = json!({"hard": {"cpu": 1, "requests.example.com/gpu": 2, "count/jobs.batch": "1k"}});
        let changes = [
            ("hard.podz", json!(1), "is not counted"),
            ("hard.pods", json!(-1), "is negative"),
            ("scopes", json!(["Terminating"]), "count/jobs.batch: is not about pods"),
        ];
        assert_causes("ResourceQuota", &valid, &changes);
    }
}
