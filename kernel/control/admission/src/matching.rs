//! Matches requests with the rules and selectors of webhooks, policies and bindings.
use super::{
    causes::Causes,
    request::Request,
    review::Review,
    versions::{self, Translation, group_and_version},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as SelectorJson;
use sampan_api::LabelSelector;
use serde::Deserialize;

pub const ALL: &str = "*";

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rule {
    operations: Vec<String>,
    api_groups: Vec<String>,
    api_versions: Vec<String>,
    resources: Vec<String>,
    resource_names: Vec<String>,
    scope: String,
}

/// The fields of MatchResources, which a webhook has, too.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MatchSpec {
    #[serde(alias = "rules")]
    pub resource_rules: Vec<Rule>,
    exclude_resource_rules: Vec<Rule>,
    match_policy: String,
    namespace_selector: SelectorJson,
    object_selector: SelectorJson,
}

pub struct Matcher {
    rules: Vec<Rule>,
    excluded: Vec<Rule>,
    is_exact: bool,
    namespaces: LabelSelector,
    objects: LabelSelector,
}

/// A match, with the `apiVersion` that the rule names if that is not the request's.
pub struct Matched(pub Option<String>);

fn has(list: &[String], wanted: &str) -> bool {
    list.iter().any(|item| item == ALL || item == wanted)
}

/// Returns whether a pattern such as `pods`, `pods/*` or `*/scale` matches.
fn is_resource(pattern: &str, resource: &str, subresource: &str) -> bool {
    let (first, second) = pattern.split_once('/').unwrap_or((pattern, ""));
    (first == ALL || first == resource) && (second == ALL || second == subresource)
}

impl Rule {
    pub fn everything() -> Self {
        let all = |pattern: &str| vec![pattern.to_owned()];
        Rule {
            operations: all(ALL),
            api_groups: all(ALL),
            api_versions: all(ALL),
            resources: all("*/*"),
            ..Rule::default()
        }
    }

    /// Compares all but the version and the name.
    fn may_match(&self, request: &Request<'_>) -> bool {
        let (resource, group) = request.resource();
        let other_scope = if request.key.namespace.is_empty() {
            "Namespaced"
        } else {
            "Cluster"
        };
        let has_other_group =
            || Translation::of(&request.key.resource).is_some_and(|other| has(&self.api_groups, other.group()));
        self.resources
            .iter()
            .any(|pattern| is_resource(pattern, resource, request.subresource))
            && (has(&self.api_groups, group) || has_other_group())
            && has(&self.operations, request.operation.as_str())
            && self.scope != other_scope
    }

    fn names(&self, api_version: &str) -> bool {
        let (group, version) = group_and_version(api_version);
        has(&self.api_groups, group) && has(&self.api_versions, version)
    }

    fn check(&self, path: &str, causes: &mut Causes) {
        for (field, list) in [
            ("operations", &self.operations),
            ("apiGroups", &self.api_groups),
            ("apiVersions", &self.api_versions),
        ] {
            causes.require(!list.is_empty(), &format!("{path}.{field}"), "required");
            causes.require(
                list.len() < 2 || !list.iter().any(|item| item == ALL),
                &format!("{path}.{field}"),
                "if '*' is present, must not specify other values",
            );
        }
        causes.require(
            !self.resources.is_empty() && !self.resources.contains(&String::new()),
            &format!("{path}.resources"),
            "required",
        );
        for operation in &self.operations {
            causes.one_of(
                &format!("{path}.operations"),
                operation,
                &[ALL, "CONNECT", "CREATE", "DELETE", "UPDATE"],
            );
        }
        causes.optional_one_of(&format!("{path}.scope"), &self.scope, &[ALL, "Cluster", "Namespaced"]);
    }
}

impl Matcher {
    /// `rules` is the name of the field with the rules.
    pub fn compile(spec: MatchSpec, path: &str, rules: &str, causes: &mut Causes) -> Self {
        for (field, rules) in [
            (rules, &spec.resource_rules),
            ("excludeResourceRules", &spec.exclude_resource_rules),
        ] {
            for (at, rule) in rules.iter().enumerate() {
                rule.check(&format!("{path}.{field}[{at}]"), causes);
            }
        }
        causes.optional_one_of(
            &format!("{path}.matchPolicy"),
            &spec.match_policy,
            &["Equivalent", "Exact"],
        );
        Matcher {
            namespaces: causes.selector(&format!("{path}.namespaceSelector"), &spec.namespace_selector),
            objects: causes.selector(&format!("{path}.objectSelector"), &spec.object_selector),
            is_exact: spec.match_policy == "Exact",
            rules: spec.resource_rules,
            excluded: spec.exclude_resource_rules,
        }
    }

    pub fn may_match(&self, request: &Request<'_>) -> bool {
        self.rules.iter().any(|rule| rule.may_match(request))
    }

    /// Returns the resources that the rules name, without subresources.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        let patterns = self.rules.iter().flat_map(|rule| &rule.resources);
        patterns.filter_map(|pattern| pattern.split('/').next())
    }

    pub fn matches(&self, review: &Review<'_>) -> Option<Matched> {
        // The client's version of a built-in kind is not known here, so an exact rule for the other one applies, and excludes nothing.
        let matched = self.first(&self.rules, review, true)?;
        let namespace = if review.request.is_about("namespaces") {
            review.subject()
        } else {
            review.namespace.as_deref()
        };
        let mut objects = review.object.iter().chain(review.request.old);
        let is_selected = namespace.is_none_or(|namespace| self.namespaces.matches(&namespace.metadata.labels))
            && objects.any(|object| self.objects.matches(&object.metadata.labels));
        (is_selected && self.first(&self.excluded, review, !self.is_exact).is_none()).then_some(matched)
    }

    fn first(&self, rules: &[Rule], review: &Review<'_>, translates: bool) -> Option<Matched> {
        let is_named = |rule: &Rule| {
            rule.resource_names.is_empty() || rule.resource_names.iter().any(|name| name == review.name())
        };
        let fitting = || {
            rules
                .iter()
                .filter(|rule| rule.may_match(review.request) && is_named(rule))
        };
        fitting().next()?;

        let names = |api_version: &String| fitting().any(|rule| rule.names(api_version));
        if names(&review.api_version()) {
            return Some(Matched(None));
        }

        let resource = &review.request.key.resource;
        let others = match Translation::of(resource) {
            Some(other) if translates => vec![other.api_version.to_owned()],
            None if !self.is_exact => versions::of_custom(review.state, resource),
            _ => Vec::new(),
        };
        others.into_iter().find(names).map(|other| Matched(Some(other)))
    }
}
