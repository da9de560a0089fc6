//! Finds invalid labels in selectors. Kubernetes refuses them. Here they get a warning, since released versions accept them, and
//! the rest of such a selector has its effect.
use super::Path;
use crate::{FieldValue, names::label_errors};
use serde_json::Value;

/// Returns the warnings about the field at `path`, which belongs to the type `of`. `None` if it does not select by labels.
pub fn warnings(of: &str, path: Path<'_>, value: &Value) -> Option<impl Iterator<Item = String>> {
    let (labels, expressions) = match (of, path) {
        // The labels of metrics may have any text.
        (_, Path::Field(Path::Field(Path::Field(_, "metric"), _), _)) => return None,
        ("LabelSelector" | "NodeSelectorTerm", Path::Field(_, "matchExpressions")) => (&Value::Null, value),
        ("LabelSelector", _)
        | ("ServiceSpec", Path::Field(_, "selector"))
        | ("PodSpec", Path::Field(_, "nodeSelector")) => (value, &Value::Null),
        _ => return None,
    };
    let labels = labels.entries().flat_map(|(key, one)| label_errors(key, [one.text()]));
    let expressions = expressions.items().iter();
    let expressions = expressions.flat_map(|one| label_errors(one["key"].text(), one["values"].strings()));
    let errors = labels.chain(expressions);
    Some(errors.map(move |error| format!("{path}: {error}; no object has such a label")))
}

#[cfg(test)]
mod tests {
    use crate::{Document, schema::MAX_REPORTED, testing::workload_spec, validate};
    use sampan_api::kinds;
    use serde_json::{Value, json};

    fn accepted(kind: &str, spec: &Value) -> (Document, Vec<String>) {
        let version = kinds::of_name(kind).unwrap().api_version;
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec});
        validate::manifest(object.to_string().as_bytes()).unwrap()
    }

    fn assert_warning(kind: &str, spec: &Value, expected: &str) {
        let (_, warnings) = accepted(kind, spec);
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{warnings:?}");
    }

    fn not_in(key: &str, values: &[&str]) -> Value {
        json!({"matchExpressions": [{"key": key, "operator": "NotIn", "values": values}]})
    }

    #[test]
    fn each_invalid_key_and_value_gets_a_warning() {
        let policy = |selector: Value| json!({"podSelector": selector});
        for (selector, expected) in [
            (not_in("role", &["a", "b,c"]), "matchExpressions: \"b,c\" (of role)"),
            (not_in("!role", &["a", "b"]), "\"!role\" is not a valid label key"),
            (json!({"matchLabels": {"role": "p,q"}}), "matchLabels: \"p,q\""),
        ] {
            assert_warning("NetworkPolicy", &policy(selector), expected);
        }
        let count = |selector| accepted("NetworkPolicy", &policy(selector)).1.len();
        assert_eq!(count(not_in("example.com/role", &["", "a"])), 0);
        assert_eq!(count(not_in("role", &["?"; 1000])), MAX_REPORTED);
        let long = "a".repeat(10_000);
        let (_, warnings) = accepted("NetworkPolicy", &policy(not_in(&long, &[&long])));
        assert!(warnings.len() == 2 && warnings.concat().len() < 1000, "{warnings:?}");
    }

    #[test]
    fn services_and_templates_get_the_warning() {
        let labels = json!({"app": "web, db"});
        let service = json!({"ports": [{"port": 80}], "selector": labels});
        assert_warning("Service", &service, "spec.selector: \"web, db\"");
        let terms = json!([{"topologyKey": "zone", "labelSelector": {"matchLabels": labels}}]);
        let affinity = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
        let terms = json!({"nodeSelectorTerms": [not_in("zone", &["a,b"])]});
        let of_nodes = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
        for (field, value) in [("nodeSelector", labels), ("affinity", affinity), ("affinity", of_nodes)] {
            let mut spec = workload_spec();
            spec["template"]["spec"][field] = value;
            assert_warning("Deployment", &spec, field);
        }
    }

    #[test]
    fn a_controller_may_create_a_claim_from_such_a_template() {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
            "selector": not_in("tier", &["slow,old"])});
        let (claim, _) = accepted("PersistentVolumeClaim", &spec);
        validate::planned(&claim).unwrap();
    }

    #[test]
    fn the_labels_of_metrics_get_no_warning() {
        let pods = json!({"metric": {"name": "requests", "selector": {"matchLabels": {"path": "/a b"}}},
            "target": {"type": "AverageValue", "averageValue": "1"}});
        let spec = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"},
            "maxReplicas": 2, "metrics": [{"type": "Pods", "pods": pods}]});
        assert_eq!(accepted("HorizontalPodAutoscaler", &spec).1, [""; 0]);
    }
}
