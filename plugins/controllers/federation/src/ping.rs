//! Notices a worker whose pod runs but which hangs, or does not reach the hub.
//!
//! The controller writes its time into `status.ping` of a ManagedCluster, and the worker copies that to `status.pong`. So their
//! clocks need not agree. A worker that has never written `pong` is of an earlier version, and is not asked.
use crate::members::period_seconds;
use federation_model::views::ManagedClusterStatus;
use sampan_sdk::{
    controller::{Object, Plan},
    pod_model::conditions,
    views::Condition,
};
use serde_json::json;

/// The time between two pings, and for an answer beyond the worker's period.
const INTERVAL_MS: u64 = 60_000;

/// Sends the next ping when it is due, or marks the member's reports as stale. The worker removes that mark.
pub fn check(cluster: &Object, now_ms: u64, plan: &mut Plan) {
    let status = ManagedClusterStatus::new(cluster.status());
    let Some(pong) = status.pong().and_then(|pong| u64::try_from(pong).ok()) else {
        return;
    };
    let ping = u64::try_from(status.ping()).unwrap_or(0);
    let period = if ping == pong { 0 } else { period_seconds(cluster) };
    let allowed = INTERVAL_MS.saturating_add(period.saturating_mul(1000));

    // The cluster's time may have been set back.
    let age = now_ms.abs_diff(ping);
    if age < allowed {
        plan.requeue_after(&cluster.key, allowed - age);
    } else if ping == pong {
        plan.patch_status(cluster, json!({"ping": now_ms}));
    } else if cluster.has_condition("Ready", "True") {
        let mut all = conditions::all(cluster.status()).to_vec();
        for ready in all
            .iter_mut()
            .filter(|condition| Condition::new(condition).type_() == "Ready")
        {
            ready[Condition::MESSAGE] = json!("its reports are stale: its worker hangs, or does not reach the hub");
        }
        plan.patch_status(cluster, json!({"conditions": all, "pong": null}));
    }
}
