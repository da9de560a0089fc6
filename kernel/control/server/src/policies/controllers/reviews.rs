//! Passes the plans of a controller through the admission chain. A review runs as a task of its own, since a webhook may take
//! long: only the plan's key waits for it.
use super::{ControllerLoop, slot_controller::Settings};
use crate::{
    api_server::{ApiServer, Author},
    pki::Identity,
};
use parking_lot::Mutex;
use sampan_api::{ApiError, Key};
use sampan_sandbox::controller::ControllerPlan;
use sampan_state::Snapshot;
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
    time::Instant,
};
use tokio::{runtime::Handle, sync::Notify, task::AbortHandle};

/// The server whose chain reviews plans, and its runtime. It is set right after the policies have started.
pub type Reviewer = Arc<OnceLock<(Weak<ApiServer>, Handle)>>;

/// A reviewed plan, and the result of `admit_plan`.
type Reviewed = (Key, ControllerPlan, Result<Option<ApiError>, ApiError>);

#[derive(Default)]
struct Finished {
    plans: Mutex<Vec<Reviewed>>,
    added: Notify,
}

struct Running {
    task: AbortHandle,
    /// True if the key was due again meanwhile.
    is_outdated: bool,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub struct Reviews {
    reviewer: Option<Reviewer>,
    who: Arc<Identity>,
    running: HashMap<Key, Running>,
    finished: Arc<Finished>,
}

impl Reviews {
    /// A controller has the name that it has in Kubernetes, since policies exempt controllers by it.
    pub fn new(slot: &str, reviewer: Option<Reviewer>) -> Self {
        let groups = [
            "system:serviceaccounts",
            "system:serviceaccounts:kube-system",
            "system:authenticated",
        ];
        let user = format!("system:serviceaccount:kube-system:{slot}-controller");
        Reviews {
            reviewer,
            who: Arc::new(Identity::new(user, groups.map(str::to_owned).into())),
            running: HashMap::new(),
            finished: Arc::default(),
        }
    }

    pub fn cancel_all(&mut self) {
        self.running.clear();
        self.finished = Arc::default();
    }

    /// Returns whether a key has a plan in review. It is then reconciled again after that plan.
    pub fn defers(&mut self, key: &Key) -> bool {
        self.running
            .get_mut(key)
            .map(|running| running.is_outdated = true)
            .is_some()
    }

    pub fn has_finished(&self) -> bool {
        !self.running.is_empty() && !self.finished.plans.lock().is_empty()
    }

    pub async fn finishing(&self) {
        self.finished.added.notified().await;
    }
}

impl ControllerLoop {
    /// Returns a plan that needs no review, or starts its review.
    pub(super) fn unless_reviewed(
        &mut self,
        key: &Key,
        mut plan: ControllerPlan,
        state: &Snapshot,
    ) -> Option<ControllerPlan> {
        let Some((api, runtime)) = self
            .reviews
            .reviewer
            .as_ref()
            .filter(|_| !plan.writes.is_empty())
            .map(|reviewer| reviewer.wait())
        else {
            return Some(plan);
        };
        let (api, who) = (api.upgrade()?, self.reviews.who.clone());
        if !api.chain(state).applies_to_plan(Author::controller(&who), &plan.writes) {
            return Some(plan);
        }
        // Built-in controllers count their pods anew in each call; the plans of others stay whole, as the contract promises.
        let is_builtin = self
            .adopted
            .as_ref()
            .is_some_and(|(_, member)| Settings::of_member(member, state).limits.is_none());
        let (finished, state, own_key) = (self.reviews.finished.clone(), state.clone(), key.clone());
        let task = runtime.spawn(async move {
            let (author, mut writes) = (Author::controller(&who), plan.writes.clone());
            let result = api.chain(&state).admit_plan(author, &mut writes, is_builtin).await;
            if result.is_ok() {
                plan.writes = writes;
            }
            finished.plans.lock().push((own_key, plan, result));
            finished.added.notify_one();
        });
        self.reviews.running.insert(
            key.clone(),
            Running {
                task: task.abort_handle(),
                is_outdated: false,
            },
        );
        None
    }

    /// Commits the plans whose reviews have ended.
    pub(super) fn commit_reviewed(&mut self, term: u64) {
        if !self.reviews.has_finished() {
            return;
        }
        let finished = std::mem::take(&mut *self.reviews.finished.plans.lock());
        let mut admitted = Vec::new();
        for (key, plan, result) in finished {
            if self
                .reviews
                .running
                .remove(&key)
                .is_some_and(|running| running.is_outdated)
            {
                self.queue.add(key.clone(), Instant::now());
            }
            match result {
                Ok(None) => admitted.push((key, plan)),
                Ok(Some(refusal)) => self.commit_without_refused_pods(term, key, plan, &refusal),
                Err(error) => {
                    self.throttle.settle(&plan.writes, false, Instant::now());
                    self.failed(key, &error.to_string());
                }
            }
        }
        self.commit(term, admitted);
    }
}
