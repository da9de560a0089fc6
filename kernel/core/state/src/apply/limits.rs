//! LimitRanges and ResourceQuotas. They are enforced while a plan is applied, and a quota's `status.used` changes in the
//! same revision as the objects that it counts. So two writers never both get the last of a quota.
mod amounts;
mod limit_range;
mod quota;

use super::Draft;
use crate::{
    index::{LIMIT_RANGES, QUOTAS},
    levels::QUOTA_STATUS_LEVEL,
    snapshot::Snapshot,
    view::holds_quota,
};
use quota::Quota;
use sampan_api::{ApiError, Key, Object, Operation, Reason, Write, views::ResourceQuotaStatus};
use serde_json::Value;
use std::collections::BTreeSet;

const CLAIMS: &str = "persistentvolumeclaims";

/// The bounds of LimitRanges or of a ResourceQuota that an object breaks.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LimitViolation(String);

/// Removes from a plan the creations of pods and claims that the limits of their namespace forbid. Returns the first refusal.
pub fn remove_excess_creations(state: &Snapshot, writes: &mut Vec<Write>, now_ms: u64) -> Option<ApiError> {
    let mut draft = Draft::new(state, 0, state.revision() + 1, now_ms);
    let mut first = None;
    if draft.has_limits {
        writes.retain(|write| {
            let is_optional = matches!(
                (&write.operation, &*write.key.resource),
                (Operation::Create(_), "pods" | CLAIMS)
            );
            // A refused creation leaves the draft as it was.
            match draft.write(write.clone()) {
                Err(error) if is_optional && error.reason == Reason::Forbidden => {
                    first.get_or_insert(error);
                    false
                }
                _ => true,
            }
        });
    }
    first
}

impl Draft<'_> {
    /// Applies the LimitRanges to an object that is about to be stored, and charges it to the quotas.
    ///
    /// # Errors
    /// `Forbidden`, with the limit that it exceeds. The draft is unchanged then.
    pub(super) fn enforce_limits(&mut self, key: &Key, object: &mut Object) -> Result<(), ApiError> {
        self.has_limits |= matches!(&*key.resource, QUOTAS | LIMIT_RANGES);
        if !self.has_limits {
            return Ok(());
        }

        if &*key.resource == QUOTAS {
            self.recount(key, object);
        }

        let before = self.now(key);
        if before.is_some_and(|before| counts_the_same(before, object, self.level())) {
            return Ok(());
        }

        let forbidden = |why: LimitViolation| ApiError::new(Reason::Forbidden, format!("{key} is forbidden: {why}"));
        if matches!(&*key.resource, "pods" | CLAIMS) {
            let ranges = self.others(LIMIT_RANGES, key);
            limit_range::enforce(&ranges, before, object, self.level()).map_err(forbidden)?;
        }
        self.charge(key, Some(object)).map_err(forbidden)
    }

    /// Subtracts an object that is about to be removed from the quotas.
    pub(super) fn release_quotas(&mut self, key: &Key) {
        if self.has_limits {
            // Only a rise can be refused.
            let _ = self.charge(key, None);
        }
    }

    /// Adds the change of an object to all quotas of its namespace, or to none.
    fn charge(&mut self, key: &Key, after: Option<&Object>) -> Result<(), LimitViolation> {
        let mut changed = Vec::new();
        for stored in self.others_among(self.state.index.quotas_of(key), QUOTAS, key) {
            let mut quota = Quota::of(stored, self.level());
            if quota.charge(&key.resource, self.now(key), after)? {
                changed.push(stored.clone().with_field("status", &quota.status()));
            }
        }

        for quota in changed {
            let key = Key::new(QUOTAS, &key.namespace, &quota.metadata.name);
            self.set(&key, Some(quota));
        }
        Ok(())
    }

    /// Sets the status of a quota from the objects of its namespace, whatever usage its writer gave it.
    fn recount(&self, key: &Key, object: &mut Object) {
        let mut quota = Quota::of(object, self.level());
        quota.recount(|resource| {
            let mut objects = self.others(resource, key);
            objects.extend((resource == QUOTAS).then_some(&*object));
            objects
        });

        let mut status = quota.status();
        let written = object.field_value("status")[ResourceQuotaStatus::HARD].clone();
        // As in Kubernetes, such a write is stored and then undone. Only the spec limits anything.
        let is_changed = |before: &Object| before.field_value("status")[ResourceQuotaStatus::HARD] != written;
        if written.is_object() && self.now(key).is_some_and(is_changed) && self.level() >= u64::from(QUOTA_STATUS_LEVEL)
        {
            status[ResourceQuotaStatus::HARD] = written;
        }

        object.set_field("status", &status);
    }

    /// Returns the other objects of a resource in the namespace of a key, including this plan's earlier writes.
    fn others(&self, resource: &str, key: &Key) -> Vec<&Object> {
        let first = Key::new(resource, &key.namespace, "");
        let is_within = |other: &&Key| *other.resource == *resource && other.namespace == key.namespace;
        let stored = self.state.objects.range(first..).map(|(key, _)| key);
        self.others_among(stored.take_while(is_within), resource, key)
    }

    /// As [`Self::others`], but of the objects that this plan has not written only those in `stored`.
    fn others_among<'a>(&'a self, stored: impl Iterator<Item = &'a Key>, resource: &str, key: &Key) -> Vec<&'a Object> {
        let is_within = |other: &&Key| *other.resource == *resource && other.namespace == key.namespace;
        let written = self
            .changes
            .range(Key::new(resource, &key.namespace, "")..)
            .map(|(key, _)| key);
        let mut keys: BTreeSet<&Key> = stored.chain(written.take_while(is_within)).collect();
        keys.remove(key);
        keys.into_iter().filter_map(|key| self.now(key)).collect()
    }
}

/// Returns true if an update cannot matter to any limit, as most updates of a status.
fn counts_the_same(before: &Object, after: &Object, level: u64) -> bool {
    let [old, new] = [before, after].map(|object| object.fields.get("spec").map(|spec| spec.get()));
    let classes = |claim: &Object| quota::attributes_classes(&Value::Null, claim);
    old == new
        && (after.kind != "PersistentVolumeClaim" || classes(before) == classes(after))
        && (after.kind != "Pod" || holds_quota(before, level) == holds_quota(after, level))
}
