//! Rules of StatefulSets, DaemonSets, their revisions, and ReplicationControllers.
use super::{
    add, list,
    names::{bad_dns_label, is_dns_label},
    not_negative, one_of, storage, template_labels,
    workloads::{replicated, short_name},
};
use crate::{Cause, Object};
use serde_json::{Value, json};
use std::{borrow::Cow, collections::BTreeSet};

const ROLLING: &str = "spec.updateStrategy.rollingUpdate";

/// Limit of `volumeClaimTemplates`. A pod and its claims are created in one plan.
const MAX_CLAIM_TEMPLATES: usize = 100;

pub(super) fn stateful_set(object: &Object, spec: &Value, causes: &mut Vec<Cause>) {
    let rolling = set(spec, causes);
    short_name(object, "the hash of a revision", causes);
    if object.metadata.name.contains('.') {
        add(
            "metadata.name".to_owned(),
            "must not contain '.': it becomes the host name of pods",
            causes,
        );
    }
    if let Some(name) = spec["serviceName"]
        .as_str()
        .filter(|name| !name.is_empty() && !is_dns_label(name))
    {
        add(
            "spec.serviceName".to_owned(),
            bad_dns_label(name, "name of a Service"),
            causes,
        );
    }
    let policies = ["OrderedReady", "Parallel"];
    one_of(
        "spec.podManagementPolicy",
        &spec["podManagementPolicy"],
        &policies,
        causes,
    );
    not_negative("spec.ordinals.start", &spec["ordinals"]["start"], causes);
    not_negative(&format!("{ROLLING}.partition"), &rolling["partition"], causes);
    if amount(rolling, "maxUnavailable", 1, causes) == Some(0) {
        add(
            format!("{ROLLING}.maxUnavailable"),
            "must not be 0: the rollout could not proceed",
            causes,
        );
    }
    if spec["updateStrategy"]["type"] == "OnDelete" && !rolling.is_null() {
        add(
            ROLLING.to_owned(),
            "is only for type RollingUpdate: leave it out, or change the type",
            causes,
        );
    }
    claims(spec, causes);
}

fn claims(spec: &Value, causes: &mut Vec<Cause>) {
    const POLICY: &str = "persistentVolumeClaimRetentionPolicy";
    for when in ["whenDeleted", "whenScaled"] {
        one_of(
            &format!("spec.{POLICY}.{when}"),
            &spec[POLICY][when],
            &["Retain", "Delete"],
            causes,
        );
    }
    let mut names = BTreeSet::new();
    for (number, template) in list(&spec["volumeClaimTemplates"]) {
        let at = format!("spec.volumeClaimTemplates[{number}]");
        if number == MAX_CLAIM_TEMPLATES {
            return add(
                at,
                format!("exceeds the limit of {MAX_CLAIM_TEMPLATES} templates"),
                causes,
            );
        }
        let name = template["metadata"]["name"].as_str().unwrap_or_default();
        if !is_dns_label(name) {
            add(
                format!("{at}.metadata.name"),
                bad_dns_label(name, "name of a volume"),
                causes,
            );
        } else if !names.insert(name) {
            add(
                format!("{at}.metadata.name"),
                format!("\"{name}\" is a duplicate"),
                causes,
            );
        }
        template_labels(&at, template, causes);
        storage::claim(&format!("{at}.spec"), &template["spec"], causes);
    }
}

/// Returns a pod's spec with the volumes that it gets from the claim templates in its owner's spec.
pub(super) fn with_claims<'a>(pod: &'a Value, owner: &Value) -> Cow<'a, Value> {
    let mut pod = Cow::Borrowed(pod);
    for (_, template) in list(&owner["volumeClaimTemplates"]).take(MAX_CLAIM_TEMPLATES) {
        let name = template["metadata"]["name"].as_str().unwrap_or_default();
        if is_dns_label(name) && list(&pod["volumes"]).all(|(_, volume)| volume["name"] != name) {
            let volume = json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
            match &mut pod.to_mut()["volumes"] {
                Value::Array(volumes) => volumes.push(volume),
                none => *none = json!([volume]),
            }
        }
    }
    pod
}

pub(super) fn daemon_set(spec: &Value, causes: &mut Vec<Cause>) {
    let rolling = set(spec, causes);
    let message = match (
        amount(rolling, "maxSurge", 0, causes),
        amount(rolling, "maxUnavailable", 1, causes),
    ) {
        (Some(0), Some(0)) => "must not be 0 when maxSurge is 0: the rollout could not proceed",
        (Some(1..), Some(1..)) => "must be 0 when maxSurge is not 0; its default is 1",
        _ => return,
    };
    add(format!("{ROLLING}.maxUnavailable"), message, causes);
}

/// Checks the fields that StatefulSets and DaemonSets share, and returns the settings of the rolling update.
fn set<'a>(spec: &'a Value, causes: &mut Vec<Cause>) -> &'a Value {
    replicated(spec, causes);
    let strategy = &spec["updateStrategy"];
    one_of(
        "spec.updateStrategy.type",
        &strategy["type"],
        &["RollingUpdate", "OnDelete"],
        causes,
    );
    &strategy["rollingUpdate"]
}

/// Checks and returns a number or percentage of a rolling update.
fn amount(rolling: &Value, name: &str, default: u64, causes: &mut Vec<Cause>) -> Option<u64> {
    let percent = |text: &str| text.strip_suffix('%')?.parse::<u64>().ok();
    let number = match &rolling[name] {
        Value::Null => Some(default),
        Value::String(text) => percent(text).filter(|percent| *percent <= 100),
        other => other.as_u64(),
    };
    if number.is_none() {
        let message = format!(
            "{} is neither a number of pods nor a percentage up to \"100%\"",
            rolling[name]
        );
        add(format!("{ROLLING}.{name}"), message, causes);
    }
    number
}

pub(super) fn revision(revision: &Value, causes: &mut Vec<Cause>) {
    not_negative("revision", &revision["revision"], causes);
    if !revision["data"].is_object() {
        add("data".to_owned(), "required: an object with fields", causes);
    }
}

pub(super) fn replication_controller(spec: &Value, causes: &mut Vec<Cause>) {
    let mut given = [&spec["selector"], &spec["template"]["metadata"]["labels"]].into_iter();
    let Some(labels) = given.find(|labels| labels.as_object().is_some_and(|labels| !labels.is_empty())) else {
        return add(
            "spec.selector".to_owned(),
            "required: labels, here or in the template",
            causes,
        );
    };
    let mut of_replica_set = spec.clone();
    of_replica_set["selector"] = json!({"matchLabels": labels});
    replicated(&of_replica_set, causes);
}

#[cfg(test)]
mod tests {
    use crate::validate::workloads::tests::assert_causes;
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let labels = json!({"app": "a"});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        let mut valid = json!({"template": template});
        assert_causes(
            "ReplicationController",
            &valid,
            &[("selector.app", json!("b"), "must match")],
        );

        valid["selector"] = json!({"matchLabels": labels});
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

        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        let claim = json!({"metadata": {"name": "data"}, "spec": claim});
        valid["volumeClaimTemplates"] = json!([claim]);
        valid["template"]["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
        let changes = [
            ("volumeClaimTemplates", json!([]), "volumeMounts[0].name"),
            ("volumeClaimTemplates", json!([claim, claim]), "is a duplicate"),
            ("updateStrategy.type", json!("Recreate"), "RollingUpdate, OnDelete"),
            ("ordinals.start", json!(-1), "is negative"),
        ];
        assert_causes("StatefulSet", &valid, &changes);
    }
}
