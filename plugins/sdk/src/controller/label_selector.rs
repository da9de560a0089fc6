//! Label selectors in the form of command lines: `app in (web,api),tier!=test,!canary`.
use super::LabelRequirement;
use label_selector::{Operator, Requirement};
use serde_json::{Map, Value};

/// Parses a selector. An empty one has no requirements.
///
/// # Errors
/// Returns the part that is malformed.
pub fn parse(selector: &str) -> Result<Vec<LabelRequirement>, String> {
    let convert = |Requirement { key, operator, values }: Requirement<Vec<String>>| match operator {
        Operator::In => LabelRequirement::In((key, values)),
        Operator::NotIn => LabelRequirement::NotIn((key, values)),
        Operator::Exists => LabelRequirement::Exists(key),
        Operator::DoesNotExist => LabelRequirement::DoesNotExist(key),
    };
    let parsed = label_selector::parse(selector).map_err(|error| error.to_string())?;
    Ok(parsed.into_iter().map(convert).collect())
}

/// Returns whether labels meet a requirement.
pub fn is_met(requirement: &LabelRequirement, labels: &Map<String, Value>) -> bool {
    let (name, operator, values): (_, _, &[String]) = match requirement {
        LabelRequirement::In((name, values)) => (name, Operator::In, values),
        LabelRequirement::NotIn((name, values)) => (name, Operator::NotIn, values),
        LabelRequirement::Exists(name) => (name, Operator::Exists, &[]),
        LabelRequirement::DoesNotExist(name) => (name, Operator::DoesNotExist, &[]),
    };
    operator.holds(labels.get(name), |value| values.iter().any(|one| value == one))
}

#[cfg(test)]
mod tests {
    use crate::controller::{FakeSnapshot, Query, Snapshot};
    use serde_json::{Value, json};

    #[test]
    fn lists_have_the_objects_that_match_a_selector() {
        let map = |(name, labels): (&str, Value)| {
            let metadata = json!({"name": name, "labels": labels});
            json!({"kind": "ConfigMap", "metadata": metadata})
        };
        let maps = [
            ("api", json!({"app": "api", "mirror": ""})),
            ("canary", json!({"app": "web", "canary": "yes"})),
            ("none", json!({})),
            ("web", json!({"app": "web", "mirror": "yes"})),
        ];
        let state = FakeSnapshot::from_json(&json!(maps.map(map)));
        for (selector, expected) in [
            ("", &["api", "canary", "none", "web"][..]),
            ("mirror", &["api", "web"]),
            ("!mirror", &["canary", "none"]),
            ("app in (web, job),!canary", &["web"]),
            ("app notin (web,job)", &["api", "none"]),
            ("app==web,mirror!=no", &["canary", "web"]),
            ("app=web,mirror", &["web"]),
        ] {
            let query = Query::all("configmaps").matching_selector(selector).unwrap();
            let found = state.list(&query);
            let names: Vec<&str> = found.iter().map(|object| object.name()).collect();
            assert_eq!(names, expected, "{selector}");
            assert_eq!(state.count(&query), expected.len());
        }
        for wrong in ["a b", "=x", "a in 1,2)", "a like (b)"] {
            let refused = Query::all("configmaps").matching_selector(wrong).unwrap_err();
            assert!(refused.starts_with("cannot read "), "{wrong}: {refused}");
        }
    }
}
