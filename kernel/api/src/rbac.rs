//! Role-based access control: the content of roles and bindings, and which actions a rule allows.
use crate::{ApiError, Key, Object, meta::null_as_default, views};
use serde::{Deserialize, Serialize};

pub const GROUP: &str = "rbac.authorization.k8s.io";
pub const ROLES: &str = "roles.rbac.authorization.k8s.io";
pub const ROLE_BINDINGS: &str = "rolebindings.rbac.authorization.k8s.io";
pub const CLUSTER_ROLES: &str = "clusterroles.rbac.authorization.k8s.io";
pub const CLUSTER_ROLE_BINDINGS: &str = "clusterrolebindings.rbac.authorization.k8s.io";

/// Stands for all verbs, groups, resources or paths.
pub const ALL: &str = "*";

/// Returns whether a resource is that of roles or bindings.
pub fn is_resource(resource: &str) -> bool {
    matches!(resource, ROLES | ROLE_BINDINGS | CLUSTER_ROLES | CLUSTER_ROLE_BINDINGS)
}

/// An action that needs a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    Resource(ResourceAction<'a>),
    /// A request for a URL that is no resource, such as `/metrics`. The verb is the HTTP method in lower case.
    Path {
        verb: &'a str,
        path: &'a str,
    },
}

/// An action on objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceAction<'a> {
    pub verb: &'a str,
    /// Empty for the core group.
    pub group: &'a str,
    /// The plural without its group.
    pub resource: &'a str,
    pub subresource: &'a str,
    /// Empty for all namespaces, and for cluster-scoped objects.
    pub namespace: &'a str,
    /// Empty for all objects.
    pub name: &'a str,
}

impl<'a> ResourceAction<'a> {
    /// Returns the action on an object or, with an empty name, on all objects of a resource.
    pub fn on(verb: &'a str, key: &'a Key) -> Self {
        let (resource, group) = match key.resource.split_once('.') {
            Some(parts) => parts,
            None if key.resource == ALL => (ALL, ALL),
            None => (&*key.resource, ""),
        };
        ResourceAction {
            verb,
            group,
            resource,
            subresource: "",
            namespace: &key.namespace,
            name: &key.name,
        }
    }

    /// Returns the resource with its group, as keys have it: `deployments.apps`.
    pub fn full_resource(&self) -> String {
        match self.group {
            "" => self.resource.to_owned(),
            group => format!("{}.{group}", self.resource),
        }
    }

    /// Returns the resource as rules name it: `pods` or `pods/log`.
    pub fn with_subresource(&self) -> String {
        match self.subresource {
            "" => self.resource.to_owned(),
            subresource => format!("{}/{subresource}", self.resource),
        }
    }
}

/// A rule of a role: Kubernetes' PolicyRule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rule {
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub api_groups: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// Empty stands for all objects.
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub resource_names: Vec<String>,
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    pub verbs: Vec<String>,
}

impl Rule {
    /// Returns whether the rule allows an action, in whatever namespace. A `*` in the action matches only a `*` of the rule.
    pub fn allows(&self, action: &Action<'_>) -> bool {
        let has = |list: &[String], wanted: &str| list.iter().any(|known| known == ALL || known == wanted);
        match action {
            Action::Resource(action) => {
                let is_named = |name: &String| !name.is_empty() && name == action.name;
                has(&self.verbs, action.verb)
                    && has(&self.api_groups, action.group)
                    && self.resources.iter().any(|known| names_resource(known, action))
                    && (self.resource_names.is_empty() || self.resource_names.iter().any(is_named))
            }
            Action::Path { verb, path } => {
                let matches = |known: &String| {
                    known == path || (known.ends_with(ALL) && path.starts_with(known.trim_end_matches(ALL)))
                };
                has(&self.verbs, verb) && self.paths.iter().any(matches)
            }
        }
    }

    /// Returns each combination of the rule's entries. Other rules include this one if they allow all of them.
    pub fn actions(&self) -> impl Iterator<Item = Action<'_>> {
        let names = || {
            let all = self.resource_names.is_empty().then_some("");
            self.resource_names.iter().map(String::as_str).chain(all)
        };
        // Without resources there is no combination, however many groups there are.
        let on_objects = self.resources.iter().flat_map(move |resource| {
            let (resource, subresource) = split_resource(resource);
            self.api_groups.iter().flat_map(move |group| {
                names().map(move |name| ResourceAction {
                    group,
                    resource,
                    subresource,
                    name,
                    ..ResourceAction::default()
                })
            })
        });
        let verbs = || self.verbs.iter().map(String::as_str);
        let on_objects = on_objects.take_while(|_| !self.verbs.is_empty());
        let on_objects = on_objects
            .flat_map(move |action| verbs().map(move |verb| Action::Resource(ResourceAction { verb, ..action })));
        let on_paths = self.paths.iter();
        on_objects.chain(on_paths.flat_map(move |path| verbs().map(move |verb| Action::Path { verb, path })))
    }
}

/// Splits `pods/log`. A text that ends with its first slash names no subresource, and stays whole.
fn split_resource(text: &str) -> (&str, &str) {
    let parts = text.split_once('/').filter(|(_, subresource)| !subresource.is_empty());
    parts.unwrap_or((text, ""))
}

fn names_resource(known: &str, action: &ResourceAction<'_>) -> bool {
    let (resource, subresource) = split_resource(known);
    known == ALL || (subresource == action.subresource && (resource == ALL || resource == action.resource))
}

/// Returns the rules of a Role or a ClusterRole.
///
/// # Errors
/// `Invalid` if they have the wrong types.
pub fn rules_of(role: &Object) -> Result<Vec<Rule>, ApiError> {
    role.field(views::Role::RULES.name)
}

/// A user or a group. A ServiceAccount is the user [`crate::service_account::user`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    User(String),
    Group(String),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reference {
    #[serde(deserialize_with = "null_as_default")]
    kind: String,
    #[serde(deserialize_with = "null_as_default")]
    name: String,
    #[serde(deserialize_with = "null_as_default")]
    namespace: String,
}

/// Returns the key of the role that the binding with this key refers to.
///
/// # Errors
/// `Invalid` if `roleRef` has the wrong types.
pub fn role_of(key: &Key, binding: &Object) -> Result<Key, ApiError> {
    let role: Reference = binding.field(views::RoleBinding::ROLE_REF.name)?;
    Ok(match role.kind.as_str() {
        "ClusterRole" => Key::new(CLUSTER_ROLES, "", &role.name),
        _ => Key::new(ROLES, &key.namespace, &role.name),
    })
}

/// Returns the subjects of the binding with this key; none if they have the wrong types.
pub fn subjects_of(key: &Key, binding: &Object) -> Vec<Subject> {
    let subject = |subject: Reference| match (subject.kind.as_str(), subject.namespace.as_str()) {
        ("User", _) => Some(Subject::User(subject.name)),
        ("Group", _) => Some(Subject::Group(subject.name)),
        ("ServiceAccount", "") => Some(Subject::User(crate::service_account::user(
            &key.namespace,
            &subject.name,
        ))),
        ("ServiceAccount", namespace) => Some(Subject::User(crate::service_account::user(namespace, &subject.name))),
        _ => None,
    };
    let subjects: Vec<Reference> = binding.field(views::RoleBinding::SUBJECTS.name).unwrap_or_default();
    subjects.into_iter().filter_map(subject).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn rule(value: Value) -> Rule {
        serde_json::from_value(value).unwrap()
    }

    fn allows(rule: &Rule, verb: &str, resource: &str, subresource: &str, name: &str) -> bool {
        let key = Key::new(resource, "", name);
        rule.allows(&Action::Resource(ResourceAction {
            subresource,
            ..ResourceAction::on(verb, &key)
        }))
    }

    #[test]
    fn a_rule_allows_what_it_names() {
        let pods = rule(json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods", "*/scale"]}));
        assert!(allows(&pods, "get", "pods", "", "a") && allows(&pods, "get", "services", "scale", ""));
        assert!(!allows(&pods, "get", "pods", "log", "a") && !allows(&pods, "get", "services", "", ""));
        assert!(!allows(&pods, "list", "pods", "", "") && !allows(&pods, "get", "pods.metrics.k8s.io", "", ""));
        assert!(!allows(&pods, "*", "pods", "", "") && !allows(&pods, "get", "*", "", ""));
        let named = rule(json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "resourceNames": ["a", ""]}));
        assert!(allows(&named, "get", "pods", "log", "a"));
        assert!(!allows(&named, "get", "pods", "", "b") && !allows(&named, "list", "pods", "", ""));
        let paths = rule(json!({"verbs": ["get"], "nonResourceURLs": ["/a", "/b/*"], "resources": null}));
        let allowed = ["/a", "/a/", "/b", "/b/c"].map(|path| paths.allows(&Action::Path { verb: "get", path }));
        assert_eq!(allowed, [true, false, false, true]);
    }

    /// The check against escalation relies on this.
    #[test]
    fn a_rule_that_allows_the_actions_of_another_allows_all_that_the_other_does() {
        let mut random = test_support::seeded::Random::congruential(7, 1);
        let mut pick = |words: &[&str]| -> Vec<String> {
            let picked = words.iter().filter(|_| random.chance(1, 3));
            picked.map(ToString::to_string).collect()
        };
        let mut any = || Rule {
            verbs: pick(&["get", "list", "*"]),
            api_groups: pick(&["", "apps", "*"]),
            resources: pick(&["pods", "pods/log", "*/log", "pods/*", "*/", "*"]),
            resource_names: pick(&["a", ""]),
            paths: pick(&["/a", "/a*", "/a/*", "*"]),
        };
        let asked = rule(
            json!({"verbs": ["get", "delete"], "apiGroups": ["", "batch"], "resourceNames": ["", "a", "b"],
            "resources": ["pods", "pods/log", "jobs", "jobs/log", "pods/exec"], "nonResourceURLs": ["/a", "/ab", "/a/b", "/c"]}),
        );
        let mut included = 0;
        for _ in 0..5000 {
            let (held, granted) = (any(), any());
            if granted.actions().all(|action| held.allows(&action)) {
                included += usize::from(granted.actions().next().is_some());
                let is_gained = |action: &Action<'_>| granted.allows(action) && !held.allows(action);
                assert_eq!(asked.actions().find(is_gained), None, "{held:?} {granted:?}");
            }
        }
        assert!(included > 100, "{included}");
    }
}
