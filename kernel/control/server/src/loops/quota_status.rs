//! Restores the `status.hard` of a ResourceQuota after a client has overwritten it.
use sampan_api::{
    ApiError, Object, Operation, Plan, Write,
    views::{ResourceQuotaSpec, ResourceQuotaStatus},
};
use sampan_replica::leader_loop::{Changed, LeaderLoop};
use sampan_state::{QUOTAS, Snapshot};
use serde_json::json;
use std::time::Duration;

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "status of quotas",
    resources: &[QUOTAS],
    is_relevant: |event| is_overwritten(&event.object),
    debounce: Duration::from_millis(100),
    plans,
};

fn is_overwritten(quota: &Object) -> bool {
    let spec = quota.field_value("spec");
    let status = quota.field_value("status");
    ResourceQuotaStatus::new(&status).hard() != ResourceQuotaSpec::new(&spec).hard()
}

fn plans(state: &Snapshot, changed: &Changed) -> Result<Vec<Plan>, ApiError> {
    let quotas = changed.objects(QUOTAS, state);
    let overwritten = quotas.into_iter().filter(|(_, quota)| is_overwritten(quota));
    // The state fills in what a status lacks.
    let reset = || Operation::MergeStatus(json!({"status": {"hard": null}}));
    Ok(overwritten
        .map(|(key, _)| Plan::from(Write::new(key, reset())))
        .collect())
}
