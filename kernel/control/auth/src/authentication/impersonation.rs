//! Lets a caller act as another user, by Kubernetes' headers `Impersonate-*`.
//!
//! The verb `impersonate` allows that for all requests. Constrained impersonation needs `impersonate:MODE` on the user, and
//! `impersonate-on:MODE:VERB` on the target of the request.
use super::account_tokens;
use crate::{
    authorization::{
        self,
        request_info::{RequestInfo, decoded},
    },
    pki::{AUTHENTICATED, Identity, MASTERS, NODE_PREFIX, NODES},
};
use http::HeaderMap;
use sampan_api::{
    ApiError,
    rbac::{Action, ResourceAction},
    rest::RestRequest,
    service_account,
};
use sampan_state::Snapshot;

const PREFIX: &str = "impersonate-";
const GROUP: &str = "authentication.k8s.io";
const NODE_OF_TOKEN: &str = "authentication.kubernetes.io/node-name";
const UNAUTHENTICATED: &str = "system:unauthenticated";

/// Limit of the headers of one request.
const MAX_HEADERS: usize = 256;

/// Returns the user that a request's headers name, if they name one. Only a `request` to the Kubernetes API has one verb and one
/// target, so only that can be constrained.
///
/// # Errors
/// `Forbidden` if the caller may not impersonate a part of it; `BadRequest` for headers without a user.
pub fn requested(
    caller: &Identity,
    headers: &HeaderMap,
    request: Option<&RestRequest>,
    state: impl FnOnce() -> Snapshot,
) -> Result<Option<Identity>, ApiError> {
    let Some(mut other) = read(headers)? else {
        return Ok(None);
    };

    let state = state();
    let allows = |action: &Action<'_>| authorization::decide(caller, action, &state).is_allowed();
    // Unlike a decision, a check is audited, and ends a watch when the right is lost.
    let check = |action: &Action<'_>| authorization::check_action(caller, action, &state);

    let plain = parts(&other, "impersonate", None);
    let mut is_constrained = false;
    if let Some(request) = request.filter(|_| !plain.iter().all(allows)) {
        let info = RequestInfo::new(&request.method, &request.target);
        for mode in modes(caller, &other) {
            let mut action = info.action();
            let (Action::Resource(ResourceAction { verb, .. }) | Action::Path { verb, .. }) = &mut action;
            let on_user = format!("impersonate:{mode}");
            let on_target = format!("impersonate-on:{mode}:{verb}");
            *verb = &on_target;
            let needed = [parts(&other, &on_user, Some(mode)), vec![action]].concat();
            if needed.iter().all(allows) {
                needed.iter().try_for_each(check)?;
                is_constrained = true;
                break;
            }
        }
    }

    if !is_constrained {
        plain.iter().try_for_each(check)?;
    } else if other.user.starts_with(NODE_PREFIX) {
        other.groups.push(NODES.to_owned());
    }

    add_implied_groups(&mut other);
    other.token.clone_from(&caller.token);
    Ok(Some(other))
}

/// Adds the groups that the user would have with credentials of its own.
fn add_implied_groups(other: &mut Identity) {
    if let Some((namespace, _)) = service_account::of_user(&other.user).filter(|_| other.groups.is_empty()) {
        other.groups = account_tokens::groups_in(namespace);
    }

    let implied = if other.user == "system:anonymous" {
        UNAUTHENTICATED
    } else {
        AUTHENTICATED
    };
    if !other.is_in(implied) && !other.is_in(UNAUTHENTICATED) {
        other.groups.push(implied.to_owned());
    }
}

/// Returns the modes of constrained impersonation in which a caller could be another user.
fn modes(caller: &Identity, other: &Identity) -> &'static [&'static str] {
    let is_account = |who: &Identity| service_account::of_user(&who.user).is_some();
    let is_on = |node: &str| caller.extra.get(NODE_OF_TOKEN).is_some_and(|own| *own == [node]);
    match other.user.strip_prefix(NODE_PREFIX) {
        _ if other.is_in(MASTERS) => &[],
        None if !is_account(other) => &["user-info"],
        _ if !other.groups.is_empty() || !other.uid.is_empty() || !other.extra.is_empty() => &[],
        None => &["serviceaccount"],
        Some(node) if is_account(caller) && is_on(node) => &["associated-node", "arbitrary-node"],
        Some(_) => &["arbitrary-node"],
    }
}

/// Returns an action for each part of a user.
fn parts<'a>(other: &'a Identity, verb: &'a str, mode: Option<&str>) -> Vec<Action<'a>> {
    let on = |group: &'a str, resource: &'a str, name: &'a str| ResourceAction {
        verb,
        group,
        resource,
        name,
        ..ResourceAction::default()
    };
    let group = mode.map_or("", |_| GROUP);
    let node = mode.and(other.user.strip_prefix(NODE_PREFIX));
    let mut all = vec![match (service_account::of_user(&other.user), node) {
        (Some((namespace, name)), _) => ResourceAction {
            namespace,
            ..on(group, service_account::RESOURCE, name)
        },
        (None, Some(_)) if mode == Some("associated-node") => on(group, "nodes", "*"),
        (None, Some(node)) => on(group, "nodes", node),
        (None, None) => on(group, "users", &other.user),
    }];
    all.extend(other.groups.iter().map(|name| on(group, "groups", name)));
    all.extend((!other.uid.is_empty()).then(|| on(GROUP, "uids", &other.uid)));
    for (subresource, values) in &other.extra {
        all.extend(values.iter().map(|value| ResourceAction {
            subresource,
            ..on(GROUP, "userextras", value)
        }));
    }
    all.into_iter().map(Action::Resource).collect()
}

fn read(headers: &HeaderMap) -> Result<Option<Identity>, ApiError> {
    let mut other: Option<Identity> = None;
    let parts = headers
        .iter()
        .filter_map(|(name, value)| Some((name.as_str().strip_prefix(PREFIX)?, value)));
    for (number, (part, value)) in parts.enumerate() {
        let wrong = |why: &str| ApiError::bad_request(format!("the header {PREFIX}{part} {why}"));
        if number == MAX_HEADERS {
            return Err(wrong(&format!("is beyond the limit of {MAX_HEADERS} such headers")));
        }
        let value = str::from_utf8(value.as_bytes())
            .map_err(|_| wrong("is not UTF-8"))?
            .to_owned();
        let other = other.get_or_insert_default();
        match (part, part.strip_prefix("extra-").filter(|key| !key.is_empty())) {
            ("user", _) if other.user.is_empty() => other.user = value,
            ("uid", _) if other.uid.is_empty() => other.uid = value,
            ("group", _) => other.groups.push(value),
            (_, Some(key)) => other.extra.entry(decoded(key).into_owned()).or_default().push(value),
            _ => return Err(wrong("is unknown or repeated")),
        }
    }
    if other.as_ref().is_some_and(|other| other.user.is_empty()) {
        return Err(ApiError::bad_request(
            "impersonating a group, a uid or extra fields needs a user, too: add --as",
        ));
    }
    Ok(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_associated_only_with_the_node_of_its_token() {
        let is_associated = |caller: &str, node: &str| {
            let mut caller = Identity::new(caller.to_owned(), Vec::new());
            caller.extra.insert(NODE_OF_TOKEN.to_owned(), vec!["n1".to_owned()]);
            modes(&caller, &Identity::new(format!("{NODE_PREFIX}{node}"), Vec::new())).contains(&"associated-node")
        };
        assert!(is_associated("system:serviceaccount:a:b", "n1"));
        assert!(!is_associated("system:serviceaccount:a:b", "n2"));
        assert!(!is_associated("anna", "n1"));
    }
}
