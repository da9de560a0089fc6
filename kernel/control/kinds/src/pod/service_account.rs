//! Admission of new pods by their ServiceAccount: its `imagePullSecrets`, and the volume with its token.
//!
//! Only a pod that names an account, or asks for the token, gets the volume in its spec. Nodes give the same volume to the
//! other pods, whose specs thus stay small.
use super::{
    forbidden,
    lists::{is_named, items_mut, push},
};
use crate::{Document, FieldValue};
use sampan_api::{
    ApiError, Key, Object,
    pod_model::references,
    service_account::{self, DEFAULT_ACCOUNT, MOUNT_PATH, VOLUME_PREFIX},
    views::{Container, Pod, PodSpec, ServiceAccount},
};
use sampan_state::Snapshot;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::{cell::RefCell, sync::Arc};

const SPEC: &str = Pod::SPEC.name;
const MOUNTABLE_SECRETS: &str = "kubernetes.io/enforce-mountable-secrets";
const AUTOMOUNT: &str = PodSpec::AUTOMOUNT_SERVICE_ACCOUNT_TOKEN.name;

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
    let given = account_fields(pod);
    let name = given.service_account_name.as_deref().filter(|name| !name.is_empty());
    let account = account_of(key, name.unwrap_or_default(), state);

    if let Some(account) = &account {
        if restricts_secrets(account) {
            check_secrets(pod.get(Pod::SPEC), account).map_err(|why| forbidden(key, pod, &why))?;
        }
        add_pull_secrets(pod, account);
    }

    let of_account = account.as_deref().and_then(account_automounts);
    match (given.automount_service_account_token, of_account) {
        (Some(false), _) => {}
        // Nodes do not read accounts.
        (None, Some(false)) => change_spec(pod, |spec| spec[AUTOMOUNT] = false.into()),
        (None, _) if name.is_none() => {}
        _ => add_volume(pod, name.unwrap_or(DEFAULT_ACCOUNT)),
    }
    Ok(())
}

/// The spec of most pods is not parsed.
fn account_fields(pod: &Document) -> AccountFields {
    if pod.may_mention(SPEC, PodSpec::SERVICE_ACCOUNT_NAME.name) || pod.may_mention(SPEC, AUTOMOUNT) {
        pod.parts(SPEC)
    } else {
        AccountFields::default()
    }
}

/// Gives a pod without Secrets for pulling images those of its account.
fn add_pull_secrets(pod: &mut Document, account: &Object) {
    let secrets = account.field_value(ServiceAccount::IMAGE_PULL_SECRETS.name);
    if secrets.items().is_empty() {
        return;
    }

    change_spec(pod, |spec| {
        if PodSpec::new(spec).image_pull_secrets().is_empty() {
            spec[PodSpec::IMAGE_PULL_SECRETS] = secrets;
        }
    });
}

/// Checks the Secrets of the ephemeral containers that an update adds.
pub fn admit_update(key: &Key, stored: &Document, pod: &Document, state: &Snapshot) -> Result<(), ApiError> {
    if !pod.may_mention(SPEC, PodSpec::EPHEMERAL_CONTAINERS.name) {
        return Ok(());
    }
    let spec = pod.get(Pod::SPEC);
    if spec.ephemeral_containers() == stored.get(Pod::SPEC).ephemeral_containers() {
        return Ok(());
    }

    let account = account_of(key, spec.service_account_name(), state);
    let Some(account) = account.filter(|account| restricts_secrets(account)) else {
        return Ok(());
    };

    let only_ephemeral = json!({PodSpec::EPHEMERAL_CONTAINERS: spec.ephemeral_containers().json()});
    check_secrets(PodSpec::new(&only_ephemeral), &account).map_err(|why| forbidden(key, pod, &why))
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
fn check_secrets(spec: PodSpec<'_>, account: &Object) -> Result<(), String> {
    let mounted = Vec::from_iter(references::secrets(spec.json()));
    let pulled = Vec::from_iter(spec.image_pull_secrets().iter().map(|secret| secret.name()));

    for (field, used) in [
        (ServiceAccount::SECRETS.name, mounted),
        (ServiceAccount::IMAGE_PULL_SECRETS.name, pulled),
    ] {
        let listed = account.field_value(field);
        let is_listed = |name: &str| listed.items().iter().any(|secret| is_named(secret, name));
        if let Some(name) = used.iter().find(|name| !is_listed(name)) {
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
    if &*key.resource != "pods" || !pod.may_mention(SPEC, PodSpec::SERVICE_ACCOUNT_NAME.name) {
        return Ok(());
    }

    let given: AccountFields = pod.parts(SPEC);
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
    let of_pod = PodSpec::new(spec).automount_service_account_token();
    of_pod.or_else(|| account_automounts(account?))
}

fn account_automounts(account: &Object) -> Option<bool> {
    let field = ServiceAccount::AUTOMOUNT_SERVICE_ACCOUNT_TOKEN;
    account.field_value(field.name).as_bool()
}

fn change_spec(pod: &mut Document, change: impl FnOnce(&mut Value)) {
    pod.update(SPEC, |spec| spec.is_object().then(|| change(spec)).is_some());
}

fn add_volume(pod: &mut Document, account: &str) {
    let Some(given) = pod.unparsed(SPEC).map(ToOwned::to_owned) else {
        return change_spec(pod, |spec| mount_everywhere(spec, account));
    };

    let known = LAST.with_borrow(|last| {
        let last = last.as_ref().filter(|(before, _)| before.get() == given.get());
        last.map(|(_, after)| after.clone())
    });
    if let Some(spec) = known {
        return pod.set_raw(SPEC, spec);
    }

    change_spec(pod, |spec| mount_everywhere(spec, account));
    LAST.set(pod.raw(SPEC).map(|after| (given, after.to_owned())));
}

/// Mounts the volume in each container that has nothing at its path. A copy of another pod has the volume already.
fn mount_everywhere(spec: &mut Value, account: &str) {
    let mut names = PodSpec::new(spec).volumes().iter().map(|volume| volume.name());
    let present = names.find(|name| name.starts_with(VOLUME_PREFIX)).map(str::to_owned);
    let name = present.clone().unwrap_or_else(|| {
        let suffix = crc32fast::hash(account.as_bytes()) & 0xf_ffff;
        format!("{VOLUME_PREFIX}{suffix:05x}")
    });

    let mut is_needed = false;
    for list in [PodSpec::INIT_CONTAINERS, PodSpec::CONTAINERS] {
        for container in items_mut(spec, list.name) {
            let mut mounts = Container::new(container).volume_mounts().iter();
            if !mounts.any(|mount| mount.mount_path().trim_end_matches('/') == MOUNT_PATH) {
                let mount = json!({"name": name, "mountPath": MOUNT_PATH, "readOnly": true});
                push(container, Container::VOLUME_MOUNTS, mount);
                is_needed = true;
            }
        }
    }

    if is_needed && present.is_none() {
        push(spec, PodSpec::VOLUMES, service_account::volume(&name));
    }
}
