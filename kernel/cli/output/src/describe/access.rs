//! Descriptions of roles, bindings and ServiceAccounts.
use super::{Related, configuration::heading, page::Page};
use sampan_api::{
    rbac::{Action, Rule},
    service_account::{NAME_ANNOTATION, SECRET_TYPE},
    views::{Role, RoleBinding, Secret, ServiceAccount},
};
use sampan_manifests::doc::Doc;
use serde_json::Value;
use std::collections::BTreeMap;

/// The headers of [`rule_rows`].
pub const RULE_HEADERS: [&str; 4] = ["Resources", "Non-Resource URLs", "Resource Names", "Verbs"];

pub fn role(doc: &Doc, page: &mut Page) {
    heading(doc, page);
    page.head(0, "PolicyRule");
    page.table(
        1,
        &RULE_HEADERS,
        rule_rows(Role::new(&doc.value).rules().as_slice().iter()),
    );
}

pub fn account(doc: &Doc, related: &Related, page: &mut Page) {
    let account = ServiceAccount::new(&doc.value);
    heading(doc, page);

    let are_known = !related.forbidden.contains(&"secrets");
    let show = |name: &str| {
        let is_missing = are_known && related.secrets.iter().all(|secret| secret.name() != name);
        if is_missing {
            format!("{name} (not found)")
        } else {
            name.to_owned()
        }
    };
    let pull_secrets = account.image_pull_secrets().iter().map(|secret| show(secret.name()));
    let secrets = account.secrets().iter().map(|secret| show(secret.name()));
    page.list(0, "Image pull secrets", pull_secrets);
    page.list(0, "Mountable secrets", secrets);

    if are_known {
        let tokens = related.secrets.iter().filter(|secret| {
            let owner = secret.metadata().annotations().get(NAME_ANNOTATION);
            Secret::new(&secret.value).type_() == SECRET_TYPE && owner == Some(doc.name())
        });
        page.list(0, "Tokens", tokens.map(|secret| secret.name().to_owned()));
    }
}

pub fn binding(doc: &Doc, page: &mut Page) {
    let binding = RoleBinding::new(&doc.value);
    heading(doc, page);

    page.head(0, "Role");
    page.field(1, "Kind", binding.role_ref().kind());
    page.field(1, "Name", binding.role_ref().name());

    let subjects = binding.subjects().iter();
    let rows = subjects.map(|one| Vec::from([one.kind(), one.name(), one.namespace()].map(str::to_owned)));
    page.head(0, "Subjects");
    page.table(1, &["Kind", "Name", "Namespace"], rows);
}

/// Returns a row for each resource, named object and path in some rules, with all its verbs.
pub fn rule_rows<'a>(rules: impl Iterator<Item = &'a Value>) -> Vec<Vec<String>> {
    let rules: Vec<Rule> = rules
        .filter_map(|rule| serde_json::from_value(rule.clone()).ok())
        .collect();

    let mut verbs: BTreeMap<(&str, String, &str), Vec<&str>> = BTreeMap::new();
    for action in rules.iter().flat_map(Rule::actions) {
        let (target, verb) = match action {
            Action::Path { verb, path } => ((path, String::new(), ""), verb),
            Action::Resource(on) if on.subresource.is_empty() => (("", on.full_resource(), on.name), on.verb),
            Action::Resource(on) => (
                ("", format!("{}/{}", on.full_resource(), on.subresource), on.name),
                on.verb,
            ),
        };
        let known = verbs.entry(target).or_default();
        if !known.contains(&verb) {
            known.push(verb);
        }
    }

    let rows = verbs.into_iter();
    rows.map(|((path, resource, name), verbs)| {
        vec![resource, format!("[{path}]"), format!("[{name}]"), bracketed(verbs)]
    })
    .collect()
}

/// Formats words as `[get list]`.
pub fn bracketed(words: impl IntoIterator<Item = impl Into<String>>) -> String {
    format!(
        "[{}]",
        Vec::<String>::from_iter(words.into_iter().map(Into::into)).join(" ")
    )
}
