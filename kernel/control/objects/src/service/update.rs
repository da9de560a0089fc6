//! Creates, replaces and patches objects.
use super::{
    ATTEMPTS, Writer, Written,
    admission::Manifest,
    change::{Change, manager_or},
    hooks::{self, Origin},
    response::{changed, response, written},
    rights,
    subresources::Subresource,
};
use crate::{offload::offload, request_span};
use futures::FutureExt;
use sampan_admission::Request;
use sampan_api::{
    ApiError, Key, MAX_OBJECT_BYTES, Object, Operation, Plan, Reason, Write,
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
use sampan_replica::ReplicaHandle;
use sampan_state::{names, would_admit};

/// Size of a request below which its object is within the limit even with the record of its manager.
const SMALL_REQUEST_BYTES: usize = MAX_OBJECT_BYTES / 64;

impl Writer {
    pub(super) async fn create(&self, who: &Identity, request: &rpc::CreateRequest) -> Written {
        if !request.subresource.is_empty() {
            return self.create_subresource(who, request).await;
        }
        let key = self.key_of_manifest(&request.json, &request.default_namespace).await?;
        request_span::record_object(&key);
        authorization::check(who, Verb::Create, &key, &self.replica.shared_snapshot())?;
        if hooks::of(&key.resource).origin == Origin::Review {
            return self.review(who, key, request).boxed().await;
        }
        let mut manifest = self
            .read_manifest(&request.json, &request.default_namespace, request.field_validation())
            .await?;
        rights::authorize_creation(&self.replica, who, &manifest.key, &manifest.document)?;
        manifest.prepare_creation();
        let document = &mut manifest.document;
        if !request.field_manager.is_empty() {
            let now = Timestamp::from_millis(self.replica.now_millis());
            field_manager::record_creation(manifest.custom.as_ref(), document, &request.field_manager, now)?;
            if request.json.len() > SMALL_REQUEST_BYTES && document.to_object().weight() > MAX_OBJECT_BYTES {
                document.metadata.managed_fields.clear();
            }
        }
        self.create_object(who, manifest, request.dry_run).await
    }

    /// Completes, checks and writes a new object; retries if an address or a node port was taken, or a slot changed, meanwhile.
    pub(super) async fn create_object(&self, who: &Identity, manifest: Manifest, dry_run: bool) -> Written {
        let Manifest {
            key,
            custom,
            mut document,
            mut warnings,
        } = manifest;
        let (strategy, hooks) = (strategy_of(&key.resource), hooks::of(&key.resource));
        hooks.prepare(&*self.plugins).await?;
        (strategy.keep_protected)(None, &mut document);
        let mut attempt = 0;
        let committed = loop {
            attempt += 1;
            let has_further = hooks.further_writes.is_some();
            let may_retry = (strategy.allocates || has_further) && attempt < ATTEMPTS;
            let mut next = if may_retry {
                document.clone()
            } else {
                std::mem::take(&mut document)
            };
            let key = self
                .admit_creation(Request::create(who, &key, dry_run), &mut next, &mut warnings)
                .await?;
            if let Some(initialize) = strategy.initialize_status {
                initialize(
                    &key,
                    &mut next,
                    &self.replica.shared_snapshot(),
                    self.replica.now_millis(),
                );
            }
            let mut object = next.into_object();
            let further = hooks.further_writes(&*self.plugins, &key, None, &object).await?;
            if dry_run {
                would_create(&self.replica, &key, &mut object)?;
                return Ok(response(&key, Some(&object), Outcome::Created, warnings));
            }
            self.kinds.to_storage(custom.as_ref(), &mut object).await?;
            let mut plan = Plan::from(Write::new(key.clone(), Operation::Create(object)));
            plan.writes.extend(further);
            match self.replica.commit_one(plan).await {
                Err(error) if may_retry && has_further && error.reason == Reason::Conflict => {}
                Err(error) if may_retry && service::was_taken(&error) => {}
                committed => break committed?,
            }
        };
        match written(&committed) {
            Some((key, object)) => {
                let response = response(key, object.map(|object| &**object), Outcome::Created, warnings);
                self.kinds.view_response(custom.as_ref(), response).await
            }
            None => Err(ApiError::internal(format!("the result for {key} is missing"))),
        }
    }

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
        // `next` is passed as `dyn`, so the large future is compiled and type-checked once, not for each caller.
        offload(bytes, self.change_by(who, change, &next).boxed()).await
    }

    async fn change_by(
        &self,
        who: &Identity,
        change: Change<'_>,
        next: &(dyn Fn(&Object) -> Result<Document, ApiError> + Sync),
    ) -> Written {
        let Change {
            manager,
            expect,
            dry_run,
            ..
        } = change;
        let (key, custom) = (change.key.clone(), change.custom.as_ref());
        let (strategy, hooks) = (strategy_of(&key.resource), hooks::of(&key.resource));
        hooks.prepare(&*self.plugins).await?;
        let mut attempt = 0;
        loop {
            attempt += 1;
            let state = self.replica.shared_snapshot();
            change.authorize(who, &state)?;
            let stored = state.require(&key)?;
            let stored = self.kinds.view(custom, stored).await?;
            let mut next = next(&stored)?;
            if let Some(custom) = custom {
                next.edit_object(|next| custom::reset_protected_fields(custom, change.is_of_status(), &stored, next))?;
            }
            let mut warnings = change.warnings_about(&stored, &next)?;
            let named = next.metadata.resource_version;
            let expect = if expect == 0 { named } else { expect };
            if ![0, stored.metadata.resource_version].contains(&expect) {
                return Err(ApiError::conflict(&key, expect, stored.metadata.resource_version));
            }
            if next.metadata.namespace.is_empty() {
                next.metadata.namespace.clone_from(&stored.metadata.namespace);
            }
            let request = Request::update(who, &key, change.part(), &stored, dry_run);
            let mut before = Document::from(&*stored);
            (hooks.mask_stored)(&change, &mut before, &next);
            (strategy.keep_omitted)(&before, &mut next);
            if change.subresource.is_none() {
                (strategy.keep_protected)(Some(&before), &mut next);
            }
            self.admit_update(request, &before, &mut next, &state, &mut warnings)
                .await?;
            let mut next = next.into_object();
            authorization::check_content(who, &key, Some(&stored), &next, &state)?;
            if let Some(manager) = manager {
                let now = Timestamp::from_millis(self.replica.now_millis());
                field_manager::record_update(custom, &stored, &mut next, manager, now)?;
            } else if !change.is_of_status() {
                field_manager::keep_times(custom, &stored, &mut next);
            }
            let further = hooks.further_writes(&*self.plugins, &key, Some(&stored), &next).await?;
            if dry_run {
                let same = *stored == next;
                let outcome = if same { Outcome::Unchanged } else { Outcome::Configured };
                return Ok(response(&key, Some(&next), outcome, warnings));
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
                    let response = changed(&key, &stored, last.as_ref(), &committed, warnings);
                    return self.kinds.view_response(custom, response).await;
                }
            }
        }
    }
}

/// Checks in a dry run what a commit would refuse, and adds the metadata that it would set.
fn would_create(replica: &ReplicaHandle, key: &Key, object: &mut Object) -> Result<(), ApiError> {
    let state = replica.shared_snapshot();
    if !key.name.is_empty() && state.get(key).is_some() {
        return Err(ApiError::already_exists(key));
    }
    let namespace = Key::new("namespaces", "", &key.namespace);
    if !key.namespace.is_empty() && state.get(&namespace).is_none() {
        return Err(ApiError::not_found(&namespace));
    }
    let now = replica.now_millis();
    object.metadata.uid = names::uid(rand::random(), state.revision(), 0);
    object.metadata.creation_timestamp = Some(Timestamp::from_millis(now));
    object.metadata.generation = 1;
    would_admit(&state, key, object, now)
}
