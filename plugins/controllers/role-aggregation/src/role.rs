//! Reads the rules and the selectors of a ClusterRole.
use sampan_sdk::{
    controller::{LabelRequirement, Object},
    views::ClusterRole,
};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

/// Kubernetes' PolicyRule. A list that is missing, null or empty means the same.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rule {
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    api_groups: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    paths: Vec<String>,
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    resource_names: Vec<String>,
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    resources: Vec<String>,
    #[serde(deserialize_with = "null_as_empty")]
    verbs: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Selector {
    match_labels: Option<BTreeMap<String, String>>,
    match_expressions: Option<Vec<Expression>>,
}

#[derive(Deserialize)]
struct Expression {
    key: Option<String>,
    operator: Option<String>,
    values: Option<Vec<String>>,
}

fn null_as_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Option::<Vec<String>>::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Returns the rules of a role. Rules that cannot be read grant nothing, as in the server's authorization.
pub fn rules(role: &Object) -> Vec<Rule> {
    Vec::<Rule>::deserialize(ClusterRole::new(&role.json).rules().json()).unwrap_or_default()
}

/// Returns the selectors of an aggregated role, or `None` for a plain role.
pub fn selectors(role: &Object) -> Option<Vec<Selector>> {
    let selectors = ClusterRole::new(&role.json).aggregation_rule().cluster_role_selectors();
    Vec::<Selector>::deserialize(selectors.json()).ok()
}

impl Selector {
    /// Returns the conditions of a query for the selected roles, or `None` if the selector is invalid and selects nothing.
    pub fn requirements(self) -> Option<Vec<LabelRequirement>> {
        let labels = self.match_labels.into_iter().flatten();
        let mut all = Vec::from_iter(labels.map(|(key, value)| LabelRequirement::In((key, vec![value]))));
        for expression in self.match_expressions.into_iter().flatten() {
            let key = expression.key.unwrap_or_default();
            let values = expression.values.unwrap_or_default();
            all.push(match expression.operator.as_deref()? {
                "In" => LabelRequirement::In((key, values)),
                "NotIn" => LabelRequirement::NotIn((key, values)),
                // No label begins with a dot, and a query would take such a key for the path of a field.
                "Exists" if !key.starts_with('.') => LabelRequirement::Exists(key),
                "DoesNotExist" => LabelRequirement::DoesNotExist(key),
                _ => return None,
            });
        }
        Some(all)
    }
}
