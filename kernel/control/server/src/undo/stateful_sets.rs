//! Finds the deleted claims in whose place an undo would make a StatefulSet create empty ones.
use super::author::step;
use crate::history::{Excerpt, retention};
use sampan_api::{
    Key, Object,
    rpc::{UndoStep, undo_step::Outcome},
    storage,
    views::StatefulSetSpec,
};
use sampan_state::Snapshot;
use std::collections::BTreeSet;

pub const STATEFUL_SETS: &str = "statefulsets.apps";

/// Returns the deleted claims of today's namespaces whose names no claim has.
pub fn missing_claims<'a>(excerpt: &'a Excerpt, state: &Snapshot) -> BTreeSet<&'a Key> {
    let claims = excerpt
        .entries
        .iter()
        .filter(|entry| entry.key.resource == storage::CLAIMS);
    let deleted = claims.filter(|entry| retention::is_deletion(&entry.record) && !entry.is_of_earlier_namespace);
    let is_missing = |key: &&Key| {
        state
            .get(key)
            .is_none_or(|live| live.metadata.deletion_timestamp.is_some())
    };
    deleted.map(|entry| &entry.key).filter(is_missing).collect()
}

/// Returns a refusal for each of the missing claims that a pod of this StatefulSet would use.
pub fn refusals(key: &Key, set: &Object, missing: &BTreeSet<&Key>) -> Vec<UndoStep> {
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

    let why = format!(
        "it was deleted separately, so the StatefulSet {} would start with an empty one: undo that deletion first",
        key.name
    );
    let used = missing.iter().copied().filter(|claim| is_used(claim));
    used.map(|claim| step(Some(claim), Outcome::Refused, &why)).collect()
}
