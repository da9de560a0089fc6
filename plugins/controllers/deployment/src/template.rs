//! Compares pod templates with those of ReplicaSets.
use crate::rollout::spec;
use sampan_sdk::{
    Value,
    controller::Object,
    views::{ObjectMeta, PodTemplateSpec, ReplicaSetSpec},
};

/// The label that distinguishes the pods of different templates.
pub const HASH_LABEL: &str = "pod-template-hash";

/// Returns the ReplicaSet with the Deployment's template; the oldest if there are several.
pub fn current<'a>(deployment: &Object, sets: &'a [Object]) -> Option<&'a Object> {
    let wanted = without_hash(spec(deployment).template());
    let same = sets
        .iter()
        .filter(|set| without_hash(ReplicaSetSpec::new(set.spec()).template()) == wanted);
    same.min_by_key(|set| (set.created_ms(), set.key.name.clone()))
}

fn without_hash(template: PodTemplateSpec<'_>) -> Value {
    let mut json = template.json().clone();
    if template.metadata().labels().contains_key(HASH_LABEL)
        && let Some(labels) = json[PodTemplateSpec::METADATA][ObjectMeta::LABELS].as_object_mut()
    {
        labels.remove(HASH_LABEL);
    }
    json
}
