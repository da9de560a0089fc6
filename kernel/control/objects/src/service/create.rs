//! The steps of a call that creates an object. An apply of a new object joins them in [`Writer::create_object`].
use super::{
    ATTEMPTS, Writer, Written,
    hooks::{self, Origin},
    manifest::Manifest,
    response::{response, written},
    rights,
};
use crate::request_span;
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
use sampan_kinds::{service, strategy_of};
use sampan_patch::field_manager;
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
        self.record_first_manager(request, &mut manifest)?;
        self.create_object(who, manifest, request.dry_run).await
    }

    /// Gives the fields of a new object to the request's manager, unless that record would make the object too large.
    fn record_first_manager(&self, request: &rpc::CreateRequest, manifest: &mut Manifest) -> Result<(), ApiError> {
        if request.field_manager.is_empty() {
            return Ok(());
        }

        let document = &mut manifest.document;
        let now = Timestamp::from_millis(self.replica.now_millis());
        field_manager::record_creation(manifest.custom.as_ref(), document, &request.field_manager, now)?;
        if request.json.len() > SMALL_REQUEST_BYTES && document.to_object().weight() > MAX_OBJECT_BYTES {
            document.metadata.managed_fields.clear();
        }
        Ok(())
    }

    /// Admits and commits a new object; retries if an address or a node port was taken, or a slot changed, meanwhile.
    pub(super) async fn create_object(&self, who: &Identity, manifest: Manifest, dry_run: bool) -> Written {
        let Manifest {
            key,
            custom,
            mut document,
            mut warnings,
            restores,
        } = manifest;
        let strategy = strategy_of(&key.resource);
        let hooks = hooks::of(&key.resource);
        let has_further = hooks.further_writes.is_some();

        hooks.prepare(&*self.plugins).await?;
        (strategy.keep_protected)(None, &mut document);

        let mut attempt = 0;
        let committed = loop {
            attempt += 1;
            let may_retry = (strategy.allocates || has_further) && attempt < ATTEMPTS;
            let mut next = if may_retry {
                document.clone()
            } else {
                std::mem::take(&mut document)
            };

            let request = Request::create(who, &key, dry_run);
            let key = self.admit_creation(request, &mut next, &mut warnings).await?;
            if let Some(initialize) = strategy.initialize_status {
                let state = self.replica.shared_snapshot();
                initialize(&key, &mut next, &state, self.replica.now_millis());
            }
            let mut object = next.into_object();
            if let (Some(custom), Some(deleted)) = (&custom, &restores) {
                sampan_custom::objects::succeed(custom, deleted, &mut object)?;
            }
            let further = hooks.further_writes(&*self.plugins, &key, None, &object).await?;

            if dry_run {
                would_create(&self.replica, &key, &mut object)?;
                return Ok(response(&key, Some(&object), Outcome::Created, warnings));
            }

            self.kinds.to_storage(custom.as_ref(), &mut object).await?;
            let mut plan = Plan::from(Write::new(key, Operation::Create(object)));
            plan.writes.extend(further);

            match self.replica.commit_one(plan).await {
                Err(error) if may_retry && has_further && error.reason == Reason::Conflict => {}
                Err(error) if may_retry && service::was_taken(&error) => {}
                committed => break committed?,
            }
        };

        let missing = || ApiError::internal(format!("the result for {key} is missing"));
        let (key, object) = written(&committed).ok_or_else(missing)?;
        let response = response(key, object.map(|object| &**object), Outcome::Created, warnings);
        self.kinds.view_response(custom.as_ref(), response).await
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
