//! The subresource `token` of ServiceAccounts: answers TokenRequests.
use super::{Writer, Written, change::check_uid, response::response, rights};
use k8s_openapi::api::authentication::v1::{BoundObjectReference, TokenRequestSpec};
use sampan_admission::Request;
use sampan_api::{
    ApiError, Cause, Key, Object, Reason,
    rbac::{Action, ResourceAction},
    rpc::{self, write_response::Outcome},
    service_account::{AUTOMATIC_LIFETIME, DEFAULT_ACCOUNT, LIFETIMES},
    storage::{self, PodClaim},
    time::Timestamp,
    views::{CSIDriverSpec, PersistentVolumeClaimSpec, PersistentVolumeSpec, PodSpec, VolumeProjection},
};
use sampan_auth::{
    audit,
    authentication::Claims,
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_kinds::{check_depth, pod, validate};
use sampan_replica::clock;
use sampan_state::Snapshot;
use serde_json::json;
use std::sync::Arc;

/// Lifetime of a token whose request names none, in seconds.
const DEFAULT_LIFETIME: i64 = 3600;

/// Lifetime of a pod's automatic token in seconds, since some programs read it only once.
const EXTENDED_LIFETIME: i64 = 365 * 24 * 3600;

/// Limit of a token's audiences together, in bytes.
const MAX_AUDIENCE_BYTES: usize = 8 << 10;

impl Writer {
    pub(super) async fn request_token(&self, who: &Identity, key: Key, request: &rpc::CreateRequest) -> Written {
        rights::authorize_token(&self.replica, who, &key).await?;

        check_depth(&request.json)?;
        let mut answer = Object::from_json(&request.json)?;
        "authentication.k8s.io/v1".clone_into(&mut answer.api_version);
        "TokenRequest".clone_into(&mut answer.kind);
        let mut spec = read(&answer)?;

        let find = || objects_of(who, &key, &spec, &self.replica.snapshot());
        // This server may not have the pod or the account yet. Most requests need not wait for the leader.
        let (account, objects) = match find() {
            Err(_) => self.replica.barrier().await.and_then(|_| find()),
            found => found,
        }?;
        check_uid(&key, &answer.metadata.uid, &account)?;

        let accounts = &self.authenticator.accounts;
        let longest = accounts.max_lifetime().await?;
        let wanted = spec.expiration_seconds.unwrap_or(DEFAULT_LIFETIME);
        let lifetime = *spec.expiration_seconds.insert(wanted.min(longest));
        let audiences = spec.audiences.get_or_insert_default();
        if audiences.is_empty() {
            audiences.push(accounts.issuer().to_owned());
        }
        let is_extended = lifetime == AUTOMATIC_LIFETIME
            && objects.iter().any(|object| object.kind == "Pod")
            && audiences.iter().all(|audience| accounts.is_own(audience));

        answer.metadata.name = key.name.to_string();
        answer.metadata.namespace = key.namespace.to_string();
        answer.set_field("spec", &spec);
        let mut warnings = self.admit_token_request(who, &key, &answer, request.dry_run).await?;
        if lifetime < wanted {
            warnings.push(format!(
                "requested expiration of {wanted} seconds shortened to {lifetime} seconds"
            ));
        }

        let issued = (clock::now_millis() / 1000).cast_signed();
        let expires = issued + lifetime;
        let extended = is_extended.then(|| issued + EXTENDED_LIFETIME.min(longest));
        let claims = Claims {
            account: &account,
            audiences: spec.audiences.as_deref().unwrap_or_default(),
            issued,
            expires: extended.or(Some(expires)),
            warn_after: is_extended.then_some(expires),
            objects: &objects,
        };
        let token = if request.dry_run {
            String::new()
        } else {
            accounts.issue_requested(&claims, &self.replica.snapshot()).await?
        };

        let end = Timestamp::from_millis(expires.cast_unsigned() * 1000);
        answer.set_field("status", &json!({"token": token, "expirationTimestamp": end}));
        Ok(response(&key, Some(&answer), Outcome::Created, warnings))
    }

    /// Shows a completed TokenRequest to the admission chain, and returns its warnings.
    async fn admit_token_request(
        &self,
        who: &Identity,
        key: &Key,
        completed: &Object,
        dry_run: bool,
    ) -> Result<Vec<String>, ApiError> {
        let review = Request {
            subresource: "token",
            ..Request::create(who, key, dry_run)
        };
        let state = self.replica.snapshot();
        let chain = self.admission.chain(&state);
        chain.allow(&review, || Some(completed.clone())).await
    }
}

fn read(request: &Object) -> Result<TokenRequestSpec, ApiError> {
    let spec: TokenRequestSpec = request.field("spec")?;
    let audience_bytes: usize = spec.audiences.iter().flatten().map(|audience| audience.len() + 3).sum();
    let (field, message) = match spec.expiration_seconds.unwrap_or(DEFAULT_LIFETIME) {
        seconds if seconds < *LIFETIMES.start() => {
            ("expirationSeconds", "may not specify a duration less than 10 minutes")
        }
        seconds if seconds > *LIFETIMES.end() => (
            "expirationSeconds",
            "may not specify a duration larger than 2^32 seconds",
        ),
        _ if audience_bytes > MAX_AUDIENCE_BYTES => ("audiences", "must not be longer than 8 KiB together"),
        _ if spec.attestations.as_ref().is_some_and(|claims| !claims.is_empty()) => {
            ("attestations", "the servers attest no claims: leave it out")
        }
        _ => return Ok(spec),
    };
    Err(validate::invalid(
        request,
        vec![Cause::new(format!("spec.{field}"), message)],
    ))
}

/// The account of a token, and its other objects.
type TokenObjects = (Arc<Object>, Vec<Arc<Object>>);

/// Checks a request against the state.
fn objects_of(who: &Identity, key: &Key, spec: &TokenRequestSpec, state: &Snapshot) -> Result<TokenObjects, ApiError> {
    let bound = spec
        .bound_object_ref
        .as_ref()
        .map(|reference| bound_object(key, reference, state));
    let pod = bound.iter().flatten().find(|object| object.kind == "Pod");
    let pod_spec = pod.map(|pod| pod.field_value("spec")).unwrap_or_default();
    let pod_spec = PodSpec::new(&pod_spec);
    let account = state.get(key);

    let is_for_own_pod = pod_spec.has(PodSpec::NODE_NAME) && who.node() == Some(pod_spec.node_name());
    let is_needed = |audience: &str| {
        mounts_token(pod_spec, account.as_deref(), audience)
            || pod.is_some_and(|pod| driver_requests_token(pod, pod_spec, audience, state))
            || may_request_audience(who, key, audience, state)
    };
    let is_allowed = match spec.audiences.as_deref().unwrap_or_default() {
        [] => is_for_own_pod && is_needed(""),
        [audience] => is_for_own_pod && is_needed(audience),
        _ => false,
    };
    if is_allowed {
        let on = ResourceAction {
            subresource: "token",
            ..ResourceAction::on("create", key)
        };
        audit::note(&Action::Resource(on), &key.name, true, String::new);
    } else {
        authorization::check_subresource(who, Verb::Create, key, "token", state)?;
    }

    let mut objects = Vec::from_iter(bound.transpose()?);
    if pod_spec.is_set() {
        let name = Some(pod_spec.service_account_name()).filter(|name| !name.is_empty());
        let name = name.unwrap_or(DEFAULT_ACCOUNT);
        if name != &*key.name {
            let message = format!("cannot bind a token of {key} to a pod that runs with the ServiceAccount {name:?}");
            return Err(ApiError::bad_request(message));
        }
        objects.extend(state.get(&Key::new("nodes", "", pod_spec.node_name())));
    }
    Ok((account.ok_or_else(|| ApiError::not_found(key))?, objects))
}

fn bound_object(account: &Key, reference: &BoundObjectReference, state: &Snapshot) -> Result<Arc<Object>, ApiError> {
    let name = reference.name.as_deref().unwrap_or_default();
    let key = match reference.kind.as_deref().unwrap_or_default() {
        "Pod" => Key::new("pods", &account.namespace, name),
        "Secret" => Key::new("secrets", &account.namespace, name),
        "Node" => Key::new("nodes", "", name),
        other => {
            return Err(ApiError::bad_request(format!(
                "cannot bind a token to a {other:?}: use Pod, Secret or Node"
            )));
        }
    };
    let object = state.require(&key)?;
    if reference
        .uid
        .as_ref()
        .is_some_and(|uid| !uid.is_empty() && *uid != object.metadata.uid)
    {
        let message = format!("{key} has another uid than boundObjectRef: it was deleted and created again");
        return Err(ApiError::new(Reason::Conflict, message));
    }
    Ok(object)
}

/// Returns whether a pod gets a token for this audience, by a volume of its own or by the automatic one.
fn mounts_token(spec: PodSpec<'_>, account: Option<&Object>, audience: &str) -> bool {
    let sources = spec.volumes().iter().flat_map(|volume| volume.projected().sources());
    let mut tokens = sources.map(VolumeProjection::service_account_token);
    tokens.any(|token| token.is_set() && token.audience() == audience)
        || (audience.is_empty() && pod::automounts(spec.json(), account) != Some(false))
}

/// Returns whether a role lets a node request tokens of an account for this audience, as credential providers need.
fn may_request_audience(who: &Identity, account: &Key, audience: &str, state: &Snapshot) -> bool {
    let on = ResourceAction {
        resource: audience,
        ..ResourceAction::on("request-serviceaccounts-token-audience", account)
    };
    authorization::decide(who, &Action::Resource(on), state).is_allowed()
}

/// Returns whether the CSIDriver of one of a pod's volumes has this audience in its `tokenRequests`.
fn driver_requests_token(pod: &Object, spec: PodSpec<'_>, audience: &str, state: &Snapshot) -> bool {
    let requests = |driver: &str| {
        let driver = state.get(&Key::new(storage::CSI_DRIVERS, "", driver));
        let driver = driver.map(|driver| driver.field_value("spec")).unwrap_or_default();
        let tokens = CSIDriverSpec::new(&driver).token_requests();
        tokens.iter().any(|token| token.audience() == audience)
    };
    let mut persistent = PodClaim::of(pod).into_iter().filter_map(|claim| {
        let claim = state.get(&claim.key)?.field_value("spec");
        let volume = PersistentVolumeClaimSpec::new(&claim).volume_name();
        Some(state.get(&Key::new(storage::VOLUMES, "", volume))?.field_value("spec"))
    });

    spec.volumes().iter().any(|volume| requests(volume.csi().driver()))
        || persistent.any(|volume| requests(PersistentVolumeSpec::new(&volume).csi().driver()))
}
