//! `rollout status` of stateful sets and daemon sets.
use anyhow::{Result, bail};
use sampan_api::views::{DaemonSet, StatefulSet, StatefulSetUpdateStrategy};
use sampan_manifests::doc::Doc;

/// Returns the status message, and whether the rollout is complete.
///
/// # Errors
/// If the set does not replace its pods by itself.
pub fn verdict(set: &Doc) -> Result<(String, bool)> {
    // A DaemonSet has these fields in the same places.
    let view = StatefulSet::new(&set.value);
    if view.spec().update_strategy().type_() == StatefulSetUpdateStrategy::TYPE_ON_DELETE {
        bail!(
            "rollout status is only available for RollingUpdate strategy type: {} has OnDelete",
            set.full_name()
        );
    }
    if view.metadata().generation() > view.status().observed_generation() {
        return Ok((
            format!("Waiting for {} spec update to be observed...", set.kind.singular),
            false,
        ));
    }

    Ok(match set.kind.kind {
        "StatefulSet" => stateful_set(view),
        _ => daemon_set(DaemonSet::new(&set.value)),
    })
}

fn stateful_set(set: StatefulSet<'_>) -> (String, bool) {
    let wanted = set.spec().replicas();
    let due = wanted - set.spec().update_strategy().rolling_update().partition();
    let all = set.status().replicas();
    let ready = set.status().ready_replicas();
    let updated = set.status().updated_replicas();
    // Each member of a federation may run all replicas.
    let is_sum = set.metadata().labels().contains_key(crate::federation::TEMPLATE);

    let awaited = if ready < wanted {
        format!("{} pods to be ready", wanted - ready)
    } else if all > wanted && !is_sum {
        format!("{} pods to terminate", all - wanted)
    } else if updated < due {
        format!("partitioned roll out to finish: {updated} out of {due} new pods have been updated")
    } else {
        return (
            format!("partitioned roll out complete: {updated} new pods have been updated..."),
            true,
        );
    };
    (format!("Waiting for {awaited}..."), false)
}

fn daemon_set(set: DaemonSet<'_>) -> (String, bool) {
    let name = set.metadata().name();
    let wanted = set.status().desired_number_scheduled();
    let updated = set.status().updated_number_scheduled();
    let available = set.status().number_available();

    let progress = if updated < wanted {
        format!("{updated} out of {wanted} new pods have been updated")
    } else if available < wanted {
        format!("{available} of {wanted} updated pods are available")
    } else {
        return (format!("daemon set \"{name}\" successfully rolled out"), true);
    };
    (
        format!("Waiting for daemon set \"{name}\" rollout to finish: {progress}..."),
        false,
    )
}
