//! The claims of a StatefulSet. The controller never deletes one: by the retention policy, it makes the set or a surplus pod
//! the claim's owner, and the garbage collector deletes the claim after that owner.
use crate::{
    CLAIMS, expansion,
    identity::{claim_name, claim_templates, ordinals, origin_of, pod_name, spec},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    views::{ObjectMeta, OwnerReference, PersistentVolumeClaim},
};
use std::collections::BTreeMap;
use workload::template;

fn key(set: &Object, template: &str, ordinal: i64) -> Key {
    Key::new(CLAIMS, &set.key.namespace, &claim_name(set, template, ordinal))
}

fn deletes_with_set(set: &Object) -> bool {
    spec(set).persistent_volume_claim_retention_policy().when_deleted() == "Delete"
}

fn deletes_when_scaled(set: &Object) -> bool {
    spec(set).persistent_volume_claim_retention_policy().when_scaled() == "Delete"
}

/// Returns whether an owner reference is one that the retention policy sets.
fn is_of_policy(owner: OwnerReference<'_>, set: &Object, ordinal: i64) -> bool {
    (owner.kind() == "StatefulSet" && owner.name() == set.name())
        || (owner.kind() == "Pod" && owner.name() == pod_name(set, ordinal))
}

/// Returns whether a claim is being deleted, or will be since its owner is gone. `pod` is the pod of its ordinal.
fn is_pending_deletion(claim: &Object, set: &Object, ordinal: i64, pod: Option<&Object>) -> bool {
    let exists =
        |owner: OwnerReference<'_>| owner.uid() == set.uid() || pod.is_some_and(|pod| owner.uid() == pod.uid());
    let is_gone = |owner: OwnerReference<'_>| is_of_policy(owner, set, ordinal) && !exists(owner);
    claim.is_deleting() || claim.metadata().owner_references().iter().any(is_gone)
}

/// Returns a claim that must be gone before the ordinal gets a new pod.
pub fn awaited(set: &Object, ordinal: i64, snapshot: &dyn Snapshot) -> Option<Object> {
    let mut claims = claim_templates(set).filter_map(|(name, _)| snapshot.get(&key(set, name, ordinal)));
    claims.find(|claim| is_pending_deletion(claim, set, ordinal, None))
}

/// Creates the claims that an ordinal lacks.
pub fn create_missing(set: &Object, ordinal: i64, snapshot: &dyn Snapshot, plan: &mut Plan) {
    for (name, template) in claim_templates(set) {
        let key = key(set, name, ordinal);
        if snapshot.get(&key).is_some() {
            continue;
        }

        let mut claim = template::manifest("v1", "PersistentVolumeClaim", template.json(), set);
        let metadata = &mut claim[PersistentVolumeClaim::METADATA];
        metadata[ObjectMeta::NAME] = json!(key.name);
        for (label, value) in spec(set).selector().match_labels().iter() {
            metadata[ObjectMeta::LABELS][label] = json!(value);
        }
        if deletes_with_set(set) {
            metadata[ObjectMeta::OWNER_REFERENCES] = json!([set.controller_owner_ref()]);
        }

        plan.create(CLAIMS, &key.namespace, claim);
        plan.normal(set, "SuccessfulCreate", format!("Created claim {}", key.name));
    }
}

/// Gives the existing claims their owners and sizes, also those that a scale-down has left.
pub fn update(set: &Object, pods: &BTreeMap<i64, Object>, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let labels = spec(set).selector().match_labels();
    let labelled = Query::in_namespace(CLAIMS, &set.key.namespace).matching_labels(labels.json());
    let listed = [labelled, Query::owned(CLAIMS, set)]
        .into_iter()
        .flat_map(|query| snapshot.list(&query));
    let mut claims: BTreeMap<Key, Option<Object>> = listed.map(|claim| (claim.key.clone(), Some(claim))).collect();

    // A claim that a user has created may lack the labels.
    for (name, _) in claim_templates(set) {
        for ordinal in pods.keys() {
            claims
                .entry(key(set, name, *ordinal))
                .or_insert_with_key(|key| snapshot.get(key));
        }
    }

    for claim in claims.values().flatten() {
        match origin_of(set, claim) {
            Some((_, ordinal)) if is_pending_deletion(claim, set, ordinal, pods.get(&ordinal)) => {}
            Some((template, ordinal)) => {
                apply_policy(claim, set, ordinal, pods.get(&ordinal), plan);
                expansion::request(claim, template, set, snapshot, plan);
            }
            // The claim's template was removed. The set releases the claim, so that the data is not garbage-collected.
            None if claim.controller() == Some(set.uid()) => {
                let others = claim
                    .metadata()
                    .owner_references()
                    .iter()
                    .filter(|owner| owner.uid() != set.uid());
                set_owners(claim, others.map(|owner| owner.json().clone()).collect(), plan);
            }
            None => {}
        }
    }
}

fn apply_policy(claim: &Object, set: &Object, ordinal: i64, pod: Option<&Object>, plan: &mut Plan) {
    let others = claim
        .metadata()
        .owner_references()
        .iter()
        .filter(|owner| !is_of_policy(*owner, set, ordinal));
    let mut owners: Vec<Value> = others.map(|owner| owner.json().clone()).collect();
    if !owners
        .iter()
        .any(|owner| OwnerReference::new(owner).controller() == Some(true))
    {
        let surplus = pod.filter(|_| deletes_when_scaled(set) && !ordinals(set).contains(&ordinal));
        let owner = surplus.or(deletes_with_set(set).then_some(set));
        owners.extend(owner.map(Object::controller_owner_ref));
    }
    set_owners(claim, owners, plan);
}

fn set_owners(claim: &Object, owners: Vec<Value>, plan: &mut Plan) {
    if owners != claim.owners() {
        plan.patch(claim, json!({"metadata": {"ownerReferences": owners}}));
    }
}
