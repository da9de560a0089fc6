//! Holds the plans of a controller while admission reviews them. A review runs as a task of its own, since it may take long:
//! only the plan's key waits for it.
use super::{ControllerLoop, ReviewResult, slot_controller::Settings, supervision::RefusedPods};
use crate::reconcile_span;
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Operation, Write};
use sampan_sandbox::controller::ControllerPlan;
use sampan_state::Snapshot;
use std::{collections::HashMap, sync::Arc};
use tokio::{sync::Notify, task::AbortHandle};

/// A reviewed plan, and the refusal of the pods that were dropped from it, or of the whole plan.
type Reviewed = (Key, ControllerPlan, Result<Option<(RefusedPods, ApiError)>, ApiError>);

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

#[derive(Default)]
pub struct Reviews {
    running: HashMap<Key, Running>,
    finished: Arc<Finished>,
}

impl Reviews {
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

fn creations(writes: &[Write]) -> usize {
    let creates = |write: &&Write| matches!(write.operation, Operation::Create(_));
    writes.iter().filter(creates).count()
}

impl ControllerLoop {
    /// Returns a plan that needs no review, or starts its review.
    pub(super) fn unless_reviewed(
        &mut self,
        key: &Key,
        mut plan: ControllerPlan,
        state: &Snapshot,
    ) -> Option<ControllerPlan> {
        if plan.writes.is_empty() || !self.control_plane.needs_review(&self.slot, &plan.writes, state) {
            return Some(plan);
        }

        // Built-in controllers count their pods anew in each call; the plans of others stay whole, as the contract promises.
        let is_builtin = self
            .adopted
            .as_ref()
            .is_some_and(|(_, plugin)| Settings::of_loaded(plugin, state).limits.is_none());

        let finished = self.reviews.finished.clone();
        let own_key = key.clone();
        let writes = plan.writes.clone();
        let done = Box::new(move |result: ReviewResult| {
            let result = result.map(|(writes, refusal)| {
                let refused = if creations(&writes) < creations(&plan.writes) {
                    RefusedPods::Created
                } else {
                    RefusedPods::Deleted
                };
                plan.writes = writes;
                refusal.map(|refusal| (refused, refusal))
            });
            finished.plans.lock().push((own_key, plan, result));
            finished.added.notify_one();
        });

        let running = Running {
            task: self
                .control_plane
                .start_review(&self.slot, writes, state.clone(), is_builtin, done)?,
            is_outdated: false,
        };
        self.reviews.running.insert(key.clone(), running);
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
            let _span = reconcile_span(&self.slot, &key, None);
            if self
                .reviews
                .running
                .remove(&key)
                .is_some_and(|running| running.is_outdated)
            {
                self.queue.add(key.clone(), self.replica.now(), "changed in review");
            }
            match result {
                Ok(None) => admitted.push((key, plan)),
                Ok(Some((refused, refusal))) => self.commit_without_refused_pods(term, key, plan, refused, &refusal),
                Err(error) => {
                    self.throttle.settle(&plan.writes, false, self.replica.now());
                    self.failed(key, &error.to_string());
                }
            }
        }
        self.commit(term, admitted);
    }
}
