//! StatefulSets.
use crate::{
    Causes, Document, FieldValue, Strategy,
    names::{bad_dns_label, is_dns_label},
    pod, volume,
    workload::{self, ROLLING, rolling_amount},
};
use sampan_api::storage;
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::{Value, json};
use std::{borrow::Cow, collections::BTreeSet};

/// Limit of `volumeClaimTemplates`. A pod and its claims are created in one plan.
const MAX_CLAIM_TEMPLATES: usize = 100;

pub(crate) const STATEFUL_SET: Strategy = Strategy {
    kinds: &["StatefulSet"],
    validate,
    validate_client: workload::validate_without_deadline,
    validate_manifest,
    defaults: &[("StatefulSetUpdateStrategy", workload::default_rolling_update)],
    rolls_out_template: true,
    history: Some("controllerrevisions.apps"),
    check_immutable,
    columns: &[
        NAME,
        standard("READY", |o, _| {
            format!("{}/{}", o["status"]["readyReplicas"].number(), workload::wanted(o))
        }),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
    ],
    ..workload::WORKLOAD
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let rolling = workload::update_strategy(spec, causes);
    workload::short_name(object, "the hash of a revision", causes);
    if object.metadata.name.contains('.') {
        causes.add(
            "metadata.name",
            "must not contain '.': it becomes the host name of pods",
        );
    }
    if let Some(name) = spec["serviceName"]
        .as_str()
        .filter(|name| !name.is_empty() && !is_dns_label(name))
    {
        causes.add("spec.serviceName", bad_dns_label(name, "name of a Service"));
    }
    if rolling_amount(rolling, "maxUnavailable", 1, causes) == Some(0) {
        causes.add(
            format!("{ROLLING}.maxUnavailable"),
            "must not be 0: the rollout could not proceed",
        );
    }
    if spec["updateStrategy"]["type"] == "OnDelete" && !rolling.is_null() {
        causes.add(
            ROLLING,
            "is only for type RollingUpdate: leave it out, or change the type",
        );
    }
    claims(spec, causes);
}

fn claims(spec: &Value, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (number, template) in spec["volumeClaimTemplates"].indexed() {
        let at = format!("spec.volumeClaimTemplates[{number}]");
        if number == MAX_CLAIM_TEMPLATES {
            return causes.add(at, format!("exceeds the limit of {MAX_CLAIM_TEMPLATES} templates"));
        }
        let name = template["metadata"]["name"].text();
        if !is_dns_label(name) {
            causes.add(format!("{at}.metadata.name"), bad_dns_label(name, "name of a volume"));
        } else if !names.insert(name) {
            causes.add(format!("{at}.metadata.name"), format!("\"{name}\" is a duplicate"));
        }
        causes.template_labels(&at, template);
        volume::claim_spec(&format!("{at}.spec"), &template["spec"], causes);
    }
}

fn validate_manifest(set: &Document, causes: &mut Causes) {
    let template = &set["spec"]["template"];
    let pods = with_claims(&template["spec"], &set["spec"]);
    pod::spec_of_manifest("spec.template.spec", &pods, true, causes);
    pod::wasm::validate_template("spec.template", template, &pods, causes);
    causes.template_labels("spec.template", template);
}

/// Returns a pod's spec with the volumes that it gets from the claim templates in its owner's spec.
fn with_claims<'a>(pod: &'a Value, owner: &Value) -> Cow<'a, Value> {
    let mut pod = Cow::Borrowed(pod);
    for (_, template) in owner["volumeClaimTemplates"].indexed().take(MAX_CLAIM_TEMPLATES) {
        let name = template["metadata"]["name"].text();
        if is_dns_label(name) && pod["volumes"].indexed().all(|(_, volume)| volume["name"] != name) {
            let volume = json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
            match &mut pod.to_mut()["volumes"] {
                Value::Array(volumes) => volumes.push(volume),
                none => *none = json!([volume]),
            }
        }
    }
    pod
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    let (stored, next) = (&stored["spec"], &next["spec"]);
    for field in ["selector", "serviceName", "podManagementPolicy"] {
        if stored[field] != next[field] {
            let why = ": delete the set with --cascade=orphan, which keeps its pods, and create it again";
            causes.immutable(format_args!("spec.{field}"), why);
        }
    }

    let [had, has] = [stored, next].map(|spec| spec["volumeClaimTemplates"].items());
    if had.len() != has.len() || !had.iter().zip(has).all(|(old, new)| is_same_or_larger(old, new)) {
        let why = ", apart from a larger requested storage: delete the set with --cascade=orphan, which keeps its pods and \
                   claims, and create it again";
        causes.immutable("spec.volumeClaimTemplates", why);
    }
}

/// Returns whether a claim template is unchanged, or only requests more storage for the claims of new pods.
fn is_same_or_larger(stored: &Value, next: &Value) -> bool {
    let bytes = |template: &Value| storage::bytes(&template["spec"]["resources"]["requests"]);
    let without_size = |template: &Value| {
        let mut spec = template["spec"].clone();
        spec.pointer_mut("/resources/requests/storage").map(Value::take);
        spec
    };
    stored["metadata"] == next["metadata"] && bytes(stored) <= bytes(next) && without_size(stored) == without_size(next)
}

#[cfg(test)]
mod tests {
    use crate::testing::{assert_causes, workload_spec};
    use serde_json::json;

    #[test]
    fn wrong_fields_are_named_with_the_reason() {
        let mut valid = workload_spec();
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
