//! Matches nodes against the terms of a node affinity, or the `allowedTopologies` of a StorageClass. The kernel and the
//! controllers both use it, so they agree on the nodes of a volume.
use label_selector::Operator;
use object_views::{NodeSelectorRequirement, NodeSelectorTerm, TopologySelectorTerm};
use serde_json::Value;

/// Returns whether a node matches one of the terms. `label` returns the value of one of its labels.
pub fn matches_any<'a>(terms: &[Value], name: &str, label: impl Fn(&str) -> Option<&'a str>) -> bool {
    terms.iter().any(|term| {
        let topology = TopologySelectorTerm::new(term).match_label_expressions().as_slice();
        let term = NodeSelectorTerm::new(term);
        let fields = term.match_fields();
        let labels = term.match_expressions().iter();
        let mut labels = labels
            .chain(topology.iter().map(NodeSelectorRequirement::new))
            .peekable();

        let label_of =
            |rule: NodeSelectorRequirement<'_>| rule.json()[NodeSelectorRequirement::KEY].as_str().and_then(&label);
        let field_of = |rule: NodeSelectorRequirement<'_>| (rule.key() == "metadata.name").then_some(name);

        // An empty term matches no node.
        (labels.peek().is_some() || !fields.is_empty())
            && labels.all(|rule| meets(rule, label_of(rule)))
            && fields.iter().all(|rule| meets(rule, field_of(rule)))
    })
}

/// Returns whether a value meets a requirement. Those of a StorageClass have no operator.
fn meets(requirement: NodeSelectorRequirement<'_>, value: Option<&str>) -> bool {
    let values = requirement.values();
    let is_listed = |value: &str| values.contains(value);
    let number = |text: Option<&str>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));

    // An empty operator is invalid, and does not count as absent.
    match requirement.json()[NodeSelectorRequirement::OPERATOR]
        .as_str()
        .unwrap_or("In")
    {
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        name => Operator::from_name(name).is_some_and(|operator| operator.holds(value, is_listed)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    #[test]
    fn a_node_meets_all_requirements_of_one_term() {
        let rule =
            |key: &str, operator: &str, value: &str| json!({"key": key, "operator": operator, "values": [value]});
        let labels = |rule: Value| json!({"matchExpressions": [rule]});
        let named = |name: &str| json!([rule("metadata.name", "In", name)]);
        for (term, expected) in [
            (json!({}), false),
            (labels(rule("disks", "In", "4")), true),
            (labels(rule("disks", "NotIn", "4")), false),
            (labels(rule("zone", "NotIn", "a")), true),
            (labels(rule("zone", "Exists", "")), false),
            (labels(rule("zone", "DoesNotExist", "")), true),
            (labels(rule("disks", "Gt", "3")), true),
            (labels(rule("disks", "Lt", "4")), false),
            (labels(rule("disks", "Like", "4")), false),
            (
                json!({"matchLabelExpressions": [{"key": "disks", "values": ["4"]}]}),
                true,
            ),
            (json!({"matchFields": named("n1")}), true),
            (
                json!({"matchFields": named("n2"), "matchExpressions": [rule("disks", "In", "4")]}),
                false,
            ),
        ] {
            let terms = [json!({"matchFields": named("n3")}), term];
            let matches = super::matches_any(&terms, "n1", |key| (key == "disks").then_some("4"));
            assert_eq!(matches, expected, "{}", terms[1]);
        }
    }
}
