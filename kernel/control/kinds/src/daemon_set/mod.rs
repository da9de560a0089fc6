//! DaemonSets.
use crate::{
    Causes, Document, FieldValue, Strategy,
    workload::{self, ROLLING, rolling_amount},
};
use sampan_printers::columns::{AGE, NAME, joined, standard};

pub(crate) const DAEMON_SET: Strategy = Strategy {
    kinds: &["DaemonSet"],
    validate,
    validate_client: workload::validate_without_deadline,
    defaults: &[("DaemonSetUpdateStrategy", workload::default_rolling_update)],
    rolls_out_template: true,
    history: Some("controllerrevisions.apps"),
    columns: &[
        NAME,
        standard("DESIRED", |o, _| {
            o["status"]["desiredNumberScheduled"].number().to_string()
        }),
        standard("CURRENT", |o, _| {
            o["status"]["currentNumberScheduled"].number().to_string()
        }),
        standard("READY", |o, _| o["status"]["numberReady"].number().to_string()),
        standard("UP-TO-DATE", |o, _| {
            o["status"]["updatedNumberScheduled"].number().to_string()
        }),
        standard("AVAILABLE", |o, _| o["status"]["numberAvailable"].number().to_string()),
        standard("NODE SELECTOR", |o, _| {
            joined(&o["spec"]["template"]["spec"]["nodeSelector"])
        }),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        workload::SELECTOR,
    ],
    ..workload::WORKLOAD
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let rolling = workload::update_strategy(spec, causes);
    let message = match (
        rolling_amount(rolling, "maxSurge", 0, causes),
        rolling_amount(rolling, "maxUnavailable", 1, causes),
    ) {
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
