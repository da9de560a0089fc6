//! Checks the right to a write before its content is parsed, so that a user without it causes no work. The write checks it again
//! on the state that it is decided on.
use super::Writer;
use crate::request_span;
use sampan_api::{
    ApiError, Key, rbac,
    rpc::{self, write_request::Call},
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_kinds::{Document, strategy_of};
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;

impl Writer {
    /// Answers the call `Authorize`, which the gateway makes before it reads a body.
    pub(super) async fn authorize(&self, who: &Identity, request: &rpc::AuthorizeRequest) -> Result<(), ApiError> {
        let key = request.key.as_ref();
        let key = key.ok_or_else(|| ApiError::bad_request("the request names no resource"))?;
        let collection = rpc::Selection::within(&key.resource, &key.namespace);
        let (collection, _) = self.kinds.resolve_selection(Some(&collection)).await?;
        let mut key = Key::new(&collection.resource, &collection.namespace, &key.name);
        request_span::record_object(&key);

        let subresource = request.subresource.as_str();
        let verb = match request.verb.as_str() {
            "apply" => return authorize_apply(&self.replica, who, &key, subresource),
            "create" if subresource == "token" => return authorize_token(&self.replica, who, &key).await,
            "create" => Verb::Create,
            "update" => Verb::Update,
            "patch" => Verb::Patch,
            "delete" => Verb::Delete,
            "deletecollection" => Verb::DeleteCollection,
            other => return Err(ApiError::bad_request(format!("{other:?} is not the verb of a write"))),
        };

        if verb == Verb::DeleteCollection {
            // The deletion has the same barrier, so both see a binding that another server has just written.
            self.replica.barrier().await?;
        }

        // An agent may create its own node, whose name only the body has.
        if let Some(node) = who
            .node()
            .filter(|_| verb == Verb::Create && strategy_of(&key.resource).is_registered_by_agent)
        {
            key = key.sibling(node);
        }
        authorization::check_subresource(who, verb, &key, subresource, &self.replica.shared_snapshot())
    }

    /// Checks the right to a write of a fork against the real state, which lacks the roles that earlier writes have granted.
    ///
    /// # Errors
    /// `Forbidden`, or why the call names no object.
    pub async fn authorize_in(&self, real: &Snapshot, who: &Identity, call: &Call) -> Result<(), ApiError> {
        let of_key = async |key: &Option<rpc::Key>| self.kinds.resolve_key(key.as_ref()).await.map(|(key, _)| key);
        let (verb, key, subresource) = match call {
            Call::Create(request) => {
                let key = self.key_of_manifest(&request.json, &request.default_namespace).await?;
                (Verb::Create, key, request.subresource.as_str())
            }
            Call::Apply(rpc::ApplyRequest {
                json,
                default_namespace,
                ..
            })
            | Call::ServerSideApply(rpc::ServerSideApplyRequest {
                json,
                default_namespace,
                ..
            }) => {
                let key = self.key_of_manifest(json, default_namespace).await?;
                (real.get(&key).map_or(Verb::Create, |_| Verb::Patch), key, "")
            }
            Call::Replace(request) => {
                let key = self.key_of_manifest(&request.json, &request.default_namespace).await?;
                (Verb::Update, key, "")
            }
            Call::Patch(request) => (Verb::Patch, of_key(&request.key).await?, request.subresource.as_str()),
            Call::Delete(request) if request.evict => (Verb::Create, of_key(&request.key).await?, "eviction"),
            Call::Delete(request) => (Verb::Delete, of_key(&request.key).await?, ""),
        };

        authorization::check_subresource(who, verb, &key, subresource, real)
    }
}

/// Checks the right to create an object, and to grant the rights that it grants.
pub(super) fn authorize_creation(
    replica: &ReplicaHandle,
    who: &Identity,
    key: &Key,
    object: &Document,
) -> Result<(), ApiError> {
    let state = replica.shared_snapshot();
    authorization::check(who, Verb::Create, key, &state)?;
    if rbac::is_resource(&key.resource) || who.node().is_some() {
        authorization::check_content(who, key, None, &object.to_object(), &state)?;
    }
    Ok(())
}

/// Checks the right to a token. That of a node depends on the pod in the request, and is checked later.
pub(super) async fn authorize_token(replica: &ReplicaHandle, who: &Identity, key: &Key) -> Result<(), ApiError> {
    let check = || authorization::check_subresource(who, Verb::Create, key, "token", &replica.shared_snapshot());
    if who.node().is_some() || check().is_ok() {
        return Ok(());
    }
    // This server may not have the binding yet.
    replica.barrier().await?;
    check()
}

/// Checks the right to apply a manifest: `create` for a new object, else `patch`.
pub(super) fn authorize_apply(
    replica: &ReplicaHandle,
    who: &Identity,
    key: &Key,
    subresource: &str,
) -> Result<(), ApiError> {
    let state = replica.shared_snapshot();
    let is_new = subresource.is_empty() && state.get(key).is_none();
    let verb = if is_new { Verb::Create } else { Verb::Patch };
    authorization::check_subresource(who, verb, key, subresource, &state)
}
