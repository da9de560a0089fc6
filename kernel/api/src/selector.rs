//! Label selectors of command lines and manifests, and selections of lists and watches.
mod field_path;
mod field_selector;
mod supported_fields;

pub use field_path::values_at;
pub use field_selector::FieldSelector;

use crate::{ApiError, Key, Object};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as LabelSelectorJson;
use label_selector::Operator;
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

type Requirement = label_selector::Requirement<BTreeSet<String>>;

/// Conditions on labels, all of which must match. An empty selector matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSelector {
    requirements: Vec<Requirement>,
}

impl LabelSelector {
    /// Parses a selector such as `app=web,tier in (a,b),env!=prod,key,!key`.
    ///
    /// # Errors
    /// `BadRequest` with the invalid part.
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        let requirements = label_selector::parse(text).map_err(|error| ApiError::bad_request(error.to_string()))?;
        Ok(LabelSelector { requirements })
    }

    /// Converts the `selector` of a manifest.
    ///
    /// # Errors
    /// `BadRequest` for an unknown operator.
    pub fn from_json(json: &LabelSelectorJson) -> Result<Self, ApiError> {
        let mut requirements: Vec<_> = json.match_labels.iter().flatten().map(|(k, v)| equals(k, v)).collect();
        for expression in json.match_expressions.iter().flatten() {
            let name = &expression.operator;
            let operator = Operator::from_name(name).ok_or_else(|| {
                let expected = "expected In, NotIn, Exists or DoesNotExist";
                ApiError::bad_request(format!("\"{name}\" is not an operator of a selector: {expected}"))
            })?;
            let values = match operator {
                Operator::In | Operator::NotIn => expression.values.iter().flatten().cloned().collect(),
                Operator::Exists | Operator::DoesNotExist => BTreeSet::new(),
            };
            let key = expression.key.clone();
            requirements.push(Requirement { key, operator, values });
        }
        Ok(LabelSelector { requirements })
    }

    /// Returns the selector in an object's `spec.selector`, or None if it selects nothing. That of a Service or a
    /// ReplicationController has only labels, and selects nothing if it is empty. For all other kinds an empty selector
    /// selects everything.
    pub fn of(object: &Object) -> Option<Self> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Spec<T> {
            selector: Option<T>,
        }
        if matches!(object.kind.as_str(), "Service" | "ReplicationController") {
            let labels = object.field::<Spec<BTreeMap<String, String>>>("spec").ok()?.selector?;
            let requirements: Vec<_> = labels.iter().map(|(k, v)| equals(k, v)).collect();
            return (!requirements.is_empty()).then_some(LabelSelector { requirements });
        }
        let json = object.field::<Spec<LabelSelectorJson>>("spec").ok()?.selector?;
        LabelSelector::from_json(&json).ok()
    }

    /// Returns the selector as manifests have it.
    pub fn to_json(&self) -> serde_json::Value {
        use serde_json::json;
        let all = self.requirements.iter();
        let expressions = all.map(|Requirement { key, operator, values }| match operator {
            Operator::In => json!({"key": key, "operator": "In", "values": values}),
            Operator::NotIn => json!({"key": key, "operator": "NotIn", "values": values}),
            Operator::Exists => json!({"key": key, "operator": "Exists"}),
            Operator::DoesNotExist => json!({"key": key, "operator": "DoesNotExist"}),
        });
        json!({"matchExpressions": Vec::from_iter(expressions)})
    }

    /// Returns the labels, with their values, that all matching objects have.
    pub fn required_labels(&self) -> impl Iterator<Item = (&String, &String)> {
        let is_equality = |one: &&Requirement| one.operator == Operator::In && one.values.len() == 1;
        let equalities = self.requirements.iter().filter(is_equality);
        equalities.filter_map(|one| Some((&one.key, one.values.first()?)))
    }

    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.requirements.iter().all(|Requirement { key, operator, values }| {
            operator.holds(labels.get(key), |value| values.contains(value))
        })
    }
}

/// Formats the selector in the syntax that [`LabelSelector::parse`] reads.
impl fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |values: &BTreeSet<String>| Vec::from_iter(values.iter().map(String::as_str)).join(",");
        let all = self.requirements.iter();
        let requirements = all.map(|Requirement { key, operator, values }| match operator {
            Operator::In if values.len() == 1 => format!("{key}={}", joined(values)),
            Operator::In => format!("{key} in ({})", joined(values)),
            Operator::NotIn => format!("{key} notin ({})", joined(values)),
            Operator::Exists => key.clone(),
            Operator::DoesNotExist => format!("!{key}"),
        });
        f.write_str(&requirements.collect::<Vec<_>>().join(","))
    }
}

fn equals(key: &str, value: &str) -> Requirement {
    Requirement {
        key: key.to_owned(),
        operator: Operator::In,
        values: BTreeSet::from([value.to_owned()]),
    }
}

/// The objects that a list or a watch selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// `*` stands for all resources.
    pub resource: String,
    /// Empty stands for all namespaces.
    pub namespace: String,
    pub labels: LabelSelector,
    pub fields: FieldSelector,
}

impl Selection {
    /// Selects all objects of a resource.
    pub fn of(resource: &str) -> Self {
        Selection {
            resource: resource.to_owned(),
            ..Selection::default()
        }
    }

    /// Selects the objects of a resource in a namespace.
    pub fn within(resource: &str, namespace: &str) -> Self {
        let mut selection = Selection::of(resource);
        selection.namespace.push_str(namespace);
        selection
    }

    /// Returns true if the key matches. Labels and fields are not checked.
    pub fn matches_key(&self, key: &Key) -> bool {
        (self.resource == "*" || *self.resource == *key.resource)
            && (self.namespace.is_empty() || *self.namespace == *key.namespace)
    }

    pub fn matches(&self, key: &Key, object: &Object) -> bool {
        self.matches_key(key) && self.labels.matches(&object.metadata.labels) && self.fields.matches(object)
    }
}

impl TryFrom<&crate::rpc::Selection> for Selection {
    type Error = ApiError;
    fn try_from(message: &crate::rpc::Selection) -> Result<Self, ApiError> {
        Ok(Selection {
            resource: message.resource.clone(),
            namespace: message.namespace.clone(),
            labels: LabelSelector::parse(&message.label_selector)?,
            fields: FieldSelector::parse(&message.field_selector)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(text: &str) -> BTreeMap<String, String> {
        text.split(',')
            .filter_map(|p| p.split_once('='))
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect()
    }

    #[test]
    fn label_selectors_select() {
        let cases = [
            ("", "a=1", true),
            ("a=1", "a=1", true),
            ("a==1,b!=2", "a=1", true),
            ("a in (1, 2),b notin (3)", "a=2,b=4", true),
            ("a in (1,2)", "a=3", false),
            ("!a", "a=1", false),
            ("a,!b", "a=1", true),
            ("example.com/x=y", "example.com/x=y", true),
        ];
        for (selector, set, expected) in cases {
            assert_eq!(
                LabelSelector::parse(selector).unwrap().matches(&labels(set)),
                expected,
                "{selector} on {set}"
            );
        }
        for wrong in ["a b", "=x", "a in 1,2)", "a like (b)"] {
            assert!(LabelSelector::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn selectors_of_objects_select() {
        let labelled = labels("app=web,tier=front");
        let cases = [
            ("v1", "Service", r#"{"app":"web"}"#, true),
            ("v1", "Service", r#"{"app":"web","tier":"back"}"#, false),
            ("v1", "Service", "{}", false),
            ("v1", "Service", "null", false),
            ("apps/v1", "ReplicaSet", r#"{"matchLabels":{"app":"web"}}"#, true),
            (
                "apps/v1",
                "ReplicaSet",
                r#"{"matchExpressions":[{"key":"tier","operator":"NotIn","values":["front"]}]}"#,
                false,
            ),
            ("policy/v1", "PodDisruptionBudget", "{}", true),
            ("policy/v1", "PodDisruptionBudget", "null", false),
        ];
        for (version, kind, selector, expected) in cases {
            let json = format!(
                r#"{{"apiVersion":"{version}","kind":"{kind}","metadata":{{"name":"a"}},"spec":{{"selector":{selector}}}}}"#
            );
            let object = Object::from_json(json.as_bytes()).unwrap();
            let takes = LabelSelector::of(&object).is_some_and(|selector| selector.matches(&labelled));
            assert_eq!(takes, expected, "{kind} {selector}");
        }
    }
}
