//! Field selectors of lists and watches.
use super::supported_fields;
use crate::{ApiError, KindInfo, Object};

/// Conditions on fields, all of which must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSelector {
    requirements: Vec<FieldRequirement>,
}

/// A condition on a field.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FieldRequirement {
    path: String,
    /// True if the value must be equal, false if it must differ.
    equal: bool,
    value: String,
    /// The value of objects that do not set the field.
    default: &'static str,
}

impl FieldSelector {
    /// Parses a selector such as `spec.nodeName=n1,status.phase!=Running`. [`FieldSelector::check`] must follow for
    /// input, since paths are not checked here.
    ///
    /// # Errors
    /// `BadRequest` with the invalid part.
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        let mut requirements = Vec::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (path, equal, value) = match (part.split_once("!="), part.split_once('=')) {
                (Some((path, value)), _) => (path, false, value),
                (None, Some((path, value))) => (path, true, value.trim_start_matches('=')),
                (None, None) => {
                    let message = format!("cannot read \"{part}\" as a part of a field selector: expected path=value");
                    return Err(ApiError::bad_request(message));
                }
            };
            requirements.push(FieldRequirement {
                path: path.trim().to_owned(),
                equal,
                value: value.trim().to_owned(),
                default: "",
            });
        }
        Ok(FieldSelector { requirements })
    }

    /// Checks that objects of the kind can be selected by these fields, and sets the defaults of absent ones. `None`
    /// stands for all kinds at once.
    ///
    /// # Errors
    /// `BadRequest` with the fields that are supported.
    pub fn check(&mut self, kind: Option<&KindInfo>) -> Result<(), ApiError> {
        for requirement in &mut self.requirements {
            let mut supported = supported_fields::of(kind);
            match supported.find(|(path, _)| *path == requirement.path) {
                Some((_, default)) => requirement.default = default,
                None => {
                    let known: Vec<&str> = supported_fields::of(kind).map(|(path, _)| path).collect();
                    return Err(ApiError::bad_request(format!(
                        "{} cannot be selected by the field \"{}\": use one of {}",
                        kind.map_or("objects of all kinds", |kind| kind.plural),
                        requirement.path,
                        known.join(", ")
                    )));
                }
            }
        }
        Ok(())
    }

    /// As [`FieldSelector::check`], for a custom kind with these selectable fields.
    ///
    /// # Errors
    /// `BadRequest` with the fields that are supported.
    pub fn check_custom(&self, selectable: &[&str]) -> Result<(), ApiError> {
        let metadata = supported_fields::of(None).map(|(path, _)| path);
        let mut known: Vec<&str> = metadata.collect();
        known.extend(selectable);
        match self.requirements.iter().find(|one| !known.contains(&one.path.as_str())) {
            None => Ok(()),
            Some(unknown) => Err(ApiError::bad_request(format!(
                "field label not supported: {}: use one of {}",
                unknown.path,
                known.join(", ")
            ))),
        }
    }

    /// Returns the name that all selected objects have, if the selector demands one.
    pub fn name(&self) -> Option<&str> {
        self.demanded("metadata.name")
    }

    /// Returns the value that all selected objects have at a path, if the selector demands one.
    pub fn demanded(&self, path: &str) -> Option<&str> {
        let mut demanded = self.requirements.iter().filter(|wanted| wanted.equal);
        Some(&demanded.find(|wanted| wanted.path == path)?.value)
    }

    pub fn matches(&self, object: &Object) -> bool {
        self.requirements.iter().all(|wanted| {
            // The pods of most other nodes are not parsed.
            let names_node = wanted.equal && wanted.path == "spec.nodeName" && !wanted.value.is_empty();
            if names_node && !object.is_custom() && !object.may_mention("spec", &wanted.value) {
                return false;
            }
            let text = field_text(object, &wanted.path);
            let value = if text.is_empty() { wanted.default } else { text.as_str() };
            (value == wanted.value) == wanted.equal
        })
    }
}

/// Returns the text at a path; empty if there is none.
fn field_text(object: &Object, path: &str) -> String {
    let path = match path {
        "metadata.name" => return object.metadata.name.clone(),
        "metadata.namespace" => return object.metadata.namespace.clone(),
        "metadata.uid" => return object.metadata.uid.clone(),
        _ if object.is_custom() => path,
        "spec.hasClaims" => return (!crate::storage::PodClaim::of(object).is_empty()).to_string(),
        // Kubernetes selects Jobs by this name of the field.
        "status.successful" => "status.succeeded",
        "source" => {
            let component = text_at(object, "source.component");
            return if component.is_empty() {
                text_at(object, "reportingComponent")
            } else {
                component
            };
        }
        path => path,
    };
    text_at(object, path)
}

fn text_at(object: &Object, path: &str) -> String {
    let (field, rest) = path.split_once('.').unwrap_or((path, ""));
    let value = object.field_value(field);
    let pointer: String = rest
        .split('.')
        .filter(|p| !p.is_empty())
        .map(|p| format!("/{p}"))
        .collect();
    match value.pointer(&pointer) {
        Some(serde_json::Value::String(text)) => text.clone(),
        None | Some(serde_json::Value::Null) => String::new(),
        Some(other) => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether an object of the kind is selected.
    fn selects(kind: &str, selector: &str, json: &str) -> bool {
        let mut selector = FieldSelector::parse(selector).unwrap();
        let object = Object::from_json(json.as_bytes()).unwrap();
        selector.check(Some(crate::kinds::of_name(kind).unwrap())).unwrap();
        selector.matches(&object)
    }

    #[test]
    fn field_selectors_select() {
        let pod = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"},"spec":{"nodeName":"n1"}}"#;
        for (selector, expected) in [
            ("spec.nodeName=n1", true),
            ("spec.nodeName!=n1", false),
            ("status.podIP=", true),
            ("metadata.name=a,spec.nodeName==n1", true),
        ] {
            assert_eq!(selects("pods", selector, pod), expected, "{selector}");
        }
        let event = r#"{"apiVersion":"v1","kind":"Event","metadata":{"name":"a"},"source":{"component":"kubelet"}}"#;
        assert!(selects("events", "source=kubelet", event));
        let job = r#"{"apiVersion":"batch/v1","kind":"Job","metadata":{"name":"a"},"status":{"succeeded":2}}"#;
        assert!(selects("jobs", "status.successful=2", job));
    }

    #[test]
    fn absent_fields_have_their_defaults() {
        for (kind, selector) in [
            ("Node", "spec.unschedulable=false"),
            (
                "Pod",
                "spec.hostNetwork=false,spec.restartPolicy=Always,status.phase!=Running",
            ),
            ("Secret", "type=Opaque"),
            ("Service", "spec.type=ClusterIP"),
            ("Job", "status.successful=0"),
        ] {
            let object = format!(r#"{{"apiVersion":"v1","kind":"{kind}","metadata":{{"name":"a"}}}}"#);
            assert!(selects(kind, selector, &object), "{selector}");
        }
        let cordoned = r#"{"apiVersion":"v1","kind":"Node","metadata":{"name":"a"},"spec":{"unschedulable":true}}"#;
        assert!(!selects("Node", "spec.unschedulable=false", cordoned));
    }

    #[test]
    fn unknown_fields_are_refused_with_the_known_ones() {
        let refused = |kind: Option<&str>, selector: &str| {
            let kind = kind.map(|name| crate::kinds::of_name(name).unwrap());
            let checked = FieldSelector::parse(selector).unwrap().check(kind);
            checked.unwrap_err().message
        };
        assert_eq!(
            refused(Some("nodes"), "spec.unschedulabel=true"),
            "nodes cannot be selected by the field \"spec.unschedulabel\": use one of metadata.name, \
             metadata.namespace, metadata.uid, spec.unschedulable"
        );
        assert!(refused(Some("deploy"), "status.phase=x").contains("use one of metadata.name, metadata.namespace"));
        assert!(refused(None, "spec.nodeName=n1").starts_with("objects of all kinds cannot"));
    }
}
