//! DaemonSets.
use crate::{
    Causes, Document, Strategy,
    workload::{self, ROLLING, rolling_amount},
};
use sampan_api::views::{DaemonSet, DaemonSetStatus, RollingUpdateDaemonSet};
use sampan_printers::columns::{AGE, NAME, joined, standard};
use serde_json::Value;

pub(crate) const DAEMON_SET: Strategy = Strategy {
    kinds: &["DaemonSet"],
    validate,
    validate_client: workload::validate_without_deadline,
    defaults: &[("DaemonSetUpdateStrategy", workload::default_rolling_update)],
    rolls_out_template: true,
    history: Some("controllerrevisions.apps"),
    columns: &[
        NAME,
        standard("DESIRED", |o, _| status(o).desired_number_scheduled().to_string()),
        standard("CURRENT", |o, _| status(o).current_number_scheduled().to_string()),
        standard("READY", |o, _| status(o).number_ready().to_string()),
        standard("UP-TO-DATE", |o, _| status(o).updated_number_scheduled().to_string()),
        standard("AVAILABLE", |o, _| status(o).number_available().to_string()),
        standard("NODE SELECTOR", |o, _| {
            joined(DaemonSet::new(o).spec().template().spec().node_selector().json())
        }),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        workload::SELECTOR,
    ],
    ..workload::WORKLOAD
};

fn status(set: &Value) -> DaemonSetStatus<'_> {
    DaemonSet::new(set).status()
}

fn validate(object: &Document, causes: &mut Causes) {
    workload::set_of_pods(workload::spec(object), causes);

    let rolling = object.get(DaemonSet::SPEC).update_strategy().rolling_update();
    let surge = rolling_amount(rolling.json(), RollingUpdateDaemonSet::MAX_SURGE.name, 0, causes);
    let unavailable = rolling_amount(rolling.json(), RollingUpdateDaemonSet::MAX_UNAVAILABLE.name, 1, causes);

    let message = match (surge, unavailable) {
        (Some(0), Some(0)) => "must not be 0 when maxSurge is 0: the rollout could not proceed",
        (Some(1..), Some(1..)) => "must be 0 when maxSurge is not 0; its default is 1",
        _ => return,
    };
    causes.add(format!("{ROLLING}.maxUnavailable"), message);
}

#[cfg(test)]
mod tests {
    use crate::testing::{assert_causes, workload_spec};
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let valid = workload_spec();
        let changes = [
            (
                "updateStrategy.rollingUpdate.maxUnavailable",
                json!("0%"),
                "must not be 0",
            ),
            (
                "updateStrategy.rollingUpdate.maxUnavailable",
                json!("101%"),
                "neither a number",
            ),
            (
                "updateStrategy.rollingUpdate.maxSurge",
                json!(1),
                "maxUnavailable: must be 0",
            ),
        ];
        assert_causes("DaemonSet", &valid, &changes);
    }
}
