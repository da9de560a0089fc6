//! Gets and lists objects.
use super::{
    super::authorization, super::authorization::Verb, super::pagination, ApiServer, key_of, past,
    subresources::Subresource,
};
use crate::{api_server::liveness::leases, pki::Identity};
use sampan_api::{
    ApiError, Key, Selection, kinds,
    rpc::{self, objects_client::ObjectsClient},
};
use tonic::transport::Channel;

/// Maximum number of objects in a page.
const MAX_PAGE: usize = 5_000;

/// Size limit of a list without pages; clients could not read a larger response.
const MAX_LIST_BYTES: usize = 256 << 20;

/// Converts a selection. Its resource may be any name of the kind, or `*`.
pub fn selection_of(message: Option<&rpc::Selection>) -> Result<Selection, ApiError> {
    let message = message.ok_or_else(|| ApiError::bad_request("the request has no selection"))?;
    let mut selection = Selection::try_from(message)?;
    let mut kind = None;
    if selection.resource != "*" {
        let known = kinds::of_name(&selection.resource)?;
        known.resource.clone_into(&mut selection.resource);
        if !known.namespaced {
            selection.namespace.clear();
        }
        kind = Some(known);
    }
    selection.fields.check(kind)?;
    Ok(selection)
}

/// Returns the key for checking access to a whole selection.
pub fn whole(selection: &Selection) -> Key {
    Key::new(&selection.resource, &selection.namespace, "")
}

impl ApiServer {
    /// Returns a client of the leader if a read may include Leases of nodes: only the leader has all heartbeats.
    async fn leader_for_leases(&self, read: &Key, stale: bool) -> Result<Option<ObjectsClient<Channel>>, ApiError> {
        if stale || !leases::are_among(read) {
            return Ok(None);
        }
        let client = self.leader().await?.map(ObjectsClient::new);
        Ok(client.map(|client| client.max_decoding_message_size(MAX_LIST_BYTES)))
    }

    pub(super) async fn get(&self, who: &Identity, request: &rpc::GetRequest) -> Result<rpc::Object, ApiError> {
        let key = key_of(request.key.as_ref())?;
        if !request.stale {
            self.replica.barrier().await?;
        }
        let state = self.replica.snapshot();
        if !request.subresource.is_empty() {
            let subresource = Subresource::named(&request.subresource, &key)?;
            authorization::check_subresource(who, Verb::Get, &key, subresource.name(), &state)?;
            let object = state.get(&key).ok_or_else(|| ApiError::not_found(&key))?;
            return Ok(rpc::Object::new(&key, &subresource.view(&object)));
        }
        authorization::check(who, Verb::Get, &key, &state)?;
        if let Some(mut leader) = self.leader_for_leases(&key, request.stale).await? {
            return Ok(leader.get(request.clone()).await?.into_inner());
        }
        let object = state.get(&key).ok_or_else(|| ApiError::not_found(&key))?;
        let object = self.liveness.renewed(&key, object);
        Ok(rpc::Object::new(&key, &object))
    }

    pub(super) async fn list(&self, who: &Identity, request: &rpc::ListRequest) -> Result<rpc::ListResponse, ApiError> {
        let selection = selection_of(request.selection.as_ref())?;
        // Further pages show the revision of the first.
        if !request.stale && request.continue_token.is_empty() {
            self.replica.barrier().await?;
        }
        let now = self.replica.snapshot();
        authorization::check(who, Verb::List, &whole(&selection), &now)?;
        if let Some(mut leader) = self.leader_for_leases(&whole(&selection), request.stale).await? {
            return Ok(leader.list(request.clone()).await?.into_inner());
        }
        past::check_reached(&now, request.revision)?;
        if request.exact && request.revision < now.revision() {
            let objects = past::list(&now, &selection, request.revision)?;
            return Ok(rpc::ListResponse {
                objects: objects
                    .iter()
                    .map(|(key, object)| rpc::Object::new(key, object))
                    .collect(),
                revision: request.revision,
                ..rpc::ListResponse::default()
            });
        }
        let (state, after) = match request.continue_token.as_str() {
            "" => (now, None),
            token => {
                let (revision, last) = pagination::read_token(token)?;
                if !selection.matches_key(&last) {
                    return Err(ApiError::bad_request("the continue token belongs to another list"));
                }
                (self.pages.of(revision)?, Some(last))
            }
        };
        let limit = match request.limit as usize {
            0 => usize::MAX,
            limit => limit.min(MAX_PAGE),
        };
        let mut response = rpc::ListResponse {
            revision: state.revision(),
            ..rpc::ListResponse::default()
        };
        let mut bytes = 0;
        let mut last = None;
        for (key, object) in state.list_after(&selection, after.as_ref()) {
            if response.objects.len() == limit {
                response.continue_token = last
                    .map(|last| pagination::token(state.revision(), &last))
                    .unwrap_or_default();
                self.pages.hold(&state);
                break;
            }
            let object = self.liveness.renewed(&key, object);
            let message = rpc::Object::new(&key, &object);
            bytes += message.json.len();
            if bytes > MAX_LIST_BYTES {
                let message =
                    format!("the list would take more than {MAX_LIST_BYTES} bytes: ask for pages, with a limit");
                return Err(ApiError::new(sampan_api::Reason::TooLarge, message));
            }
            response.objects.push(message);
            last = Some(key);
        }
        Ok(response)
    }
}
