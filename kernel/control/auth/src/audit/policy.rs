//! The Policy of `audit.k8s.io/v1`: the first rule that matches an action says how much of it is logged.
use super::event::ObjectRef;
use crate::pki::Identity;
use serde::Deserialize;
use serde_json::Value;

/// The verbs of resources, and the methods of URLs.
const VERBS: &str = "get list watch create update patch delete deletecollection proxy impersonate bind escalate approve sign \
                     attest use post put head options";

/// Why a document is not a valid policy.
#[derive(Debug, thiserror::Error)]
#[error("{field}: {message}")]
pub struct PolicyError {
    /// As in `rules[0].level`.
    pub field: String,
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Deserialize)]
pub(super) enum AuditLevel {
    None,
    Metadata,
    Request,
    RequestResponse,
}

/// How much of an action is logged.
#[derive(Clone, Copy)]
pub(super) struct Detail {
    pub level: AuditLevel,
    pub omits_managed_fields: bool,
    /// The stage `ResponseStarted` is logged.
    pub logs_start: bool,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
enum Stage {
    RequestReceived,
    ResponseStarted,
    ResponseComplete,
    Panic,
}

/// The rules of an audit log.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Policy {
    api_version: String,
    kind: String,
    #[serde(rename = "metadata")]
    _metadata: Value,
    rules: Vec<Rule>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
}

/// An empty list matches everything.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Rule {
    level: Option<AuditLevel>,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    urls: Vec<String>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

impl Policy {
    /// # Errors
    /// The first field that is unknown or invalid.
    pub fn from_value(document: &Value) -> Result<Self, PolicyError> {
        let policy: Policy =
            serde_path_to_error::deserialize(without_nulls(document)).map_err(|error| PolicyError {
                field: error.path().to_string(),
                message: error.inner().to_string(),
            })?;
        require(
            policy.api_version == "audit.k8s.io/v1",
            "apiVersion",
            "must be audit.k8s.io/v1",
        )?;
        require(policy.kind == "Policy", "kind", "must be Policy")?;
        require(!policy.rules.is_empty(), "rules", "must have a rule")?;
        check_stages(&policy.omit_stages)?;
        for (at, rule) in policy.rules.iter().enumerate() {
            rule.check().map_err(|error| PolicyError {
                field: format!("rules[{at}].{}", error.field),
                ..error
            })?;
        }
        Ok(policy)
    }

    /// Returns the likely misspellings. They are no errors, since Kubernetes accepts them.
    pub fn warnings(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (at, rule) in self.rules.iter().enumerate() {
            for verb in &rule.verbs {
                // The verb of a call without an object is its gRPC method.
                if rule.urls.is_empty() && !VERBS.split(' ').any(|known| known == verb.as_str()) {
                    found.push(format!("rules[{at}].verbs: {verb:?} is no known verb"));
                }
            }
            for name in rule.resources.iter().flat_map(|of| &of.resources) {
                if name.contains(char::is_uppercase) {
                    found.push(format!(
                        "rules[{at}].resources: {name:?} matches nothing: use the plural in lower case"
                    ));
                }
            }
        }
        found
    }

    /// Returns `None` for an action that is not logged. `target` is an `objectRef`, or the path of a URL.
    pub(super) fn detail(&self, who: Option<&Identity>, verb: &str, target: &Value) -> Option<Detail> {
        let rule = self.rules.iter().find(|rule| rule.matches(who, verb, target))?;
        Some(Detail {
            level: rule.level.filter(|level| *level != AuditLevel::None)?,
            omits_managed_fields: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields),
            logs_start: !(self.omit_stages.iter().chain(&rule.omit_stages))
                .any(|stage| *stage == Stage::ResponseStarted),
        })
    }
}

/// Go reads a null field, such as `omitStages:` without items, as an absent one.
fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_nulls).collect(),
        Value::Object(fields) => {
            let set = fields.iter().filter(|(_, value)| !value.is_null());
            set.map(|(name, value)| (name, without_nulls(value))).collect()
        }
        other => other.clone(),
    }
}

fn require(holds: bool, field: &str, message: &str) -> Result<(), PolicyError> {
    holds.then_some(()).ok_or_else(|| PolicyError {
        field: field.to_owned(),
        message: message.to_owned(),
    })
}

fn check_stages(omitted: &[Stage]) -> Result<(), PolicyError> {
    let message = "ResponseComplete is the only stage that most actions have: to log nothing, use the level None";
    require(!omitted.contains(&Stage::ResponseComplete), "omitStages", message)
}

fn any_of<T>(list: &[T], matches: impl Fn(&T) -> bool) -> bool {
    list.is_empty() || list.iter().any(matches)
}

impl Rule {
    fn is_about_resources(&self) -> bool {
        !self.resources.is_empty() || !self.namespaces.is_empty()
    }

    fn check(&self) -> Result<(), PolicyError> {
        require(self.level.is_some(), "level", "is required")?;
        for url in &self.urls {
            let is_valid = url == "*" || (url.starts_with('/') && !url.strip_suffix('*').unwrap_or(url).contains('*'));
            require(
                is_valid,
                "nonResourceURLs",
                "must begin with /, and can have * only at the end",
            )?;
            require(
                !self.is_about_resources(),
                "nonResourceURLs",
                "cannot be in a rule with resources or namespaces",
            )?;
        }
        for of in &self.resources {
            let is_group = !of.group.contains('/') && (of.group == "*" || !of.group.contains('*'));
            require(is_group, "resources", "a group must be *, or a name without a version")?;
            let has_resources = of.resource_names.is_empty() || !of.resources.is_empty();
            require(has_resources, "resources", "resourceNames need resources")?;
        }
        check_stages(&self.omit_stages)
    }

    fn matches(&self, who: Option<&Identity>, verb: &str, target: &Value) -> bool {
        any_of(&self.users, |user| who.is_some_and(|who| who.user == *user))
            && any_of(&self.user_groups, |group| {
                who.map_or(group == "system:unauthenticated", |who| who.is_in(group))
            })
            && any_of(&self.verbs, |known| known == verb)
            && self.matches_target(target)
    }

    fn matches_target(&self, target: &Value) -> bool {
        if let Some(path) = target.as_str() {
            let matches = |url: &String| {
                url.strip_suffix('*')
                    .map_or(url == path, |start| path.starts_with(start))
            };
            return !self.is_about_resources() && any_of(&self.urls, matches);
        }

        let target = ObjectRef::new(target);
        self.urls.is_empty()
            && any_of(&self.namespaces, |namespace| namespace == target.namespace())
            && any_of(&self.resources, |of| of.matches(target))
    }
}

impl GroupResources {
    fn matches(&self, target: ObjectRef<'_>) -> bool {
        let resource = target.resource();
        let subresource = target.subresource();
        let fits = |pattern: &str, name: &str| pattern == "*" || pattern == name;
        let names_it = |pattern: &String| match pattern.split_once('/') {
            Some((first, second)) => fits(first, resource) && fits(second, subresource),
            None => pattern == "*" || (pattern == resource && subresource.is_empty()),
        };
        fits(&self.group, target.api_group())
            && any_of(&self.resources, names_it)
            && any_of(&self.resource_names, |name| name == target.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn policy(mut rule: Value) -> Result<Policy, PolicyError> {
        rule["level"] = "Request".into();
        Policy::from_value(&json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]}))
    }

    #[test]
    fn each_field_of_a_rule_selects() {
        let who = Identity::new("anna".to_owned(), vec!["ops".to_owned()]);
        let targets = [
            json!({"resource": "pods", "namespace": "a", "name": "p"}),
            json!({"resource": "pods", "subresource": "log", "namespace": "b"}),
            json!({"apiGroup": "apps", "resource": "deployments"}),
            json!("/metrics"),
        ];
        for (rule, expected) in [
            (
                json!({"users": ["anna"], "userGroups": ["ops"], "verbs": ["get"]}),
                [1, 1, 1, 1],
            ),
            (json!({"users": ["bob"]}), [0; 4]),
            (json!({"userGroups": ["dev"]}), [0; 4]),
            (json!({"verbs": ["list"]}), [0; 4]),
            (json!({"namespaces": ["a", ""]}), [1, 0, 1, 0]),
            (json!({"resources": [{"group": "apps"}]}), [0, 0, 1, 0]),
            (json!({"resources": [{"resources": ["pods"]}]}), [1, 0, 0, 0]),
            (json!({"resources": [{"resources": ["pods/*"]}]}), [1, 1, 0, 0]),
            (json!({"resources": [{"resources": ["*/log"]}]}), [0, 1, 0, 0]),
            (
                json!({"resources": [{"resources": ["*"], "resourceNames": ["p"]}]}),
                [1, 0, 0, 0],
            ),
            (json!({"nonResourceURLs": ["/met*"]}), [0, 0, 0, 1]),
            (json!({"nonResourceURLs": ["/met"]}), [0; 4]),
        ] {
            let policy = policy(rule).unwrap();
            let logged = targets
                .each_ref()
                .map(|target| u8::from(policy.detail(Some(&who), "get", target).is_some()));
            assert_eq!(logged, expected, "{policy:?}");
        }
    }

    #[test]
    fn a_null_list_is_empty_and_the_start_of_a_session_can_be_omitted() {
        let logs_start = |stages: Value| {
            let policy = policy(json!({"omitStages": stages, "resources": [{"resources": null}]})).unwrap();
            let detail = policy.detail(None, "create", &json!({"resource": "pods"}));
            detail.unwrap().logs_start
        };
        assert!(logs_start(Value::Null) && !logs_start(json!(["ResponseStarted"])));
    }

    #[test]
    fn misspellings_get_a_warning() {
        let rule = json!({"verbs": ["get", "craete"], "resources": [{"resources": ["pods/*", "Secret"]}]});
        let found = policy(rule).unwrap().warnings();
        assert_eq!(found.len(), 2);
        assert!(found[0].contains("craete") && found[1].contains("Secret"), "{found:?}");
    }

    #[test]
    fn a_wrong_field_is_named() {
        for (field, value) in [
            ("user", json!(["anna"])),
            ("omitStages", json!(["ResponseComplete"])),
            ("nonResourceURLs", json!(["/a*/b"])),
            ("resources", json!([{"group": "apps/v1"}])),
        ] {
            assert_eq!(
                policy(json!({field: value})).unwrap_err().field,
                format!("rules[0].{field}")
            );
        }
    }
}
