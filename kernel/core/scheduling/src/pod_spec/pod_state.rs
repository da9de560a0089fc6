//! The state of a pod that changes during its life: node, phase and deletion.
use sampan_api::{Object, pod_model::is_finished, time::Timestamp};
use serde::Deserialize;
use std::borrow::Cow;

/// A pod's current state, without what its class has.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodState {
    /// Empty until it is bound.
    pub node: String,
    /// It has succeeded or failed, and uses no resources any more.
    pub finished: bool,
    pub deleting: bool,
    /// Start time in seconds since 1970; the creation time if it has not started.
    pub start: u32,
    pub nominated: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Status<'a> {
    #[serde(borrow)]
    phase: Option<Cow<'a, str>>,
    #[serde(borrow)]
    nominated_node_name: Option<Cow<'a, str>>,
    start_time: Option<Timestamp>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    node_name: Option<String>,
}

impl PodState {
    pub fn of(object: &Object) -> Self {
        let status = object.fields.get("status").map_or("{}", |raw| raw.get());
        let status: Status<'_> = serde_json::from_str(status).unwrap_or_default();
        let meta = &object.metadata;
        let start = status.start_time.or(meta.creation_timestamp);
        PodState {
            node: node(object),
            finished: status.phase.as_deref().is_some_and(is_finished),
            deleting: meta.deletion_timestamp.is_some(),
            start: start.map_or(0, |time| seconds(time.as_millis())),
            nominated: status
                .nominated_node_name
                .map(Cow::into_owned)
                .filter(|name| !name.is_empty()),
        }
    }
}

pub fn seconds(millis: u64) -> u32 {
    u32::try_from(millis / 1000).unwrap_or(u32::MAX)
}

/// Returns the node of a pod. A binding writes it first, so that the rest need not be parsed.
fn node(pod: &Object) -> String {
    if !pod.may_mention("spec", "nodeName") {
        return String::new();
    }
    match pod.fields.get("spec").and_then(|spec| first_field(spec.get())) {
        Some((name, _)) => name.to_owned(),
        None => pod
            .field::<Spec>("spec")
            .unwrap_or_default()
            .node_name
            .unwrap_or_default(),
    }
}

/// Returns the node's name if it is the first field of a spec, and the text after it.
fn first_field(spec: &str) -> Option<(&str, &str)> {
    let (name, rest) = spec.strip_prefix("{\"nodeName\":\"")?.split_once('"')?;
    (!name.contains('\\')).then_some((name, rest))
}

/// Returns a spec's text as it was before a binding wrote the node, in two parts.
pub fn without_node(spec: &str) -> (&str, &str) {
    match first_field(spec) {
        Some((_, rest)) => ("{", rest.strip_prefix(',').unwrap_or(rest)),
        None => spec.split_at(usize::from(spec.starts_with('{'))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_is_the_same_text_before_and_after_it_was_bound() {
        let bound = r#"{"nodeName":"n","containers":[]}"#;
        assert_eq!(without_node(bound), without_node(r#"{"containers":[]}"#));
        let node = |spec: &str| node(&Object::from_stored(format!(r#"{{"spec":{spec}}}"#).as_bytes()).unwrap());
        assert_eq!(node(bound), "n");
        assert_eq!(node(r#"{"node\u004eame":"e"}"#), "e");
        assert_eq!(node(r#"{"containers":[],"nodeName":"m"}"#), "m");
        assert_eq!(node(r#"{"containers":[]}"#), "");
    }
}
