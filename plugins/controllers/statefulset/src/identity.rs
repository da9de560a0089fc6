//! The identity that an ordinal gives a pod: its name, host name, labels and claims.
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    views::{ObjectMeta, PersistentVolumeClaim, Pod, PodSpec, PodTemplateSpec, StatefulSetSpec},
};
use std::ops::Range;
use workload::{revisions, template};

pub fn spec(set: &Object) -> StatefulSetSpec<'_> {
    StatefulSetSpec::new(set.spec())
}

/// Returns the ordinals that should have a pod.
pub fn ordinals(set: &Object) -> Range<i64> {
    let start = spec(set).ordinals().start();
    start..start + spec(set).replicas()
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
pub fn claim_templates(set: &Object) -> impl Iterator<Item = (&str, PersistentVolumeClaim<'_>)> {
    let templates = spec(set).volume_claim_templates().iter();
    let named = templates.filter(|template| template.metadata().has(ObjectMeta::NAME));
    named.map(|template| (template.metadata().name(), template))
}

pub fn claim_name(set: &Object, template: &str, ordinal: i64) -> String {
    format!("{template}-{}", pod_name(set, ordinal))
}

/// Returns the template and the ordinal that a claim is named after.
pub fn origin_of<'a>(set: &'a Object, claim: &Object) -> Option<(PersistentVolumeClaim<'a>, i64)> {
    claim_templates(set).find_map(|(name, template)| {
        let pod = claim.name().strip_prefix(name)?.strip_prefix('-')?;
        Some((template, ordinal_of(set, pod)?))
    })
}

/// Returns the manifest of a pod, from the template of a revision.
pub fn pod(set: &Object, ordinal: i64, revision: &str, template: PodTemplateSpec<'_>) -> Value {
    let name = pod_name(set, ordinal);
    let service = spec(set).service_name();
    let mut pod = template::pod(template, set);
    pod[Pod::METADATA][ObjectMeta::NAME] = json!(name);

    let labels = &mut pod[Pod::METADATA][ObjectMeta::LABELS];
    labels[revisions::LABEL] = json!(revision);
    labels["statefulset.kubernetes.io/pod-name"] = json!(name);
    labels["apps.kubernetes.io/pod-index"] = json!(ordinal.to_string());

    let spec = &mut pod[Pod::SPEC];
    spec[PodSpec::HOSTNAME] = json!(name);
    if !service.is_empty() {
        spec[PodSpec::SUBDOMAIN] = json!(service);
    }
    for (name, _) in claim_templates(set) {
        let volume = json!({"name": name, "persistentVolumeClaim": {"claimName": claim_name(set, name, ordinal)}});
        let others = PodSpec::new(spec).volumes().iter().filter(|other| other.name() != name);
        spec[PodSpec::VOLUMES] = others.map(|other| other.json().clone()).chain([volume]).collect();
    }
    pod
}
