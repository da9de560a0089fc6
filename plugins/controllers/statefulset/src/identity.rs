//! The identity that an ordinal gives a pod: its name, host name, labels and claims.
use sampan_sdk::{Value, controller::Object, serde_json::json};
use std::ops::Range;
use workload::{items, revisions, template};

/// Returns the ordinals that should have a pod.
pub fn ordinals(set: &Object) -> Range<i64> {
    let start = set.spec_number("/ordinals/start", 0);
    start..start + set.spec_number("/replicas", 1)
}

pub fn pod_name(set: &Object, ordinal: i64) -> String {
    format!("{}-{ordinal}", set.name())
}

/// Returns the ordinal in the name of a pod; `None` if no pod of the set has such a name.
pub fn ordinal_of(set: &Object, pod: &str) -> Option<i64> {
    let ordinal = pod.rsplit('-').next()?.parse().ok()?;
    (pod_name(set, ordinal) == pod).then_some(ordinal)
}

/// Returns the claim templates with their names.
pub fn claim_templates(set: &Object) -> impl Iterator<Item = (&str, &Value)> {
    let templates = items(&set.spec()["volumeClaimTemplates"]).iter();
    templates.filter_map(|template| Some((template["metadata"]["name"].as_str()?, template)))
}

pub fn claim_name(set: &Object, template: &str, ordinal: i64) -> String {
    format!("{template}-{}", pod_name(set, ordinal))
}

/// Returns the template and the ordinal that a claim is named after.
pub fn origin_of<'a>(set: &'a Object, claim: &Object) -> Option<(&'a Value, i64)> {
    claim_templates(set).find_map(|(name, template)| {
        let pod = claim.name().strip_prefix(name)?.strip_prefix('-')?;
        Some((template, ordinal_of(set, pod)?))
    })
}

/// Returns the manifest of a pod, from the template of a revision.
pub fn pod(set: &Object, ordinal: i64, revision: &str, template: &Value) -> Value {
    let (mut pod, name) = (template::pod(template, set), pod_name(set, ordinal));
    pod["metadata"]["name"] = json!(name);
    let labels = &mut pod["metadata"]["labels"];
    labels[revisions::LABEL] = json!(revision);
    labels["statefulset.kubernetes.io/pod-name"] = json!(name);
    labels["apps.kubernetes.io/pod-index"] = json!(ordinal.to_string());
    let spec = &mut pod["spec"];
    spec["hostname"] = json!(name);
    if let Some(service) = set.spec()["serviceName"].as_str().filter(|name| !name.is_empty()) {
        spec["subdomain"] = json!(service);
    }
    for (name, _) in claim_templates(set) {
        let volume = json!({"name": name, "persistentVolumeClaim": {"claimName": claim_name(set, name, ordinal)}});
        let others = items(&spec["volumes"]).iter().filter(|other| other["name"] != name);
        spec["volumes"] = others.cloned().chain([volume]).collect();
    }
    pod
}
