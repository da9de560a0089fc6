//! Rules of LimitRanges and ResourceQuotas. A name that nothing would enforce is refused.
use super::{add, list, required_one_of};
use crate::{
    Cause, quantity,
    quota::{self, Measure},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const SCOPES: [&str; 6] = [
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "CrossNamespacePodAffinity",
];

/// Limit of the entries of a map. Each write in the namespace goes through them.
const MAX_AMOUNTS: usize = 256;

/// Checks a map of quantities, and returns the valid ones in thousandths.
fn amounts<'a>(at: &str, map: &'a Value, causes: &mut Vec<Cause>) -> BTreeMap<&'a str, i64> {
    let mut valid = BTreeMap::new();
    for (number, (name, value)) in map.as_object().into_iter().flatten().enumerate() {
        if number == MAX_AMOUNTS {
            add(at.to_owned(), format!("has more than {MAX_AMOUNTS} entries"), causes);
            break;
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match quantity::millis(&text) {
            Ok(amount @ 0..) => drop(valid.insert(name.as_str(), amount)),
            Ok(_) => add(
                format!("{at}.{name}"),
                format!("{text} is negative: expected 0 or more"),
                causes,
            ),
            Err(error) => add(format!("{at}.{name}"), error.to_string(), causes),
        }
    }
    valid
}

pub(super) fn limit_range(spec: &Value, causes: &mut Vec<Cause>) {
    let mut types = BTreeSet::new();
    for (number, item) in list(&spec["limits"]) {
        let (at, of) = (
            format!("spec.limits[{number}]"),
            item["type"].as_str().unwrap_or_default(),
        );
        required_one_of(
            format!("{at}.type"),
            &item["type"],
            &["Container", "Pod", "PersistentVolumeClaim"],
            causes,
        );
        if !types.insert(of) {
            add(format!("{at}.type"), format!("\"{of}\" is a duplicate"), causes);
        }
        // For each resource, the previous field with an amount. The amounts must ascend in the order of the fields below.
        let mut lower = BTreeMap::new();
        for field in ["min", "defaultRequest", "default", "max", "maxLimitRequestRatio"] {
            for (name, amount) in amounts(&format!("{at}.{field}"), &item[field], causes) {
                let applies = match of {
                    "PersistentVolumeClaim" => name == "storage" && matches!(field, "min" | "max"),
                    _ => quota::is_of_containers(name) && (of != "Pod" || !field.starts_with("default")),
                };
                let floor = match field {
                    "maxLimitRequestRatio" => Some(("1", 1000)),
                    _ => lower.insert(name, (field, amount)),
                };
                if !applies {
                    add(
                        format!("{at}.{field}.{name}"),
                        format!("does not apply to the type {of}"),
                        causes,
                    );
                } else if let Some((other, _)) = floor.filter(|(_, least)| amount < *least) {
                    add(
                        format!("{at}.{field}.{name}"),
                        format!("must not be less than {other}"),
                        causes,
                    );
                }
            }
        }
    }
}

pub(super) fn quota(spec: &Value, causes: &mut Vec<Cause>) {
    let mut scopes = BTreeSet::new();
    for (number, scope) in list(&spec["scopes"]) {
        required_one_of(format!("spec.scopes[{number}]"), scope, &SCOPES, causes);
        scopes.extend(scope.as_str());
    }
    for (number, requirement) in list(&spec["scopeSelector"]["matchExpressions"]) {
        let at = format!("spec.scopeSelector.matchExpressions[{number}]");
        let (scope, operator) = (&requirement["scopeName"], &requirement["operator"]);
        required_one_of(format!("{at}.scopeName"), scope, &SCOPES, causes);
        scopes.extend(scope.as_str());
        let operators: &[&str] = if scope == "PriorityClass" {
            &["In", "NotIn", "Exists", "DoesNotExist"]
        } else {
            &["Exists"]
        };
        required_one_of(format!("{at}.operator"), operator, operators, causes);
        if (operator == "In" || operator == "NotIn") == requirement["values"][0].is_null() {
            add(
                format!("{at}.values"),
                "required with In and NotIn, and only with these",
                causes,
            );
        }
    }
    for scope in ["Terminating", "BestEffort"] {
        if scopes.contains(scope) && scopes.contains(format!("Not{scope}").as_str()) {
            add(
                "spec.scopes".to_owned(),
                format!("no pod is both {scope} and Not{scope}"),
                causes,
            );
        }
    }
    for name in amounts("spec.hard", &spec["hard"], causes).into_keys() {
        let message = match Measure::named(name).map(Measure::resource) {
            None => "is not counted: expected a name such as pods, requests.cpu, limits.memory or count/jobs.batch",
            Some(resource) if resource != "pods" && !scopes.is_empty() => {
                "is not about pods, which scopes select: move it to a quota without scopes"
            }
            Some(_) => continue,
        };
        add(format!("spec.hard.{name}"), message, causes);
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::workloads::tests::assert_causes;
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
        let limits = |of: &str, max: &str| json!([{"type": of, "default": {"cpu": 1}, "max": {"cpu": max}}]);
        let changes = [
            (
                "limits",
                limits("Container", "900m"),
                "max.cpu: must not be less than default",
            ),
            ("limits", limits("Pod", "2"), "default.cpu: does not apply"),
        ];
        assert_causes("LimitRange", &json!({"limits": limits("Container", "1")}), &changes);
    }
}
