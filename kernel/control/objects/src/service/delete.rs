//! Deletes objects and collections.
use super::{
    Reader, Writer, Written,
    change::check_uid,
    eviction,
    list_at_revision::Listing,
    plugin_deletions::keep_policies,
    read,
    response::{deleted, response},
    subresources::is_served,
};
use crate::request_span;
use futures::FutureExt;
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Write,
    plan::Deletion,
    rpc::{self, write_response::Outcome},
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
    revocation,
};
use sampan_kinds::{admission, strategy_of};
use sampan_state::Snapshot;

/// Deletions of a collection that are under way at once, so that they share entries of the log.
const MAX_CONCURRENT: usize = 64;

impl Writer {
    pub(super) async fn delete(&self, who: &Identity, request: &rpc::DeleteRequest) -> Written {
        let (key, custom) = self.kinds.resolve_key(request.key.as_ref()).await?;
        request_span::record_object(&key);
        if revocation::is_machine(&key) {
            // Its revocation must cover the latest certificates.
            self.replica.barrier().await?;
        }
        let state = self.replica.snapshot();
        if request.evict && is_served(&key, "eviction") {
            authorization::check_subresource(who, Verb::Create, &key, "eviction", &state)?;
        } else {
            authorization::check(who, Verb::Delete, &key, &state)?;
        }
        let mut response = self.delete_object(who, key.clone(), request, &state).await?;
        if let Some(object) = &mut response.object {
            hide_content(who, &key, object, &state)?;
        }
        // The object is deleted even if it cannot be converted.
        let viewed = self.kinds.view_response(custom.as_ref(), response.clone()).await;
        Ok(viewed.unwrap_or(response))
    }

    pub(super) async fn delete_collection(
        &self,
        reader: &Reader,
        who: &Identity,
        request: rpc::DeleteCollectionRequest,
    ) -> Result<rpc::ListResponse, ApiError> {
        let (selection, custom) = self.kinds.resolve_selection(request.selection.as_ref()).await?;
        request_span::record_selection(&selection);
        if selection.resource == "*" || !strategy_of(&selection.resource).is_deleted_as_collection {
            let message = format!(
                "{} cannot be deleted as a collection: name each object",
                selection.resource
            );
            return Err(ApiError::bad_request(message));
        }

        self.replica.barrier().await?;
        let listing = Listing::of(self.replica.snapshot());
        authorization::check(who, Verb::DeleteCollection, &read::whole(&selection), &listing.state)?;

        let (mut list, _) = reader
            .page(
                custom.as_ref(),
                &listing,
                &selection,
                &authorization::Visibility::Whole,
                None,
                usize::MAX,
            )
            .await?;

        let options = rpc::DeleteRequest {
            evict: false,
            ..request.options.unwrap_or_default()
        };
        for objects in list.objects.chunks_mut(MAX_CONCURRENT) {
            let state = self.replica.snapshot();
            let mut deletions = Vec::new();
            for object in objects {
                let key = Key::from(&object.key.clone().unwrap_or_default());
                hide_content(who, &key, object, &state)?;
                deletions.push(self.delete_object(who, key, &options, &state).boxed());
            }
            let results = futures::future::join_all(deletions).await;
            let mut errors = results.into_iter().filter_map(Result::err);
            if let Some(error) = errors.find(|error| error.reason != Reason::NotFound) {
                return Err(error);
            }
        }
        Ok(list)
    }

    /// Deletes an object for a user who has the right to.
    async fn delete_object(&self, who: &Identity, key: Key, request: &rpc::DeleteRequest, state: &Snapshot) -> Written {
        admission::check_deletion(&key, request.propagation().into())?;
        let stored = state.require(&key)?;
        let found = stored.metadata.resource_version;
        if request.expect != 0 && request.expect != found {
            return Err(ApiError::conflict(&key, request.expect, found));
        }
        // In a real deletion the commit checks the uid, on the newest state.
        if request.dry_run {
            check_uid(&key, &request.uid, &stored)?;
        }

        let mut warnings = self
            .admission
            .chain(state)
            .allow_deletion(who, &key, &stored, request)
            .await?;

        if request.evict && is_served(&key, "eviction") {
            let evicted = eviction::evict(&self.replica, &key, request).await?;
            return Ok(rpc::WriteResponse { warnings, ..evicted });
        }
        if request.dry_run {
            return Ok(response(&key, Some(&stored), Outcome::Deleted, warnings));
        }

        let deletion = Deletion {
            uid: request.uid.clone(),
            grace_period_seconds: request.grace_period_seconds,
            final_: false,
            propagation: request.propagation().into(),
        };
        let write = Write::new(key.clone(), Operation::Delete(deletion)).expecting(request.expect);
        let before = (strategy_of(&key.resource).before_deletion)(&key, state);
        let revocations = revocation::for_deletions(std::slice::from_ref(&write), state, self.generation.get())?;
        warnings.extend(revocation::warning(&key, state));
        let mut writes = Vec::from_iter(before.into_iter().chain(revocations).chain([write]));
        let count = writes.len();
        warnings.extend(keep_policies(&mut writes, state)?);
        // The response is about the last write.
        writes.rotate_left(count);

        let committed = self.replica.commit_one(Plan { writes }).await?;
        Ok(rpc::WriteResponse {
            warnings,
            ..deleted(&key, &stored, &committed, &self.replica.snapshot())
        })
    }
}

/// Reduces a confidential object that the user may not read to its identity. Annotations can repeat the content.
fn hide_content(who: &Identity, key: &Key, message: &mut rpc::Object, state: &Snapshot) -> Result<(), ApiError> {
    if strategy_of(&key.resource).is_confidential && !authorization::may_get(who, key, state) {
        let mut object = message.object()?;
        object.fields = Default::default();
        object.metadata.annotations.clear();
        object.metadata.managed_fields.clear();
        *message = rpc::Object::new(key, &object);
    }
    Ok(())
}
