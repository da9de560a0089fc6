//! Keeps a BackupSchedule for a ClusterBackupSchedule in each namespace with a selected claim.
//!
//! Each namespace has a plan of its own, so one that refuses its schedule holds up no other.
use crate::{
    settings::Settings,
    steps::{CLAIMS, set_ready},
};
use backup_model::{
    API_VERSION, CLUSTER_SCHEDULES, NAMESPACE, SCHEDULES, delegating_spec,
    views::{BackupScheduleSpec, BackupScheduleStatus},
};
use sampan_sdk::{
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    views::{AnyObject, ObjectMeta},
};
use std::collections::BTreeSet;

/// Delay before another attempt for a namespace that has refused its schedule.
const RETRY_MS: u64 = 60_000;

pub fn reconcile(object: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
    let mut plan = Plan::default();
    let settings = Settings::read(object, NAMESPACE)?;
    let key_in = |namespace: &str| {
        Key::new(
            SCHEDULES,
            namespace,
            settings.schedule_name.as_deref().unwrap_or(object.name()),
        )
    };
    let is_covered = |namespace: &str| {
        let schedule = snapshot.get(&key_in(namespace));
        schedule
            .is_some_and(|schedule| BackupScheduleSpec::new(schedule.spec()).cluster_schedule() == Some(object.name()))
    };

    // The settings for one namespace go with the BackupSchedule there, which is created after them.
    if let Some(namespace) = &settings.namespace {
        if is_covered(namespace) {
            plan.patch_status(object, json!({"observedGeneration": object.generation()}));
        } else if BackupScheduleStatus::new(object.status()).observed_generation() == Some(object.generation()) {
            plan.delete(object);
        }
        return Ok(plan);
    }

    let claims = settings.select(&Query::all(CLAIMS), snapshot);
    let namespaces = BTreeSet::from_iter(claims.iter().map(|claim| claim.key.namespace.as_str()));
    let uncovered = Vec::from_iter(namespaces.into_iter().filter(|namespace| !is_covered(namespace)));
    uncovered
        .iter()
        .for_each(|namespace| plan.requeue_after(&key_in(namespace), 0));

    let problem = uncovered.first().map(|namespace| {
        plan.requeue_after(&object.key, RETRY_MS);
        let name = key_in(namespace).name;
        let message = format!(
            "the claims in {namespace} are not backed up, since that namespace refuses the schedule or has its own of this name: \
             see `sampan get backupschedule {name} -n {namespace} -o yaml`"
        );
        ("NamespaceNotCovered", message)
    });
    set_ready(object, problem, "Scheduled", now_ms, &mut plan);
    Ok(plan)
}

/// Creates a BackupSchedule that is missing, if a ClusterBackupSchedule needs it.
pub fn create_schedule(key: &Key, snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let is_wanted = |object: &Object| {
        let claims = Query::in_namespace(CLAIMS, &key.namespace);
        let settings = Settings::read(object, NAMESPACE);
        !object.is_deleting()
            && settings.is_ok_and(|settings| {
                settings.is_for_all_namespaces() && !settings.select(&claims, snapshot).is_empty()
            })
    };
    if let Some(object) = snapshot
        .get(&Key::new(CLUSTER_SCHEDULES, "", &key.name))
        .filter(is_wanted)
    {
        let schedule = json!({"apiVersion": API_VERSION, "kind": "BackupSchedule", "metadata": {"name": key.name},
            "spec": delegating_spec(&object.json)});
        plan.create(SCHEDULES, &key.namespace, schedule);
    }
    plan
}

/// Passes a change of its ClusterBackupSchedule on to a BackupSchedule, which then starts a backup.
pub fn update_schedule(schedule: &Object, snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let name = BackupScheduleSpec::new(schedule.spec()).cluster_schedule();
    let Some(object) = name.and_then(|name| snapshot.get(&Key::new(CLUSTER_SCHEDULES, "", name))) else {
        return plan;
    };
    let mut patch = json!({"spec": delegating_spec(&object.json)});
    if BackupScheduleSpec::new(object.spec()).namespace().is_none() {
        patch[AnyObject::METADATA][ObjectMeta::OWNER_REFERENCES] = json!([object.controller_owner_ref()]);
    }
    plan.patch(schedule, patch);
    plan
}
