//! The server's part in the reads and plans of controllers and schedulers: documents that are not stored, validation, and admission.
mod discovery;
mod pages;
mod settings;
mod tls_secrets;

pub use settings::PodGcConfig;

use crate::{
    pod_metrics::{SampleStore, custom_target},
    rollouts::TrialStore,
};
use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use sampan_admission::{Admission, Author, Chain};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Write,
    plugin::{BuiltinPlugin, SlotGrants, World},
    pod_model::well_known::SERVER_PROGRESS,
    service_account,
    time::Timestamp,
};
use sampan_auth::{
    authentication::groups_in,
    pki::{AUTHENTICATED, Identity},
};
use sampan_objects::{admit_controller_plan, applying};
use sampan_plugin_host::{ControlPlane, Documents, ReviewResult};
use sampan_state::Snapshot;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, OnceLock, Weak, mpsc},
    time::Duration,
};
use tokio::{runtime::Handle, task::AbortHandle};

/// The slot whose changes of replicas are writes of the subresource `scale`, as those of Kubernetes' autoscaler are.
pub const AUTOSCALER: &str = "autoscaler";

/// The user of Kubernetes' scheduler.
static SCHEDULER: LazyLock<Identity> =
    LazyLock::new(|| Identity::new("system:kube-scheduler".to_owned(), vec![AUTHENTICATED.to_owned()]));

pub struct ControllerApi {
    /// The metrics that controllers can read.
    pub samples: Arc<SampleStore>,
    /// The answers of the pods on trial. A fork has none, since its pods are ideal.
    pub trials: Arc<TrialStore>,
    settings: Arc<Object>,
    slot_grants: BTreeMap<&'static str, SlotGrants>,
    /// The admission chain that reviews plans, and its runtime. Plans wait until it is set; with `None` they need
    /// no review.
    reviewer: OnceLock<Option<(Weak<Admission>, Handle)>>,
    /// Set in a fork, whose thread makes each review itself, and gives it up when this future ends.
    gives_up: Option<GiveUp>,
    /// A fork has none.
    server_progress: Option<ServerProgress>,
}

pub type ServerProgress = Arc<dyn Fn(&Snapshot) -> Object + Send + Sync>;

pub type GiveUp = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

impl ControllerApi {
    pub fn new(event_ttl: Duration, pod_gc: PodGcConfig, builtins: &[BuiltinPlugin]) -> Self {
        let controllers = builtins.iter().filter(|builtin| builtin.world == World::Controller);
        ControllerApi {
            samples: Arc::default(),
            trials: Arc::default(),
            settings: Arc::new(settings::document(event_ttl, pod_gc)),
            slot_grants: controllers.map(|builtin| (builtin.slot, builtin.slot_grants)).collect(),
            reviewer: OnceLock::new(),
            gives_up: None,
            server_progress: None,
        }
    }

    /// Lets controllers read the progress of the servers.
    pub fn with_server_progress(self, document: ServerProgress) -> Self {
        ControllerApi {
            server_progress: Some(document),
            ..self
        }
    }

    /// Returns the same for a fork of the state, without a reviewer.
    pub fn fork(&self, gives_up: GiveUp) -> Self {
        ControllerApi {
            samples: self.samples.clone(),
            trials: Arc::default(),
            settings: self.settings.clone(),
            slot_grants: self.slot_grants.clone(),
            reviewer: OnceLock::new(),
            gives_up: Some(gives_up),
            server_progress: None,
        }
    }

    /// Sets the chain that reviews plans. It calls plugins, so it exists only after the controllers have started.
    pub fn set_reviewer(&self, admission: &Arc<Admission>) {
        self.reviewer
            .get_or_init(|| Some((Arc::downgrade(admission), Handle::current())));
    }

    fn grants(&self, slot: &str) -> SlotGrants {
        self.slot_grants.get(slot).copied().unwrap_or_default()
    }

    fn spawn_review(&self, runtime: &Handle, review: BoxFuture<'static, ()>) -> AbortHandle {
        let Some(gives_up) = &self.gives_up else {
            return runtime.spawn(review).abort_handle();
        };
        runtime.block_on(futures::future::select(review, gives_up()));
        runtime.spawn(async {}).abort_handle()
    }

    #[cfg(test)]
    pub fn without_review() -> Arc<Self> {
        Arc::new(ControllerApi {
            samples: Arc::default(),
            trials: Arc::default(),
            settings: Arc::default(),
            slot_grants: BTreeMap::new(),
            reviewer: OnceLock::from(None),
            gives_up: None,
            server_progress: None,
        })
    }
}

/// Changes a validated write as the grants of its slot say.
fn apply_grants(grants: &SlotGrants, write: &mut Write) {
    let resource = &*write.key.resource;
    match &mut write.operation {
        Operation::Delete(deletion) => deletion.final_ = grants.force_delete.contains(&resource),
        Operation::Merge(patch) if grants.keep_field_managers.contains(&resource) => {
            if let Some(Value::Object(metadata)) = patch.get_mut("metadata") {
                metadata.remove("managedFields");
            }
        }
        _ => {}
    }
}

/// Returns the user that a slot's controller has in Kubernetes, since policies exempt controllers by it.
pub fn identity(slot: &str) -> Identity {
    let user = service_account::user("kube-system", &format!("{slot}-controller"));
    Identity::new(user, groups_in("kube-system"))
}

pub fn author<'a>(slot: &str, who: &'a Identity) -> Author<'a> {
    match slot {
        AUTOSCALER => Author::autoscaler(who),
        _ => Author::controller(who),
    }
}

impl ControlPlane for ControllerApi {
    fn documents(&self) -> Documents {
        let samples = self.samples.snapshot();
        let answers = self.trials.documents();
        let own_settings = self.settings.clone();
        let server_progress = self.server_progress.clone();
        let progress = OnceLock::new();
        Box::new(move |key, state| {
            if let Some(document) = server_progress.as_ref().filter(|_| &*key.resource == SERVER_PROGRESS) {
                return Some(progress.get_or_init(|| Arc::new(document(state))).clone());
            }
            discovery::document(key, state)
                .or_else(|| samples.get(key).cloned())
                .or_else(|| answers.get(key).cloned())
                .or_else(|| (&*key.resource == settings::RESOURCE).then(|| own_settings.clone()))
                .or_else(|| pages::document(key, state))
                .or_else(|| tls_secrets::document(key, state))
                .or_else(|| custom_target::document(key, state))
        })
    }

    fn key_of(&self, manifest: &Object, state: &Snapshot) -> Result<Key, ApiError> {
        applying::key_of(manifest, state)
    }

    fn apply(
        &self,
        author: &str,
        key: &Key,
        manifest: &[u8],
        state: &Snapshot,
        now_ms: u64,
    ) -> Result<Option<Write>, ApiError> {
        applying::write(author, key, manifest, state, Timestamp::from_millis(now_ms))
    }

    fn seed(&self) -> [u8; 32] {
        rand::random()
    }

    fn complete(&self, slot: &str, writes: &mut Vec<Write>, state: &Snapshot) -> Result<(), ApiError> {
        admit_controller_plan(writes, state)?;
        let grants = self.grants(slot);
        writes.iter_mut().for_each(|write| apply_grants(&grants, write));
        writes.extend(sampan_auth::revocation::for_deletions(writes, state, 0)?);
        Ok(())
    }

    fn needs_review(&self, slot: &str, writes: &[Write], state: &Snapshot) -> bool {
        let applies = |admission: Arc<Admission>| {
            admission
                .chain(state)
                .applies_to_plan(author(slot, &identity(slot)), writes)
        };
        // No plan may pass unreviewed because the server has stopped.
        let reviewer = self.reviewer.wait().as_ref();
        reviewer.is_some_and(|(admission, _)| admission.upgrade().is_none_or(applies))
    }

    fn start_review(
        &self,
        slot: &str,
        mut writes: Vec<Write>,
        state: Snapshot,
        drops_pods: bool,
        done: Box<dyn FnOnce(ReviewResult) + Send>,
    ) -> Option<AbortHandle> {
        let (admission, runtime) = self.reviewer.wait().as_ref()?;
        let admission = admission.upgrade()?;
        let slot = slot.to_owned();
        let review = async move {
            let who = identity(&slot);
            let result = admission
                .chain(&state)
                .admit_plan(author(&slot, &who), &mut writes, drops_pods)
                .await;
            done(result.map(|refusal| (writes, refusal)));
        };
        Some(self.spawn_review(runtime, review.boxed()))
    }

    fn review_placements(&self, plans: &[Plan], state: &Snapshot) -> Option<Vec<Result<Plan, ApiError>>> {
        let (admission, runtime) = self.reviewer.wait().as_ref()?;
        let unreviewed = || vec![Err(ApiError::unavailable("the review of the decision has not ended")); plans.len()];
        let Some(admission) = admission.upgrade() else {
            return Some(unreviewed());
        };
        let writes = plans.iter().flat_map(|plan| &plan.writes);
        if !admission
            .chain(state)
            .applies_to_any(Author::controller(&SCHEDULER), writes)
        {
            return None;
        }

        let (done, reviewed) = mpsc::channel();
        let plans = plans.to_vec();
        let state = state.clone();
        let review = async move {
            let chain = admission.chain(&state);
            let reviews = Vec::from_iter(plans.into_iter().map(|plan| admit_placement(&chain, plan).boxed()));
            // The receiver waits for this.
            let _ = done.send(join_all(reviews).await);
        };
        self.spawn_review(runtime, review.boxed());
        Some(reviewed.recv().unwrap_or_else(|_| unreviewed()))
    }
}

async fn admit_placement(chain: &Chain<'_>, mut plan: Plan) -> Result<Plan, ApiError> {
    chain
        .admit_plan(Author::controller(&SCHEDULER), &mut plan.writes, false)
        .await?;
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{kinds, plan::Deletion};
    use sampan_builtin::DECLARED;

    #[test]
    fn a_deletion_is_final_only_if_its_slot_has_the_grant_for_its_resource() {
        let api = ControllerApi::new(Duration::ZERO, PodGcConfig::default(), DECLARED);
        let is_final = |slot: &str, resource: &str| {
            let key = Key::new(resource, "default", "a");
            let mut writes = vec![Write::new(key, Operation::Delete(Deletion::default()))];
            api.complete(slot, &mut writes, &Snapshot::default()).unwrap();
            matches!(&writes[0].operation, Operation::Delete(deletion) if deletion.final_)
        };
        assert!(is_final("pod-gc", "pods") && is_final("event-expiry", "events"));
        assert!(!is_final("pod-gc", "events") && !is_final("replicaset", "pods") && !is_final("mine", "pods"));
    }

    #[test]
    fn the_grants_of_slots_name_known_resources() {
        for grants in DECLARED.iter().map(|builtin| builtin.slot_grants) {
            for resource in [grants.force_delete, grants.keep_field_managers].concat() {
                assert!(kinds::of_resource(resource).is_some(), "{resource}");
            }
        }
    }
}
