//! Spreads wake-ups over several plans, since the servers refuse a plan with too many. The rest waits under the key of all
//! nodes, for which an instance that has lost it requeues everything.
use crate::node_changes::all_nodes;
use sampan_sdk::controller::{Key, Plan};
use std::cell::RefCell;

/// The servers' limit for one plan.
pub const MAX_WAKE_UPS: usize = 10_000;

#[derive(Default)]
pub struct Backlog(RefCell<Vec<(Key, u64)>>);

impl Backlog {
    /// Takes the wake-ups beyond the limit out of a plan, and keeps them for the next.
    pub fn defer_excess(&self, plan: &mut Plan) {
        if plan.wake_ups.len() > MAX_WAKE_UPS {
            self.0.borrow_mut().extend(plan.wake_ups.drain(MAX_WAKE_UPS - 1..));
            plan.requeue_after(&all_nodes(), 0);
        }
    }

    /// Adds the deferred wake-ups to a plan. Returns whether there were any.
    pub fn resume(&self, plan: &mut Plan) -> bool {
        let deferred = self.0.take();
        if deferred.is_empty() {
            return false;
        }

        plan.wake_ups.extend(deferred);
        // The nodes may have changed in the meantime.
        plan.requeue_after(&all_nodes(), 0);
        true
    }
}
