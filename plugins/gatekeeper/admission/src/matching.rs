//! `spec.match` of a Constraint: the objects that it applies to.
use label_selector::Selector;
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    pub name: String,
    pub namespace: String,
    generate_name: String,
    labels: BTreeMap<String, String>,
}

impl Metadata {
    fn is_selected_by(&self, selector: &Selector) -> bool {
        selector.matches(|key| self.labels.get(key).map(String::as_str))
    }
}

/// The part of an object that is matched.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Header {
    api_version: String,
    kind: String,
    pub metadata: Metadata,
}

impl Header {
    pub fn is_namespace(&self) -> bool {
        self.api_version == "v1" && self.kind == "Namespace"
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Match {
    source: String,
    kinds: Vec<Kinds>,
    scope: String,
    namespaces: Vec<Wildcard>,
    excluded_namespaces: Vec<Wildcard>,
    label_selector: Selector,
    namespace_selector: Selector,
    name: Wildcard,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Kinds {
    api_groups: Vec<String>,
    kinds: Vec<String>,
}

impl Match {
    pub fn check(&self) -> Result<(), String> {
        if self.source == "Generated" {
            return Err(
                "spec.match.source: Generated is not supported, since there are no ExpansionTemplates".to_owned(),
            );
        }
        let check = |field, selector: &Selector| selector.check().map_err(|why| format!("spec.match.{field}: {why}"));
        check("labelSelector", &self.label_selector)?;
        check("namespaceSelector", &self.namespace_selector)
    }

    /// Returns the likely mistakes in `kinds`, which Gatekeeper accepts too.
    pub fn warnings(&self) -> Vec<String> {
        let kinds = self
            .kinds
            .iter()
            .flat_map(|entry| &entry.kinds)
            .filter(|kind| kind.starts_with(char::is_lowercase));
        let groups = self
            .kinds
            .iter()
            .flat_map(|entry| &entry.api_groups)
            .filter(|group| matches!(group.as_str(), "v1" | "core") || group.contains('/'));
        let warning = |name| format!("spec.match.kinds: {name:?} matches nothing: pods, for example, are Pod in \"\"");
        kinds.chain(groups).map(warning).collect()
    }

    /// `namespace` is the one that the object is in. The conditions on namespaces apply to a Namespace itself, and hold for all
    /// other objects outside of namespaces.
    pub fn matches(&self, object: &Header, namespace: Option<&Metadata>) -> bool {
        let (is_namespaced, namespace) = if object.is_namespace() {
            (false, Some(&object.metadata))
        } else {
            (namespace.is_some(), namespace)
        };
        let other_scope = if is_namespaced { "Cluster" } else { "Namespaced" };
        self.matches_kind(object)
            && self.scope != other_scope
            && namespace.is_none_or(|namespace| self.matches_namespace(namespace))
            && object.metadata.is_selected_by(&self.label_selector)
            && self.matches_name(&object.metadata)
    }

    fn matches_kind(&self, object: &Header) -> bool {
        let group = object.api_version.split_once('/').map_or("", |(group, _)| group);
        let has = |list: &[String], name: &str| list.is_empty() || list.iter().any(|item| item == name || item == "*");
        let matches = |entry: &Kinds| has(&entry.kinds, &object.kind) && has(&entry.api_groups, group);
        self.kinds.is_empty() || self.kinds.iter().any(matches)
    }

    fn matches_namespace(&self, namespace: &Metadata) -> bool {
        let is_in = |patterns: &[Wildcard]| patterns.iter().any(|pattern| pattern.matches(&namespace.name));
        (self.namespaces.is_empty() || is_in(&self.namespaces))
            && !is_in(&self.excluded_namespaces)
            && namespace.is_selected_by(&self.namespace_selector)
    }

    fn matches_name(&self, object: &Metadata) -> bool {
        self.name.0.is_empty()
            || self.name.matches(&object.name)
            || (self.name.0.ends_with('*') && self.name.matches(&object.generate_name))
    }
}

/// A name that may start or end with `*`.
#[derive(Default, Deserialize)]
pub struct Wildcard(String);

impl Wildcard {
    pub fn matches(&self, name: &str) -> bool {
        let part = self.0.trim_matches('*');
        match (self.0.starts_with('*'), self.0.ends_with('*')) {
            (true, true) => name.contains(part),
            (true, false) => name.ends_with(part),
            (false, true) => name.starts_with(part),
            (false, false) => name == part,
        }
    }
}
