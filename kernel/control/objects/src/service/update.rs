//! The steps of a call that replaces or patches an object. Applies and subresources join them in [`Writer::change`].
use super::{
    ATTEMPTS, Writer, Written,
    change::{Change, manager_or},
    hooks::{self, Hooks},
    response::{changed, response},
    subresources::Subresource,
};
use crate::{offload::offload, request_span};
use futures::FutureExt;
use sampan_admission::Request;
use sampan_api::{
    ApiError, Key, Object, Reason,
    rpc::{self, write_response::Outcome},
    time::Timestamp,
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_custom::{KindVersion, objects as custom};
use sampan_kinds::{Document, admission::document_of, check_depth, service, strategy_of};
use sampan_patch::{Patch, field_manager};

impl Writer {
    pub(super) async fn replace(&self, who: &Identity, request: &rpc::ReplaceRequest) -> Written {
        if !request.subresource.is_empty() {
            return self.replace_subresource(who, request).await;
        }

        let verb = if request.status {
            Verb::UpdateStatus
        } else {
            Verb::Update
        };
        let key = self.key_of_manifest(&request.json, &request.default_namespace).await?;
        request_span::record_object(&key);
        let replaced = self.replica.shared_snapshot().get(&key);
        Change::new(key, verb).authorize(who, &self.replica.shared_snapshot())?;

        let manifest = self
            .read_replacement(
                &request.json,
                &request.default_namespace,
                request.field_validation(),
                replaced.as_deref(),
            )
            .await?;

        let expect = manifest.document.metadata.resource_version;
        let change = Change {
            custom: manifest.custom,
            manager: Some(manager_or(&request.field_manager, "sampan-replace")),
            expect,
            dry_run: request.dry_run,
            warnings: manifest.warnings,
            ..Change::new(manifest.key, verb)
        };
        self.change(who, change, |stored| {
            custom::require_revision(&manifest.document)?;
            if request.status {
                let mut next = Document::from(stored);
                next.take_from(&manifest.document, "status");
                Ok(next)
            } else {
                Ok(manifest.document.clone())
            }
        })
        .await
    }

    pub(super) async fn patch(&self, who: &Identity, request: &rpc::PatchRequest) -> Written {
        let (key, custom) = self.kinds.resolve_key(request.key.as_ref()).await?;
        request_span::record_object(&key);

        let verb = if request.status {
            Verb::UpdateStatus
        } else {
            Verb::Patch
        };
        let subresource = Some(&request.subresource).filter(|name| !name.is_empty());
        let subresource = subresource.map(|name| Subresource::named(name, &key, custom.as_ref()));
        let change = Change {
            subresource: subresource.transpose()?,
            manager: Some(manager_or(&request.field_manager, "sampan-patch")),
            expect: request.expect,
            dry_run: request.dry_run,
            warnings: custom.iter().filter_map(KindVersion::deprecation).collect(),
            custom,
            unknown: request.field_validation(),
            ..Change::new(key, verb)
        };
        change.authorize(who, &self.replica.shared_snapshot())?;

        check_depth(&request.patch)?;
        let patch = Patch::read(request.r#type(), &request.patch)?;

        if let Some(subresource) = change.subresource {
            return self.patch_subresource(who, change, subresource, &patch).await;
        }
        let next = |stored: &Object| document_of(patch.apply(stored.kind_info().ok(), stored.to_value())?);
        self.change(who, change, next).await
    }

    /// Changes an existing object. Retries on a conflict, unless the caller expects a revision.
    pub(super) async fn change<T: Into<Document>>(
        &self,
        who: &Identity,
        change: Change<'_>,
        next: impl Fn(&Object) -> Result<T, ApiError> + Sync,
    ) -> Written {
        let bytes = self
            .replica
            .shared_snapshot()
            .get(&change.key)
            .map_or(0, |stored| stored.weight());
        let next = |stored: &Object| next(stored).map(T::into);
        let key = change.key.clone();
        // `next` is passed as `dyn`, so the large future is compiled and type-checked once, not for each caller.
        let written = offload(bytes, self.change_by(who, change, &next).boxed()).await;
        written.map_err(|error| name_if_too_large(&key, error))
    }

    async fn change_by(
        &self,
        who: &Identity,
        change: Change<'_>,
        next: &(dyn Fn(&Object) -> Result<Document, ApiError> + Sync),
    ) -> Written {
        let key = &change.key;
        let custom = change.custom.as_ref();
        let hooks = hooks::of(&key.resource);
        hooks.prepare(&*self.plugins).await?;

        let mut attempt = 0;
        loop {
            attempt += 1;
            let state = self.replica.shared_snapshot();
            change.authorize(who, &state)?;

            let stored = state.require(key)?;
            let stored = self.kinds.view(custom, stored).await?;
            let mut next = next(&stored)?;
            let mut warnings = change.warnings_about(&stored, &next)?;
            change.check_revision(&stored, &next)?;

            let before = keep_stored_fields(&change, hooks, &stored, &mut next);
            let request = Request::update(who, key, change.part(), &stored, change.dry_run);
            let reset = |next: &mut Document| change.reset_protected_fields(&stored, next);
            self.admit_update(request, &before, &mut next, &reset, &state, &mut warnings)
                .await?;

            let mut next = next.into_object();
            authorization::check_content(who, key, Some(&stored), &next, &state)?;
            self.record_manager(&change, &stored, &mut next)?;
            let further = hooks.further_writes(&*self.plugins, key, Some(&stored), &next).await?;

            if change.dry_run {
                let is_same = *stored == next;
                let outcome = if is_same {
                    Outcome::Unchanged
                } else {
                    Outcome::Configured
                };
                return Ok(response(key, Some(&next), outcome, warnings));
            }

            self.kinds.to_storage(custom, &mut next).await?;
            // The removal of the last finalizer leaves no object to answer with.
            let last = stored.metadata.deletion_timestamp.is_some().then(|| next.clone());
            let mut plan = change.plan(&stored, next);
            plan.writes.extend(further);

            match self.replica.commit_one(plan).await {
                // Retried on the new state; if the caller expects a revision, that attempt returns the conflict.
                Err(error) if error.reason == Reason::Conflict && attempt < ATTEMPTS => {}
                Err(error) if service::was_taken(&error) && attempt < ATTEMPTS => {}
                Err(error) => return Err(error),
                Ok(committed) => {
                    let response = changed(key, &stored, last.as_ref(), &committed, warnings);
                    return self.kinds.view_response(custom, response).await;
                }
            }
        }
    }

    /// Gives the changed fields to the manager of a change.
    fn record_manager(&self, change: &Change<'_>, stored: &Object, next: &mut Object) -> Result<(), ApiError> {
        let custom = change.custom.as_ref();
        if let Some(manager) = change.manager {
            let now = Timestamp::from_millis(self.replica.now_millis());
            field_manager::record_update(custom, stored, next, manager, now)?;
        } else if !change.is_of_status() {
            field_manager::keep_times(custom, stored, next);
        }
        Ok(())
    }
}

/// Adds the object to an error about a size. The checks of sizes see only a text, and a command may change many objects.
fn name_if_too_large(key: &Key, mut error: ApiError) -> ApiError {
    if error.reason == Reason::TooLarge && !error.message.contains(&format!("\"{}\"", key.name)) {
        error.message = format!("{key}: {}", error.message);
    }
    error
}

/// Gives `next` the stored fields that it omits or may not change. Returns the stored object as admission sees it.
fn keep_stored_fields(change: &Change<'_>, hooks: &Hooks, stored: &Object, next: &mut Document) -> Document {
    if next.metadata.namespace.is_empty() {
        next.metadata.namespace.clone_from(&stored.metadata.namespace);
    }

    let mut before = Document::from(stored);
    (hooks.mask_stored)(change, &mut before, next);

    let strategy = strategy_of(&change.key.resource);
    (strategy.keep_omitted)(&before, next);
    if change.subresource.is_none() {
        (strategy.keep_protected)(Some(&before), next);
    }
    before
}
