//! Finds the deleted claims in whose place an undo would make a StatefulSet create empty ones.
use super::author::step;
use crate::history::{Excerpt, retention};
use sampan_api::{
    Key, Object, Selection,
    rpc::{UndoStep, undo_step::Outcome},
    storage,
    views::StatefulSetSpec,
};
use sampan_state::Snapshot;
use std::collections::BTreeSet;

pub const STATEFUL_SETS: &str = "statefulsets.apps";

/// Returns the claims of a namespace that were deleted, or are about to be.
pub fn missing_claims(namespace: &str, excerpt: &Excerpt, state: &Snapshot) -> BTreeSet<Key> {
    let claims = excerpt
        .entries
        .iter()
        .filter(|entry| entry.key.resource == storage::CLAIMS);
    let deleted = claims.filter(|entry| retention::is_deletion(&entry.record) && !entry.is_of_earlier_namespace);
    let gone = deleted
        .map(|entry| entry.key.clone())
        .filter(|key| state.get(key).is_none());

    // Scaling down gives a claim to its pod, which may end before the undo writes.
    let is_ending = |claim: &Object| {
        let meta = &claim.metadata;
        meta.deletion_timestamp.is_some() || meta.owner_references.iter().any(|owner| owner.kind == "Pod")
    };
    let live = Selection::within(storage::CLAIMS, namespace);
    let ending = state.list(&live).filter(|(_, claim)| is_ending(claim));
    gone.chain(ending.map(|(key, _)| key)).collect()
}

/// Returns the refusals for the StatefulSets among the objects that an undo writes. `missing` lists claims, so it is called only if
/// there is one.
pub fn empty_claims(written: &[(&Key, &Object)], missing: impl FnOnce() -> BTreeSet<Key>) -> Vec<UndoStep> {
    let sets = Vec::from_iter(written.iter().filter(|(key, _)| key.resource == STATEFUL_SETS));
    if sets.is_empty() {
        return Vec::new();
    }

    let mut missing = missing();
    for (key, _) in written {
        missing.remove(*key);
    }
    let of_sets = sets.into_iter().flat_map(|(key, set)| refusals(key, set, &missing));
    of_sets.collect()
}

/// Returns a refusal for each of the missing claims that a pod of this StatefulSet would use.
fn refusals(key: &Key, set: &Object, missing: &BTreeSet<Key>) -> Vec<UndoStep> {
    let spec = set.field_value("spec");
    let spec = StatefulSetSpec::new(&spec);
    let first = spec.ordinals().start();
    let ordinals = first..first.saturating_add(spec.replicas());

    let is_used = |claim: &Key| {
        let ordinal_of = |prefix: String| claim.name.strip_prefix(&prefix)?.parse::<i64>().ok();
        let templates = spec.volume_claim_templates().iter();
        let prefixes = templates.map(|template| format!("{}-{}-", template.metadata().name(), key.name));
        claim.namespace == key.namespace && prefixes.filter_map(ordinal_of).any(|one| ordinals.contains(&one))
    };

    let refusal = |claim: &Key| {
        let why = format!(
            "it is deleted or about to be, so the StatefulSet {} would start with an empty one. Once it is gone, run `sampan undo \
             pvc/{} -n {}`, and repeat this command",
            key.name, claim.name, claim.namespace
        );
        step(Some(claim), Outcome::Refused, why)
    };
    missing.iter().filter(|claim| is_used(claim)).map(refusal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn claims_are_listed_only_for_a_stateful_set() {
        let spec = json!({"replicas": 1, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]});
        let object = Object::default().with_field("spec", &spec);
        let deployment = Key::new("deployments.apps", "shop", "db");
        assert!(empty_claims(&[(&deployment, &object)], || panic!("the claims are listed")).is_empty());

        let set = Key::new(STATEFUL_SETS, "shop", "db");
        let claim = Key::new(storage::CLAIMS, "shop", "data-db-0");
        let missing = || BTreeSet::from([claim.clone()]);
        assert_eq!(empty_claims(&[(&set, &object)], missing).len(), 1);
        assert!(empty_claims(&[(&set, &object), (&claim, &object)], missing).is_empty());
    }
}
