//! Keeps the objects that carry credentials: the ConfigMaps with the authority's certificate, and the Secrets of the type
//! `kubernetes.io/service-account-token`.
use super::system_objects::active_namespaces;
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Selection, Write,
    json::FieldValue,
    plan::Deletion,
    service_account::{self, AUTHORITY_CONFIG_MAP, NAME_ANNOTATION, SECRET_TYPE},
    views::{ConfigMap, Secret},
};
use sampan_auth::{
    authentication::{AccountTokens, Claims, ISSUER},
    pki::{Authority, FRONT_PROXY_CLIENT},
};
use sampan_kinds::namespace::OF_KUBERNETES;
use sampan_replica::{
    ReplicaHandle, clock,
    leader_loop::{Changed, LeaderLoop},
};
use sampan_state::{Event, Snapshot, features};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// The ConfigMap in `kube-system` from which other servers learn whose client certificates to trust.
const CLIENT_AUTHORITY: &str = "extension-apiserver-authentication";

/// The annotation of a filled Secret with the uid of its account.
pub const UID_ANNOTATION: &str = "kubernetes.io/service-account.uid";

/// Keeps the objects whenever this member leads, until the server closes.
pub async fn keep(tokens: Arc<AccountTokens>, replica: ReplicaHandle, closing: CancellationToken) {
    let keeping = LeaderLoop {
        name: "credentials",
        resources: &[
            "namespaces",
            "configmaps",
            "secrets",
            service_account::RESOURCE,
            features::RESOURCE,
        ],
        is_relevant,
        debounce: Duration::from_millis(5),
        plans: move |state: &Snapshot, changed: &Changed| plans(&tokens, state, changed),
    };
    keeping.run(replica, closing).await;
}

/// The part of the loop that a fork of the state runs: it removes the Secrets of accounts that are gone, and issues no token.
pub const TOKEN_REMOVAL: LeaderLoop = LeaderLoop {
    name: "credentials",
    resources: &["secrets", service_account::RESOURCE],
    is_relevant,
    debounce: Duration::ZERO,
    plans: |state, changed| {
        let secrets = token_secrets(state, changed).into_iter();
        let removals = secrets
            .filter_map(|(key, secret)| Some(Write::new(key, Operation::Delete(account_of(&secret, state).err()??))));
        Ok(removals.map(Plan::from).collect())
    },
};

fn is_relevant(event: &Event) -> bool {
    match &*event.key.resource {
        "configmaps" => [AUTHORITY_CONFIG_MAP, CLIENT_AUTHORITY].contains(&&*event.key.name),
        "secrets" => is_for_token(&event.object),
        _ => true,
    }
}

fn is_for_token(secret: &Object) -> bool {
    secret.metadata.annotations.contains_key(NAME_ANNOTATION) && secret.field_value(Secret::TYPE.name) == SECRET_TYPE
}

/// Returns a plan for each object that is missing or outdated.
///
/// # Errors
/// If no token can be signed.
pub fn plans(tokens: &AccountTokens, state: &Snapshot, changed: &Changed) -> Result<Vec<Plan>, ApiError> {
    // A rotation changes it, and then writes its next step to the Cluster object, which runs this loop.
    let pem = tokens.authority().ca_pem();
    // The state may lack the system namespaces: the first start creates them just before these objects.
    let mut namespaces = BTreeSet::from(OF_KUBERNETES.map(Arc::from));
    namespaces.extend(active_namespaces(state, changed));
    let mut writes = Vec::new();
    for namespace in &namespaces {
        writes.extend(config_map(
            Key::new("configmaps", namespace, AUTHORITY_CONFIG_MAP),
            json!({"ca.crt": pem}),
            state,
        )?);
    }
    writes.extend(config_map(
        Key::new("configmaps", "kube-system", CLIENT_AUTHORITY),
        client_authorities(tokens.authority())?,
        state,
    )?);

    for (key, secret) in token_secrets(state, changed) {
        let operation = token_secret(tokens, &secret, state)?;
        writes
            .extend(operation.map(|operation| Write::new(key, operation).expecting(secret.metadata.resource_version)));
    }
    Ok(writes.into_iter().map(Plan::from).collect())
}

/// Returns the Secrets for tokens that have changed, or in whose namespace an account has.
fn token_secrets(state: &Snapshot, changed: &Changed) -> BTreeMap<Key, Arc<Object>> {
    let mut secrets = BTreeMap::from_iter(changed.objects("secrets", state));
    if let Changed::Keys(keys) = changed {
        let accounts = keys.iter().filter(|key| key.resource == service_account::RESOURCE);
        for namespace in accounts.map(|key| &*key.namespace).collect::<BTreeSet<&str>>() {
            secrets.extend(state.list(&Selection::within("secrets", namespace)));
        }
    }
    secrets.retain(|_, secret| is_for_token(secret));
    secrets
}

/// Returns the data by which extension API servers authenticate users, and the servers that send on their requests.
fn client_authorities(authority: &Authority) -> Result<Value, ApiError> {
    let front_proxy = authority
        .front_proxy_pem()
        .map_err(|error| ApiError::internal(error.to_string()))?;
    let list = |item: &str| json!([item]).to_string();
    Ok(json!({
        "client-ca-file": authority.ca_pem(),
        "requestheader-client-ca-file": front_proxy,
        "requestheader-allowed-names": list(FRONT_PROXY_CLIENT),
        "requestheader-username-headers": list("X-Remote-User"),
        "requestheader-uid-headers": list("X-Remote-Uid"),
        "requestheader-group-headers": list("X-Remote-Group"),
        "requestheader-extra-headers-prefix": list("X-Remote-Extra-"),
    }))
}

fn config_map(key: Key, data: Value, state: &Snapshot) -> Result<Option<Write>, ApiError> {
    let has_data = |stored: Value| data.entries().all(|(name, text)| stored[name] == *text);
    let operation = match state.get(&key) {
        Some(stored) if has_data(stored.field_value(ConfigMap::DATA.name)) => return Ok(None),
        Some(_) => Operation::Merge(json!({"data": data})),
        None => {
            let metadata = json!({"name": key.name, "namespace": key.namespace});
            let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
            Operation::Create(Object::from_value(&manifest)?)
        }
    };
    Ok(Some(Write::new(key, operation)))
}

/// Returns the account of a Secret for a token. Without one, the error has the deletion of a Secret whose account is gone. A
/// Secret that was never filled waits for its account.
fn account_of(secret: &Object, state: &Snapshot) -> Result<Arc<Object>, Option<Deletion>> {
    let meta = &secret.metadata;
    if meta.deletion_timestamp.is_some() {
        return Err(None);
    }
    let name = meta.annotations.get(NAME_ANNOTATION).map_or("", String::as_str);
    let uid = account_uid(secret);
    let account = state.get(&Key::new(service_account::RESOURCE, &meta.namespace, name));
    let account = account.filter(|account| uid.is_none_or(|uid| *uid == account.metadata.uid));
    account.ok_or_else(|| uid.map(|_| Deletion::default()))
}

fn account_uid(secret: &Object) -> Option<&String> {
    secret
        .metadata
        .annotations
        .get(UID_ANNOTATION)
        .filter(|uid| !uid.is_empty())
}

/// Fills a Secret whose account exists, and deletes one whose account is gone.
fn token_secret(tokens: &AccountTokens, secret: &Arc<Object>, state: &Snapshot) -> Result<Option<Operation>, ApiError> {
    let meta = &secret.metadata;
    let uid = account_uid(secret);
    let account = match account_of(secret, state) {
        Ok(account) => account,
        Err(deletion) => return Ok(deletion.map(Operation::Delete)),
    };

    let data = secret.field_value(Secret::DATA.name);
    let authority = STANDARD.encode(tokens.authority().ca_pem());
    let token = STANDARD.decode(data["token"].text()).unwrap_or_default();
    if uid.is_some() && tokens.has_current_key(&String::from_utf8_lossy(&token), state) {
        let update = Operation::Merge(json!({"data": {"ca.crt": authority}}));
        return Ok((data["ca.crt"] != authority).then_some(update));
    }

    let claims = Claims {
        account: &account,
        audiences: &[ISSUER.to_owned()],
        issued: (clock::now_millis() / 1000).cast_signed(),
        expires: None,
        warn_after: None,
        objects: std::slice::from_ref(secret),
    };
    let token = tokens.issue(&claims, state)?;
    Ok(Some(Operation::Merge(json!({
        "metadata": {"annotations": {UID_ANNOTATION: account.metadata.uid}},
        "data": {"token": STANDARD.encode(token), "ca.crt": authority, "namespace": STANDARD.encode(&meta.namespace)},
    }))))
}
