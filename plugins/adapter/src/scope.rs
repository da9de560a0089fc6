//! The requests that a policy reviews, by the rules and selectors of Kubernetes' webhooks.
use crate::host::{Operation, Request, Rule};
use label_selector::Selector;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;

const OPERATIONS: [(&str, Operation); 4] = [
    ("CREATE", Operation::Create),
    ("UPDATE", Operation::Update),
    ("DELETE", Operation::Delete),
    ("CONNECT", Operation::Connect),
];

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct ResourceRule {
    api_groups: Vec<String>,
    /// A rule holds for all versions, so that no version evades it.
    #[serde(default, rename = "apiVersions")]
    _api_versions: IgnoredAny,
    resources: Vec<String>,
    operations: Vec<String>,
}

fn fits(pattern: &str, name: &str) -> bool {
    pattern == "*" || pattern == name
}

impl ResourceRule {
    fn check(&self) -> Result<(), String> {
        if [&self.api_groups, &self.resources, &self.operations]
            .iter()
            .any(|list| list.is_empty())
        {
            return Err("each rule needs apiGroups, resources and operations; the core group is \"\"".to_owned());
        }
        let is_unknown = |given: &&String| !OPERATIONS.iter().any(|(name, _)| fits(given, name));
        match self.operations.iter().find(is_unknown) {
            Some(given) => Err(format!(
                "\"{given}\" is no operation: expected CREATE, UPDATE, DELETE, CONNECT or *"
            )),
            None => Ok(()),
        }
    }

    fn operations(&self) -> Vec<Operation> {
        let is_named = |(name, _): &&(&str, _)| self.operations.iter().any(|given| fits(given, name));
        OPERATIONS.iter().filter(is_named).map(|row| row.1).collect()
    }

    /// Returns the resources as the contract names them, where `*` alone is of any group.
    fn qualified_resources(&self) -> Vec<String> {
        let mut names = Vec::new();
        for group in &self.api_groups {
            for name in &self.resources {
                let (resource, subresource) = name.split_at(name.find('/').unwrap_or(name.len()));
                let dot = if group.is_empty() && resource != "*" { "" } else { "." };
                names.push([resource, dot, group, subresource].concat());
            }
        }
        names
    }
}

fn selects_new_or_old(selector: &Selector, request: &Request) -> bool {
    let selects = |json: &String| {
        let object = serde_json::from_str::<Value>(json).ok();
        object.is_none_or(|object| selector.matches(|key| object["metadata"]["labels"][key].as_str()))
    };
    selector.is_empty() || request.object.iter().chain(&request.old_object).any(selects)
}

pub struct Scope {
    rules: Vec<ResourceRule>,
    namespaces: Selector,
    objects: Selector,
}

impl Scope {
    pub fn new(rules: Vec<ResourceRule>, namespaces: Selector, objects: Selector) -> Result<Self, String> {
        if rules.is_empty() {
            let example = r#"{"rules": [{"apiGroups": [""], "resources": ["pods"], "operations": ["CREATE"]}]}"#;
            return Err(format!(
                "the policy has no rules: name them in the config, as {example}"
            ));
        }
        rules.iter().try_for_each(ResourceRule::check)?;
        namespaces
            .check()
            .and(objects.check())
            .map_err(|error| error.to_string())?;
        Ok(Scope {
            rules,
            namespaces,
            objects,
        })
    }

    pub fn rules(&self, mutates: bool) -> Vec<Rule> {
        let convert = |rule: &ResourceRule| Rule {
            operations: rule.operations(),
            resources: rule.qualified_resources(),
            mutates,
        };
        self.rules.iter().map(convert).collect()
    }

    /// Checks the selectors. The server has checked the rules.
    pub fn contains(&self, request: &Request) -> bool {
        let label = |key: &str| Some(request.namespace_labels.iter().find(|label| label.0 == key)?.1.as_str());
        let is_in_namespaces = if request.resource == "namespaces" {
            selects_new_or_old(&self.namespaces, request)
        } else {
            request.namespace.is_empty() || self.namespaces.matches(label)
        };
        is_in_namespaces && selects_new_or_old(&self.objects, request)
    }
}
