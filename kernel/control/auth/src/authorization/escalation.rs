//! Keeps users from granting rights that they do not have, by a role or by a binding.
use super::{decide, forbidden, grants};
use crate::pki::{Identity, MASTERS};
use sampan_api::{
    ApiError, Key, Object, Reason,
    rbac::{self, ALL, Action, ResourceAction, Rule},
    views::ClusterRole,
};
use sampan_state::Snapshot;
use std::collections::{BTreeMap, BTreeSet};

/// Limit of the combinations of verbs, groups, resources and names in a role that is compared with a user's rights.
const MAX_ACTIONS: usize = 50_000;

/// Missing rights that an error lists.
const MAX_LISTED: usize = 50;

/// Checks that the user has all rights that a role or a binding grants, or the verb `escalate` or `bind` on the role.
///
/// # Errors
/// `Forbidden`, with the missing rights; `NotFound` for a binding of a role that does not exist.
pub fn check(
    who: &Identity,
    key: &Key,
    stored: Option<&Object>,
    next: &Object,
    state: &Snapshot,
) -> Result<(), ApiError> {
    if !applies(who, key) || stored.is_some_and(|stored| grants_the_same(stored, next)) {
        return Ok(());
    }

    let may = |verb: &str, role: &Key| {
        let action = ResourceAction {
            namespace: &key.namespace,
            ..ResourceAction::on(verb, role)
        };
        decide(who, &Action::Resource(action), state).is_allowed()
    };

    if matches!(&*key.resource, rbac::ROLE_BINDINGS | rbac::CLUSTER_ROLE_BINDINGS) {
        let role = rbac::role_of(key, next)?;
        if may("bind", &role) {
            return Ok(());
        }
        let rules = state.rules_of(&role).ok_or_else(|| ApiError::not_found(&role))?;
        return check_held(who, key, rules, state);
    }

    if may("escalate", key) {
        return Ok(());
    }
    let mut rules = rbac::rules_of(next)?;
    // The selector of an aggregated role can pull in any rule, so the user needs all rights.
    let aggregates = |role: &Object| !role.field_value(ClusterRole::AGGREGATION_RULE.name).is_null();
    if key.resource == rbac::CLUSTER_ROLES && (aggregates(next) || stored.is_some_and(aggregates)) {
        let all = || vec![ALL.to_owned()];
        rules.push(Rule {
            verbs: all(),
            api_groups: all(),
            resources: all(),
            paths: all(),
            resource_names: Vec::new(),
        });
    }
    check_held(who, key, &rules, state)
}

pub fn applies(who: &Identity, key: &Key) -> bool {
    rbac::is_resource(&key.resource) && !who.is_in(MASTERS)
}

/// Returns whether an update keeps everything that determines rights. That includes the labels, by which aggregated roles
/// select a role.
fn grants_the_same(stored: &Object, next: &Object) -> bool {
    stored.metadata.labels == next.metadata.labels && stored.fields.same(&next.fields, |_| true)
}

fn check_held(who: &Identity, key: &Key, rules: &[Rule], state: &Snapshot) -> Result<(), ApiError> {
    let subject = forbidden(&ResourceAction::on("", key));
    let actions = || rules.iter().flat_map(Rule::actions);
    if actions().nth(MAX_ACTIONS).is_some() {
        let message = format!(
            "{subject}: the role has more than {MAX_ACTIONS} combinations of verbs, API groups, resources and names: split it"
        );
        return Err(ApiError::new(Reason::Forbidden, message));
    }

    let held: BTreeMap<_, _> = grants(who, &key.namespace, state)
        .map(|grant| (grant.role, grant.rules))
        .collect();
    let is_held = |action: &Action<'_>| held.values().copied().flatten().any(|rule| rule.allows(action));

    let mut missing: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for action in actions().filter(|action| !is_held(action)) {
        let (target, verb) = described(&action);
        if missing.len() == MAX_LISTED && !missing.contains_key(&target) {
            break;
        }
        missing.entry(target).or_default().insert(format!("{verb:?}"));
    }
    if missing.is_empty() {
        return Ok(());
    }

    let groups = Vec::from_iter(who.groups.iter().map(|group| format!("{group:?}"))).join(" ");
    let mut message = format!(
        "{subject}: user {:?} (groups=[{groups}]) is attempting to grant RBAC permissions not currently held:",
        who.user
    );
    for (target, verbs) in missing {
        message.push_str(&format!("\n{{{target}, Verbs:[{}]}}", Vec::from_iter(verbs).join(" ")));
    }
    Err(ApiError::new(Reason::Forbidden, message))
}

/// Returns the target of an action as Kubernetes prints rules, and its verb.
fn described<'a>(action: &Action<'a>) -> (String, &'a str) {
    match action {
        Action::Path { verb, path } => (format!("NonResourceURLs:[{path:?}]"), verb),
        Action::Resource(on) => {
            let mut target = format!("APIGroups:[{:?}], Resources:[{:?}]", on.group, on.with_subresource());
            if !on.name.is_empty() {
                target.push_str(&format!(", ResourceNames:[{:?}]", on.name));
            }
            (target, on.verb)
        }
    }
}
