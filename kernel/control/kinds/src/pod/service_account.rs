//! Admission of new pods by their ServiceAccount: its `imagePullSecrets`, and the volume with its token.
//!
//! Only a pod that names an account, or asks for the token, gets the volume in its spec. Nodes give the same volume to the
//! other pods, whose specs thus stay small.
use super::forbidden;
use crate::{Document, FieldValue};
use sampan_api::{
    ApiError, Key, Object,
    pod_model::references,
    service_account::{self, DEFAULT_ACCOUNT, MOUNT_PATH, VOLUME_PREFIX},
};
use sampan_state::Snapshot;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::{cell::RefCell, sync::Arc};

const PULL_SECRETS: &str = "imagePullSecrets";
const MOUNTABLE_SECRETS: &str = "kubernetes.io/enforce-mountable-secrets";
const AUTOMOUNT: &str = "automountServiceAccountToken";

thread_local! {
    /// The last spec that got the volume, before and after. The pods of a template come in thousands.
    static LAST: RefCell<Option<(Box<RawValue>, Box<RawValue>)>> = const { RefCell::new(None) };
}

/// The fields of a pod's spec that are about its account.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccountFields {
    service_account_name: Option<String>,
    automount_service_account_token: Option<bool>,
}

/// Completes a new pod. Its node may then read the Secrets for pulling images, and request its token.
pub fn admit(key: &Key, pod: &mut Document, state: &Snapshot) -> Result<(), ApiError> {
    // The spec of most pods is not parsed.
    let given: AccountFields = if pod.may_mention("spec", "serviceAccountName") || pod.may_mention("spec", AUTOMOUNT) {
        pod.parts("spec")
    } else {
        AccountFields::default()
    };
    let name = given.service_account_name.as_deref().filter(|name| !name.is_empty());
    let account = account_of(key, name.unwrap_or_default(), state);
    if let Some(account) = account.as_ref().filter(|account| restricts_secrets(account)) {
        check_secrets(&pod["spec"], account).map_err(|why| forbidden(key, pod, &why))?;
    }
    let of_account = |field: &str| {
        account
            .as_ref()
            .map_or(Value::Null, |account| account.field_value(field))
    };
    let has_items = |list: &Value| !list.items().is_empty();
    if let Some(secrets) = Some(of_account(PULL_SECRETS)).filter(has_items) {
        change_spec(pod, |spec| {
            if !has_items(&spec[PULL_SECRETS]) {
                spec[PULL_SECRETS] = secrets;
            }
        });
    }
    match (given.automount_service_account_token, of_account(AUTOMOUNT).as_bool()) {
        (Some(false), _) => {}
        // Nodes do not read accounts.
        (None, Some(false)) => change_spec(pod, |spec| spec[AUTOMOUNT] = false.into()),
        (None, _) if name.is_none() => {}
        _ => add_volume(pod, name.unwrap_or(DEFAULT_ACCOUNT)),
    }
    Ok(())
}

/// Checks the Secrets of the ephemeral containers that an update adds.
pub fn admit_update(key: &Key, stored: &Document, pod: &Document, state: &Snapshot) -> Result<(), ApiError> {
    const LIST: &str = "ephemeralContainers";
    if !pod.may_mention("spec", LIST) || pod["spec"][LIST] == stored["spec"][LIST] {
        return Ok(());
    }
    let account = account_of(key, pod["spec"]["serviceAccountName"].text(), state);
    let Some(account) = account.filter(|account| restricts_secrets(account)) else {
        return Ok(());
    };
    check_secrets(&json!({LIST: pod["spec"][LIST]}), &account).map_err(|why| forbidden(key, pod, &why))
}

/// Returns the account that a pod names, or else the default one.
fn account_of(pod: &Key, name: &str, state: &Snapshot) -> Option<Arc<Object>> {
    let name = if name.is_empty() { DEFAULT_ACCOUNT } else { name };
    state.get(&Key::new(service_account::RESOURCE, &pod.namespace, name))
}

fn restricts_secrets(account: &Object) -> bool {
    let value = account.metadata.annotations.get(MOUNTABLE_SECRETS);
    value.is_some_and(|value| ["true", "t", "1"].contains(&&*value.to_ascii_lowercase()))
}

/// Returns a message if a spec uses a Secret that an account does not list.
fn check_secrets(spec: &Value, account: &Object) -> Result<(), String> {
    let pulls = spec[PULL_SECRETS].items().iter().map(|secret| secret["name"].text());
    for (field, used) in [
        ("secrets", Vec::from_iter(references::secrets(spec))),
        (PULL_SECRETS, pulls.collect()),
    ] {
        let listed = account.field_value(field);
        if let Some(name) = used
            .iter()
            .find(|name| !listed.items().iter().any(|one| one["name"] == **name))
        {
            let account = &account.metadata.name;
            return Err(format!(
                "the Secret \"{name}\" is not allowed, because the service account {account} has the annotation \
                 {MOUNTABLE_SECRETS}: add it to the account's {field}"
            ));
        }
    }
    Ok(())
}

/// Checks that the account of a new pod exists, in the state or by `is_planned`. Other objects pass. The account `default` need
/// not exist, since the servers create it a moment after its namespace.
///
/// # Errors
/// `Forbidden`, in Kubernetes' words.
pub fn require_account(
    key: &Key,
    pod: &Document,
    state: &Snapshot,
    is_planned: impl Fn(&Key) -> bool,
) -> Result<(), ApiError> {
    if &*key.resource != "pods" || !pod.may_mention("spec", "serviceAccountName") {
        return Ok(());
    }
    let given: AccountFields = pod.parts("spec");
    let name = given.service_account_name.unwrap_or_default();
    if name.is_empty() || name == DEFAULT_ACCOUNT {
        return Ok(());
    }
    let namespace = &*key.namespace;
    let exists = |key: Key| state.get(&key).is_some() || is_planned(&key);
    // A missing namespace is reported when the write is applied.
    if exists(Key::new(service_account::RESOURCE, namespace, &name)) || !exists(Key::new("namespaces", "", namespace)) {
        return Ok(());
    }
    let why = format!("error looking up service account {namespace}/{name}: serviceaccount \"{name}\" not found");
    Err(forbidden(key, pod, &why))
}

/// Returns whether a pod's spec, or else its account, asks for the automatic volume or declines it.
pub fn automounts(spec: &Value, account: Option<&Object>) -> Option<bool> {
    spec[AUTOMOUNT]
        .as_bool()
        .or_else(|| account?.field_value(AUTOMOUNT).as_bool())
}

fn change_spec(pod: &mut Document, change: impl FnOnce(&mut Value)) {
    pod.update("spec", |spec| spec.is_object().then(|| change(spec)).is_some());
}

fn add_volume(pod: &mut Document, account: &str) {
    let Some(given) = pod.unparsed("spec").map(ToOwned::to_owned) else {
        return change_spec(pod, |spec| mount_everywhere(spec, account));
    };
    let known = LAST.with_borrow(|last| {
        let last = last.as_ref().filter(|(before, _)| before.get() == given.get());
        last.map(|(_, after)| after.clone())
    });
    if let Some(spec) = known {
        return pod.set_raw("spec", spec);
    }
    change_spec(pod, |spec| mount_everywhere(spec, account));
    LAST.set(pod.raw("spec").map(|after| (given, after.to_owned())));
}

/// Mounts the volume in each container that has nothing at its path. A copy of another pod has the volume already.
fn mount_everywhere(spec: &mut Value, account: &str) {
    let mut names = spec["volumes"].items().iter().map(|volume| volume["name"].text());
    let present = names.find(|name| name.starts_with(VOLUME_PREFIX)).map(str::to_owned);
    let name = present.clone().unwrap_or_else(|| {
        let suffix = crc32fast::hash(account.as_bytes()) & 0xf_ffff;
        format!("{VOLUME_PREFIX}{suffix:05x}")
    });
    let mut is_needed = false;
    for list in ["initContainers", "containers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let mut mounts = container["volumeMounts"].items().iter();
            if !mounts.any(|mount| mount["mountPath"].text().trim_end_matches('/') == MOUNT_PATH) {
                push(
                    container,
                    "volumeMounts",
                    json!({"name": name, "mountPath": MOUNT_PATH, "readOnly": true}),
                );
                is_needed = true;
            }
        }
    }
    if is_needed && present.is_none() {
        push(spec, "volumes", service_account::volume(&name));
    }
}

pub(super) fn push(object: &mut Value, field: &str, item: Value) {
    let Value::Object(fields) = object else { return };
    match fields.entry(field).or_insert(Value::Null) {
        Value::Array(items) => items.push(item),
        other => *other = Value::Array(vec![item]),
    }
}
