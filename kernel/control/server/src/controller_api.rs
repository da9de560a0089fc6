//! The server's part in the reads and plans of controllers: documents that are not stored, validation, and admission.
mod discovery;
mod released_slices;
mod tls_secrets;

use crate::{
    api_server::{ApiServer, admit_controller_plan},
    pod_metrics::{SampleStore, custom_target},
};
use sampan_admission::Author;
use sampan_api::{ApiError, Write};
use sampan_auth::pki::Identity;
use sampan_plugin_host::{ControlPlane, Documents, ReviewResult};
use sampan_state::Snapshot;
use std::sync::{Arc, OnceLock, Weak};
use tokio::{runtime::Handle, task::AbortHandle};

#[derive(Default)]
pub struct ControllerApi {
    /// The metrics that controllers can read.
    pub samples: Arc<SampleStore>,
    /// The server whose admission chain reviews plans, and its runtime. Plans wait until it is set; with `None` they need
    /// no review.
    reviewer: OnceLock<Option<(Weak<ApiServer>, Handle)>>,
}

impl ControllerApi {
    /// Sets the server that reviews plans. It owns the controllers, so it exists only after they have started.
    pub fn set_reviewer(&self, api: &Arc<ApiServer>) {
        self.reviewer
            .get_or_init(|| Some((Arc::downgrade(api), Handle::current())));
    }

    #[cfg(test)]
    pub fn without_review() -> Arc<Self> {
        Arc::new(ControllerApi {
            samples: Arc::default(),
            reviewer: OnceLock::from(None),
        })
    }
}

/// Returns the user that a slot's controller has in Kubernetes, since policies exempt controllers by it.
fn identity(slot: &str) -> Identity {
    let groups = [
        "system:serviceaccounts",
        "system:serviceaccounts:kube-system",
        "system:authenticated",
    ];
    let user = format!("system:serviceaccount:kube-system:{slot}-controller");
    Identity::new(user, groups.map(str::to_owned).into())
}

impl ControlPlane for ControllerApi {
    fn documents(&self) -> Documents {
        let samples = self.samples.snapshot();
        Box::new(move |key, state| {
            discovery::document(key, state)
                .or_else(|| samples.get(key).cloned())
                .or_else(|| tls_secrets::document(key, state))
                .or_else(|| custom_target::document(key, state))
        })
    }

    fn complete(&self, writes: &mut Vec<Write>, state: &Snapshot) -> Result<(), ApiError> {
        admit_controller_plan(writes, state)?;
        released_slices::replace_current(writes, state);
        Ok(())
    }

    fn needs_review(&self, slot: &str, writes: &[Write], state: &Snapshot) -> bool {
        let applies = |api: Arc<ApiServer>| {
            api.admission
                .chain(state)
                .applies_to_plan(Author::controller(&identity(slot)), writes)
        };
        // No plan may pass unreviewed because the server has stopped.
        let reviewer = self.reviewer.wait().as_ref();
        reviewer.is_some_and(|(api, _)| api.upgrade().is_none_or(applies))
    }

    fn start_review(
        &self,
        slot: &str,
        mut writes: Vec<Write>,
        state: Snapshot,
        drops_pods: bool,
        done: Box<dyn FnOnce(ReviewResult) + Send>,
    ) -> Option<AbortHandle> {
        let (api, runtime) = self.reviewer.wait().as_ref()?;
        let (api, who) = (api.upgrade()?, identity(slot));
        let task = runtime.spawn(async move {
            let author = Author::controller(&who);
            let result = api
                .admission
                .chain(&state)
                .admit_plan(author, &mut writes, drops_pods)
                .await;
            done(result.map(|refusal| (writes, refusal)));
        });
        Some(task.abort_handle())
    }
}
