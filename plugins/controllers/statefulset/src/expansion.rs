//! Grows claims to the size of their template. Each claim is reconciled under its own key, so that a refused expansion does
//! not hold up the pods of the set.
use crate::{CLASSES, SETS, identity::origin_of};
use sampan_sdk::{
    controller::{Key, Object, Plan, Snapshot},
    serde_json::json,
    views::{PersistentVolumeClaim, PersistentVolumeClaimSpec, StatefulSetStatus, StorageClass},
};
use workload::MAX_BATCH;

/// Requeues a claim that is smaller than its template, or reports that it cannot grow.
pub fn request(
    claim: &Object,
    template: PersistentVolumeClaim<'_>,
    set: &Object,
    snapshot: &dyn Snapshot,
    plan: &mut Plan,
) {
    let Some(size) = larger_size(claim, template) else {
        return;
    };

    let class = PersistentVolumeClaimSpec::new(claim.spec()).storage_class_name();
    let class = class.and_then(|name| snapshot.get(&Key::new(CLASSES, "", name)));
    if class.is_some_and(|class| StorageClass::new(&class.json).allow_volume_expansion() == Some(true)) {
        plan.requeue_after(&claim.key, 0);
    } else if StatefulSetStatus::new(set.status()).observed_generation() != set.generation()
        && plan.events.len() < MAX_BATCH
    {
        let name = claim.name();
        let message = format!("Claim {name} cannot grow to {size}: its StorageClass lacks allowVolumeExpansion");
        plan.warning(set, "FailedExpand", message);
    }
}

/// Raises the request of a claim to that of its template.
pub fn expand(claim: &Object, snapshot: &dyn Snapshot, plan: &mut Plan) {
    // A claim is named TEMPLATE-SET-ORDINAL, and the first two may have dashes.
    let stem = claim.name().rsplit_once('-').map_or("", |(stem, _)| stem);
    let names = stem.match_indices('-').map(|(at, _)| &stem[at + 1..]);
    let sets: Vec<Object> = names
        .filter_map(|name| snapshot.get(&Key::new(SETS, &claim.key.namespace, name)))
        .collect();
    if let Some(size) = sets.iter().find_map(|set| larger_size(claim, origin_of(set, claim)?.0)) {
        plan.patch(claim, json!({"spec": {"resources": {"requests": {"storage": size}}}}));
    }
}

/// Returns the size of a template if it exceeds the request and the capacity of a bound claim. Other claims cannot be changed.
fn larger_size<'a>(claim: &Object, template: PersistentVolumeClaim<'a>) -> Option<&'a str> {
    let own = PersistentVolumeClaim::new(&claim.json);
    let has = own.spec().resources().requests().get("storage")?.as_str()?;
    let wanted = template.spec().resources().requests().get("storage")?.as_str()?;
    let capacity = own.status().capacity().json()["storage"]
        .as_str()
        .and_then(bytes)
        .unwrap_or(0.0);
    (claim.phase() == "Bound" && bytes(wanted)? > bytes(has)?.max(capacity)).then_some(wanted)
}

/// Parses a quantity, exactly enough to compare sizes.
fn bytes(quantity: &str) -> Option<f64> {
    let (text, base) = quantity
        .strip_suffix('i')
        .map_or((quantity, 1000_f64), |text| (text, 1024.0));
    let powers = [
        ('m', -1),
        ('k', 1),
        ('K', 1),
        ('M', 2),
        ('G', 3),
        ('T', 4),
        ('P', 5),
        ('E', 6),
    ];
    let scaled = powers
        .iter()
        .find_map(|(suffix, power)| Some((text.strip_suffix(*suffix)?, *power)));
    let (number, power) = scaled.unwrap_or((text, 0));
    Some(number.parse::<f64>().ok()? * base.powi(power))
}
