//! Lets a caller act as another user, by Kubernetes' headers `Impersonate-*` and under the verb `impersonate`.
use super::account_tokens;
use crate::{
    authorization::{self, request_info::decoded},
    pki::{AUTHENTICATED, Identity},
};
use http::HeaderMap;
use sampan_api::{
    ApiError,
    rbac::{Action, ResourceAction},
    service_account,
};
use sampan_state::Snapshot;

const PREFIX: &str = "impersonate-";
const UNAUTHENTICATED: &str = "system:unauthenticated";

/// Limit of the headers of one request.
const MAX_HEADERS: usize = 256;

/// Returns the user that a request's headers name, if they name one.
///
/// # Errors
/// `Forbidden` if the caller may not impersonate a part of it; `BadRequest` for headers without a user.
pub fn requested(
    caller: &Identity,
    headers: &HeaderMap,
    state: impl FnOnce() -> Snapshot,
) -> Result<Option<Identity>, ApiError> {
    let Some(mut other) = read(headers)? else {
        return Ok(None);
    };
    let state = state();
    let check = |group, resource, subresource, (namespace, name)| {
        let action = ResourceAction {
            verb: "impersonate",
            group,
            resource,
            subresource,
            namespace,
            name,
        };
        authorization::check_action(caller, &Action::Resource(action), &state)
    };
    let account = service_account::of_user(&other.user);
    match account {
        Some(account) => check("", service_account::RESOURCE, "", account)?,
        None => check("", "users", "", ("", other.user.as_str()))?,
    }
    for group in &other.groups {
        check("", "groups", "", ("", group.as_str()))?;
    }
    if !other.uid.is_empty() {
        check("authentication.k8s.io", "uids", "", ("", other.uid.as_str()))?;
    }
    for (key, values) in &other.extra {
        for value in values {
            check(
                "authentication.k8s.io",
                "userextras",
                key.as_str(),
                ("", value.as_str()),
            )?;
        }
    }
    if let Some((namespace, _)) = account.filter(|_| other.groups.is_empty()) {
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
    other.token.clone_from(&caller.token);
    Ok(Some(other))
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
