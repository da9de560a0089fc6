//! Notices a worker whose pod runs but which hangs, or does not reach the hub.
//!
//! The controller writes its time into `status.ping` of a ManagedCluster, and the worker copies that to `status.pong`. So their
//! clocks need not agree. A worker that has never written `pong` is of an earlier version, and is not asked.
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
    let Some(pong) = cluster.status()["pong"].as_u64() else {
        return;
    };
    let ping = cluster.status()["ping"].as_u64().unwrap_or(0);
    let period = cluster.spec()["periodSeconds"].as_u64().filter(|_| ping != pong);
    let allowed = INTERVAL_MS.saturating_add(period.unwrap_or(0).saturating_mul(1000));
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
