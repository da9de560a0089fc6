//! The server's part in the reads and plans of controllers: documents that are not stored, validation, and admission.
mod discovery;
mod pages;
mod released_slices;
mod settings;
mod tls_secrets;

pub use settings::PodGcConfig;

use crate::api_server::admit_controller_plan;
use sampan_admission::{Admission, Author};
use sampan_api::{ApiError, Object, Operation, Write, service_account};
use sampan_auth::{authentication::groups_in, pki::Identity};
use sampan_plugin_host::{ControlPlane, Documents, ReviewResult};
use sampan_pod_metrics::{SampleStore, custom_target};
use sampan_state::Snapshot;
use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::{runtime::Handle, task::AbortHandle};

/// Slots whose deletions of a resource are final ([`sampan_api::plan::Deletion`]). The contract has no such option.
const FINAL_DELETIONS: &[(&str, &str)] = &[("event-expiry", "events"), ("pod-gc", "pods")];

pub struct ControllerApi {
    /// The metrics that controllers can read.
    pub samples: Arc<SampleStore>,
    settings: Arc<Object>,
    /// The admission chain that reviews plans, and its runtime. Plans wait until it is set; with `None` they need
    /// no review.
    reviewer: OnceLock<Option<(Weak<Admission>, Handle)>>,
}

impl ControllerApi {
    pub fn new(event_ttl: Duration, pod_gc: PodGcConfig) -> Self {
        ControllerApi {
            samples: Arc::default(),
            settings: Arc::new(settings::document(event_ttl, pod_gc)),
            reviewer: OnceLock::new(),
        }
    }

    /// Sets the chain that reviews plans. It calls plugins, so it exists only after the controllers have started.
    pub fn set_reviewer(&self, admission: &Arc<Admission>) {
        self.reviewer
            .get_or_init(|| Some((Arc::downgrade(admission), Handle::current())));
    }

    #[cfg(test)]
    pub fn without_review() -> Arc<Self> {
        Arc::new(ControllerApi {
            samples: Arc::default(),
            settings: Arc::default(),
            reviewer: OnceLock::from(None),
        })
    }
}

/// Returns the user that a slot's controller has in Kubernetes, since policies exempt controllers by it.
fn identity(slot: &str) -> Identity {
    let user = service_account::user("kube-system", &format!("{slot}-controller"));
    Identity::new(user, groups_in("kube-system"))
}

impl ControlPlane for ControllerApi {
    fn documents(&self) -> Documents {
        let (samples, own_settings) = (self.samples.snapshot(), self.settings.clone());
        Box::new(move |key, state| {
            discovery::document(key, state)
                .or_else(|| samples.get(key).cloned())
                .or_else(|| (&*key.resource == settings::RESOURCE).then(|| own_settings.clone()))
                .or_else(|| pages::document(key, state))
                .or_else(|| tls_secrets::document(key, state))
                .or_else(|| custom_target::document(key, state))
        })
    }

    fn complete(&self, slot: &str, writes: &mut Vec<Write>, state: &Snapshot) -> Result<(), ApiError> {
        admit_controller_plan(writes, state)?;
        released_slices::replace_current(writes, state);
        for write in writes.iter_mut() {
            if let Operation::Delete(deletion) = &mut write.operation {
                deletion.final_ = FINAL_DELETIONS.contains(&(slot, &*write.key.resource));
            }
        }
        writes.extend(sampan_auth::revocation::for_deletions(writes, state, 0)?);
        Ok(())
    }

    fn needs_review(&self, slot: &str, writes: &[Write], state: &Snapshot) -> bool {
        let applies = |admission: Arc<Admission>| {
            admission
                .chain(state)
                .applies_to_plan(Author::controller(&identity(slot)), writes)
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
        let (admission, who) = (admission.upgrade()?, identity(slot));
        let task = runtime.spawn(async move {
            let author = Author::controller(&who);
            let result = admission
                .chain(&state)
                .admit_plan(author, &mut writes, drops_pods)
                .await;
            done(result.map(|refusal| (writes, refusal)));
        });
        Some(task.abort_handle())
    }
}
