//! Roles, ClusterRoles and their bindings. The server's authorization applies them.
use crate::{
    Causes, Document, Strategy,
    names::{bad_name, bad_path_name},
    strategy::{Defaults, text},
};
use sampan_api::{
    is_name,
    rbac::GROUP,
    views::{ClusterRole, PolicyRule, Role, RoleBinding, Subject},
};
use sampan_printers::columns::{AGE, CREATED_AT, NAME, standard, wide};
use serde_json::{Map, Value};

pub(crate) const ROLE: Strategy = Strategy {
    kinds: &["Role", "ClusterRole"],
    validate: validate_role,
    columns: &[NAME, CREATED_AT],
    ..Strategy::DEFAULT
};

pub(crate) const ROLE_BINDING: Strategy = Strategy {
    kinds: &["RoleBinding", "ClusterRoleBinding"],
    validate: validate_binding,
    defaults: &[("Subject", subject_group)],
    check_immutable,
    columns: &[
        NAME,
        standard("ROLE", |o, _| {
            let role = RoleBinding::new(o).role_ref();
            format!("{}/{}", role.kind(), role.name())
        }),
        AGE,
        wide("USERS", |o, _| subjects(o, "User")),
        wide("GROUPS", |o, _| subjects(o, "Group")),
        wide("SERVICEACCOUNTS", |o, _| subjects(o, "ServiceAccount")),
    ],
    ..Strategy::DEFAULT
};

/// Checks a Role, or a ClusterRole.
fn validate_role(role: &Document, causes: &mut Causes) {
    let namespaced = role.kind == "Role";
    for (number, rule) in role.get(Role::RULES).iter().enumerate() {
        validate_rule(number, rule, namespaced, causes);
    }

    let aggregation = role.get(ClusterRole::AGGREGATION_RULE);
    if namespaced || !aggregation.is_set() {
        return;
    }

    let field = "aggregationRule.clusterRoleSelectors";
    let selectors = aggregation.cluster_role_selectors();
    if selectors.is_empty() {
        causes.add(field, "required: at least one selector");
    }
    for (number, selector) in selectors.iter().enumerate() {
        causes.selector(format_args!("{field}[{number}]"), selector.json());
    }
}

fn validate_rule(number: usize, rule: PolicyRule<'_>, namespaced: bool, causes: &mut Causes) {
    let mut wrong = |field: &str, message: &str| causes.add(format!("rules[{number}].{field}"), message);
    if rule.verbs().is_empty() {
        wrong("verbs", "required: at least one verb");
    }

    if rule.non_resource_urls().is_empty() {
        if rule.api_groups().is_empty() {
            wrong("apiGroups", "required: at least one API group; \"\" is the core group");
        }
        if rule.resources().is_empty() {
            wrong("resources", "required: at least one resource");
        }
    } else if namespaced {
        wrong(
            "nonResourceURLs",
            "namespaced rules cannot apply to non-resource URLs: use a ClusterRole",
        );
    } else if !(rule.api_groups().is_empty() && rule.resources().is_empty() && rule.resource_names().is_empty()) {
        wrong(
            "nonResourceURLs",
            "rules cannot apply to both regular resources and non-resource URLs: split the rule",
        );
    }
}

/// Checks a RoleBinding, or a ClusterRoleBinding.
fn validate_binding(binding: &Document, causes: &mut Causes) {
    let namespaced = binding.kind == "RoleBinding";
    let role = binding.get(RoleBinding::ROLE_REF);
    let kinds: &[&str] = if namespaced {
        &["Role", "ClusterRole"]
    } else {
        &["ClusterRole"]
    };
    kind_and_group("roleRef", role.json(), kinds, GROUP, causes);
    if let Some(message) = bad_path_name(role.name()) {
        causes.add("roleRef.name", message);
    }

    for (number, subject) in binding.get(RoleBinding::SUBJECTS).iter().enumerate() {
        let at = format!("subjects[{number}]");
        let is_account = subject.kind() == "ServiceAccount";
        let group = if is_account { "" } else { GROUP };
        kind_and_group(&at, subject.json(), &["ServiceAccount", "User", "Group"], group, causes);

        if subject.name().is_empty() {
            causes.add(format!("{at}.name"), "required");
        } else if is_account && !is_name(subject.name()) {
            causes.add(format!("{at}.name"), bad_name(subject.name()));
        }
        if is_account && !namespaced && subject.namespace().is_empty() {
            causes.add(format!("{at}.namespace"), "required for a ServiceAccount");
        }
    }
}

/// Checks the kind of a reference, and its API group, which may be left to the default.
fn kind_and_group(at: &str, reference: &Value, kinds: &[&str], group: &str, causes: &mut Causes) {
    causes.required_one_of(format_args!("{at}.kind"), &reference[Subject::KIND], kinds);
    if reference[Subject::API_GROUP] != "" {
        causes.one_of(format_args!("{at}.apiGroup"), &reference[Subject::API_GROUP], &[group]);
    }
}

fn subject_group(subject: &mut Map<String, Value>) -> Defaults {
    match text(subject, Subject::KIND.name) {
        "User" | "Group" => vec![(Subject::API_GROUP.name, GROUP.into())],
        _ => Vec::new(),
    }
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    if stored.get(RoleBinding::ROLE_REF) != next.get(RoleBinding::ROLE_REF) {
        causes.immutable(
            "roleRef",
            ": cannot change roleRef; delete the binding and create it again",
        );
    }
}

fn subjects(binding: &Value, kind: &str) -> String {
    let subjects = RoleBinding::new(binding).subjects().iter();
    let names = subjects
        .filter(|subject| subject.kind() == kind)
        .map(|subject| match kind {
            "ServiceAccount" => format!("{}/{}", subject.namespace(), subject.name()),
            _ => subject.name().to_owned(),
        });
    Vec::from_iter(names).join(", ")
}
