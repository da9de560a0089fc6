//! Gets and lists objects.
use super::{
    super::authorization, super::authorization::Verb, super::pagination, ApiServer, past, subresources::Subresource,
    views,
};
use crate::{api_server::liveness::leases, custom::KindVersion, pki::Identity};
use sampan_api::{
    ApiError, Key, Revision, Selection, kinds,
    rpc::{self, objects_client::ObjectsClient},
};
use sampan_state::Snapshot;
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

/// Returns the key for checking access to a selection. The right to one name suffices if the selection demands that name.
pub fn selected(selection: &Selection) -> Key {
    whole(selection).sibling(selection.fields.name().unwrap_or_default())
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
        let (key, custom) = self.resolve_key(request.key.as_ref()).await?;
        if !request.stale {
            self.replica.barrier().await?;
        }
        let state = self.replica.snapshot();
        let custom = custom.map(|custom| custom.renewed(&state));
        let custom = custom.as_ref();
        if !request.subresource.is_empty() {
            let subresource = Subresource::named(&request.subresource, &key, custom)?;
            authorization::check_subresource(who, Verb::Get, &key, subresource.name(), &state)?;
            let object = state.get(&key).ok_or_else(|| ApiError::not_found(&key))?;
            let object = self.view(custom, object).await?;
            return Ok(rpc::Object::new(&key, &subresource.view(&object, custom)));
        }
        authorization::check(who, Verb::Get, &key, &state)?;
        if let Some(mut leader) = self.leader_for_leases(&key, request.stale).await? {
            return Ok(leader.get(request.clone()).await?.into_inner());
        }
        if super::metrics::is_measured(&key.resource) {
            return self.get_metrics(&key).await;
        }
        let object = state.get(&key).ok_or_else(|| ApiError::not_found(&key))?;
        let object = self.view(custom, self.liveness.renewed(&key, object)).await?;
        Ok(rpc::Object::new(&key, &object))
    }

    async fn list_past(
        &self,
        custom: Option<&KindVersion>,
        state: &Snapshot,
        selection: &Selection,
        revision: Revision,
    ) -> Result<rpc::ListResponse, ApiError> {
        let objects: Vec<_> = match custom {
            None => past::list(state, selection, revision)?.into_iter().collect(),
            Some(custom) => {
                let stored = past::list(state, &views::without_fields(selection), revision)?;
                self.view_selected(custom, selection, stored.into_iter().collect())
                    .await?
            }
        };
        Ok(rpc::ListResponse {
            objects: objects
                .iter()
                .map(|(key, object)| rpc::Object::new(key, object))
                .collect(),
            revision,
            ..rpc::ListResponse::default()
        })
    }

    pub(super) async fn list(&self, who: &Identity, request: &rpc::ListRequest) -> Result<rpc::ListResponse, ApiError> {
        let (selection, custom) = self.resolve_selection(request.selection.as_ref()).await?;
        // Further pages show the revision of the first.
        if !request.stale && request.continue_token.is_empty() {
            self.replica.barrier().await?;
        }
        let now = self.replica.snapshot();
        authorization::check(who, Verb::List, &selected(&selection), &now)?;
        if let Some(mut leader) = self.leader_for_leases(&whole(&selection), request.stale).await? {
            return Ok(leader.list(request.clone()).await?.into_inner());
        }
        if super::metrics::is_measured(&selection.resource) {
            return self.list_metrics(&selection).await;
        }
        past::check_reached(&now, request.revision)?;
        if request.exact && request.revision < now.revision() {
            return self
                .list_past(custom.as_ref(), &now, &selection, request.revision)
                .await;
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
        let viewed = match &custom {
            Some(custom) => {
                self.list_custom(&custom.renewed(&state), &state, &selection, after.as_ref(), limit)
                    .await?
            }
            None => Vec::new(),
        };
        let stored = custom.is_none().then(|| state.list_after(&selection, after.as_ref()));
        for (key, object) in viewed.into_iter().chain(stored.into_iter().flatten()) {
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
