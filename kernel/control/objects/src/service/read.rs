//! Gets and lists objects.
use super::{
    Reader,
    hooks::{self, Origin},
    list_at_revision::{self, Listing},
    subresources::Subresource,
};
use crate::{ResponseStream, liveness::leases, offload::offload, pagination::Token, request_span};
use futures::{FutureExt, StreamExt, stream};
use sampan_api::{
    ApiError, FieldSelector, Key, LabelSelector, Object, Revision, Selection,
    rpc::{self, objects_client::ObjectsClient},
};
use sampan_auth::{
    authorization::{self, Verb, Visibility},
    pki::Identity,
};
use sampan_custom::KindVersion;
use sampan_state::Snapshot;
use std::sync::Arc;
use tonic::transport::Channel;

/// Maximum number of objects in a page.
const MAX_PAGE: usize = 5_000;

/// Size limit of a list without pages; clients could not read a larger response.
const MAX_LIST_BYTES: usize = 256 << 20;

/// Encoding mostly copies stored text, so a byte of a page counts as this fraction of one that is parsed.
const ENCODING_DIVISOR: usize = 16;

/// Returns the key for checking access to a whole selection.
pub fn whole(selection: &Selection) -> Key {
    Key::new(&selection.resource, &selection.namespace, "")
}

impl Reader {
    /// Returns a client of the leader if a read may include Leases of nodes: only the leader has all heartbeats.
    async fn leader_for_leases(&self, read: &Key, stale: bool) -> Result<Option<ObjectsClient<Channel>>, ApiError> {
        if stale || !leases::are_among(read) {
            return Ok(None);
        }
        let client = self.peers.leader_channel(&self.replica).await?.map(ObjectsClient::new);
        Ok(client.map(|client| client.max_decoding_message_size(MAX_LIST_BYTES)))
    }

    pub(super) async fn get(&self, who: &Identity, request: &rpc::GetRequest) -> Result<rpc::Object, ApiError> {
        let (key, custom) = self.kinds.resolve_key(request.key.as_ref()).await?;
        request_span::record_object(&key);
        if !request.stale {
            self.replica.barrier().await?;
        }

        let state = self.replica.snapshot();
        let custom = custom.map(|custom| custom.renewed(&state));
        let custom = custom.as_ref();

        if !request.subresource.is_empty() {
            let subresource = Subresource::named(&request.subresource, &key, custom)?;
            authorization::check_subresource(who, Verb::Get, &key, subresource.name(), &state)?;
            let object = state.require(&key)?;
            let object = self.kinds.view(custom, object).await?;
            return Ok(rpc::Object::new(&key, &subresource.view(&object, custom)));
        }

        let visibility = authorization::check_get(who, &key, &state)?;
        if let Some(mut leader) = self.leader_for_leases(&key, request.stale).await? {
            return Ok(leader.get(request.clone()).await?.into_inner());
        }
        if hooks::of(&key.resource).origin == Origin::Measured {
            return self.get_metrics(&key).await;
        }

        let object = state.require(&key)?;
        if visibility.reduces(&key, &object) {
            return Ok(rpc::Object::new(&key, &authorization::reduced(&object)));
        }
        let object = self.kinds.view(custom, self.liveness.renewed(&key, object)).await?;
        Ok(rpc::Object::new(&key, &object))
    }

    pub(super) async fn list(&self, who: &Identity, request: &rpc::ListRequest) -> Result<rpc::ListResponse, ApiError> {
        let (selection, custom) = self.kinds.resolve_selection(request.selection.as_ref()).await?;
        request_span::record_selection(&selection);

        let token = Some(request.continue_token.as_str()).filter(|token| !token.is_empty());
        let token = token.map(Token::decode).transpose()?;
        // Further pages show the revision of the first, which another server may have sent.
        let is_known = |token: &Token| (1..=self.replica.snapshot().revision()).contains(&token.revision);
        if !request.stale && !token.as_ref().is_some_and(is_known) {
            self.replica.barrier().await?;
        }

        let now = self.replica.snapshot();
        let visibility = authorization::check_selection(who, Verb::List, &selection, &now)?;
        if let Some(mut leader) = self.leader_for_leases(&whole(&selection), request.stale).await? {
            return Ok(leader.list(request.clone()).await?.into_inner());
        }
        if hooks::of(&selection.resource).origin == Origin::Measured {
            return self.list_metrics(&selection).await;
        }

        list_at_revision::check_reached(&now, request.revision)?;
        let listing = match &token {
            Some(token) => self.continued(now, &selection, token)?,
            None if request.exact => Listing::at(now, &selection, request.revision)?,
            None => Listing::of(now),
        };
        let after = token.as_ref().map(|token| &token.last);
        let limit = match request.limit as usize {
            0 => usize::MAX,
            limit => limit.min(MAX_PAGE),
        };
        let (mut response, last) = self
            .page(custom.as_ref(), &listing, &selection, &visibility, after, limit)
            .await?;

        let Some(last) = last else { return Ok(response) };
        let earlier = token.filter(|token| token.revision != 0);
        let has_selector = selection.labels != LabelSelector::default() || selection.fields != FieldSelector::default();
        if request.count_remaining && !has_selector {
            // Counting at each page would take quadratic time.
            response.remaining = match &earlier {
                Some(earlier) => earlier.remaining.saturating_sub(response.objects.len() as u64),
                None => listing.list_after(&selection, Some(&last)).count() as u64,
            };
        }

        let next = Token {
            revision: listing.revision,
            began_ms: earlier.map_or_else(|| self.replica.now_millis(), |earlier| earlier.began_ms),
            remaining: response.remaining,
            last,
        };
        response.continue_token = next.encode();
        if listing.revision == listing.state.revision() {
            self.pages.hold(&listing.state);
            self.pages.expire(&self.replica.snapshot());
        }
        Ok(response)
    }

    /// Returns a page and all that follow it. Each is authorized and encoded when the connection has room for it.
    pub(super) async fn list_pages(
        self: Arc<Self>,
        who: Identity,
        request: rpc::ListRequest,
    ) -> Result<ResponseStream<rpc::ListResponse>, ApiError> {
        let first = self.list(&who, &request).await?;
        sampan_auth::audit::note_list(&first);
        let request = request.after(&first);
        let rest = stream::try_unfold((self, who, request), |(reader, who, request)| async move {
            let Some(request) = request else { return Ok(None) };
            let page = reader.list(&who, &request).await?;
            let request = request.after(&page);
            Ok(Some((page, (reader, who, request))))
        });
        Ok(Box::pin(stream::iter([Ok(first)]).chain(rest)))
    }

    /// Returns the listing that a continue token resumes.
    fn continued(&self, now: Snapshot, selection: &Selection, token: &Token) -> Result<Listing, ApiError> {
        if !selection.matches_key(&token.last) {
            return Err(ApiError::bad_request("the continue token belongs to another list"));
        }
        if [0, now.revision()].contains(&token.revision) {
            return Ok(Listing::of(now));
        }
        if token.revision > now.revision() || token.is_expired(self.replica.now_millis()) {
            return Err(token.expired());
        }
        match self.pages.of(token.revision) {
            Some(held) => Ok(Listing::of(held)),
            None => Listing::at(now, selection, token.revision).map_err(|_| token.expired()),
        }
    }

    /// Returns at most `limit` selected objects after a key, and the last one's key if more follow.
    pub(super) async fn page(
        &self,
        custom: Option<&KindVersion>,
        listing: &Listing,
        selection: &Selection,
        visibility: &Visibility,
        after: Option<&Key>,
        limit: usize,
    ) -> Result<(rpc::ListResponse, Option<Key>), ApiError> {
        let viewed = match custom {
            Some(custom) => {
                let custom = custom.renewed(&listing.state);
                self.kinds
                    .list_custom(&custom, listing, selection, after, limit)
                    .await?
            }
            None => Vec::new(),
        };

        let selected: Vec<_> = {
            let stored = custom.is_none().then(|| listing.list_after(selection, after));
            let all = viewed.into_iter().chain(stored.into_iter().flatten());
            let shown = all.filter_map(|(key, object)| {
                visibility
                    .listed(&key, object, &listing.state)
                    .map(|object| (key, object))
            });
            shown.take(limit.saturating_add(1)).collect()
        };

        let bytes: usize = selected.iter().map(|(_, object)| object.weight()).sum();
        let encode = async move { self.encode_page(listing.revision, selected, limit) };
        offload(bytes / ENCODING_DIVISOR, encode.boxed()).await
    }

    fn encode_page(
        &self,
        revision: Revision,
        selected: Vec<(Key, Arc<Object>)>,
        limit: usize,
    ) -> Result<(rpc::ListResponse, Option<Key>), ApiError> {
        let mut response = rpc::ListResponse {
            revision,
            ..rpc::ListResponse::default()
        };
        let mut bytes = 0;
        let mut last = None;
        for (key, object) in selected {
            if response.objects.len() == limit {
                return Ok((response, last));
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
        Ok((response, None))
    }
}
