//! Deletion: immediate, after a pod's grace period, or once the last finalizer is removed.
use super::Draft;
use crate::{
    levels::FINALIZERS_LEVEL,
    merge::merge_patch,
    view::{PodView, is_finished},
};
use sampan_api::{
    ApiError, Key, Object, Reason, definition,
    plan::{Deletion, Propagation},
    time::Timestamp,
};
use serde_json::json;

/// The feature level from which on the start of a deletion raises the generation, by which controllers notice it.
const GENERATION_LEVEL: u32 = 10;

/// Kubernetes' default grace period.
const DEFAULT_GRACE_SECONDS: u32 = 30;

impl Draft<'_> {
    pub(super) fn delete(&mut self, key: Key, mut stored: Object, deletion: &Deletion) -> Result<(), ApiError> {
        if !deletion.uid.is_empty() && deletion.uid != stored.metadata.uid {
            let message = format!(
                "{} {key} was replaced by another object: its uid is {}",
                Self::kind_of(&key),
                stored.metadata.uid
            );
            return Err(ApiError::new(Reason::Conflict, message));
        }

        if deletion.final_ {
            let is_kept = &*key.resource == "pods" && !stored.metadata.finalizers.is_empty();
            if is_kept && self.level() >= u64::from(FINALIZERS_LEVEL) {
                return self.end(key, stored);
            }
            self.set(&key, None);
            return Ok(());
        }

        if key.resource == definition::RESOURCE {
            self.hold_definition(&key, &mut stored);
        }
        let finalizer = match deletion.propagation {
            Propagation::Background => None,
            Propagation::Foreground => Some("foregroundDeletion"),
            Propagation::Orphan => Some("orphan"),
        };
        if let Some(finalizer) = finalizer
            && !stored.metadata.finalizers.iter().any(|known| known == finalizer)
        {
            stored.metadata.finalizers.push(finalizer.to_owned());
        }

        let grace = if &*key.resource == "pods" {
            pod_grace(&stored, deletion)
        } else {
            0
        };
        if grace == 0 && stored.metadata.finalizers.is_empty() {
            self.set(&key, None);
            return Ok(());
        }

        let until = Timestamp::from_millis(self.now.as_millis().saturating_add(u64::from(grace) * 1000));
        // The generation of a ConfigMap or Secret stands for its content: a new one restarts workloads.
        if stored.metadata.deletion_timestamp.is_none()
            && !matches!(&*key.resource, "configmaps" | "secrets")
            && self.level() >= u64::from(GENERATION_LEVEL)
        {
            stored.metadata.generation += 1;
        }
        // A repeated deletion can shorten the grace period, not extend it.
        if stored.metadata.deletion_timestamp.is_none_or(|known| until < known) {
            stored.metadata.deletion_timestamp = Some(until);
            stored.metadata.deletion_grace_period_seconds = Some(i64::from(grace));
        }
        self.put(key, stored)
    }

    /// Marks a pod as ended while its finalizers keep it. The pod is removed with its last finalizer.
    fn end(&mut self, key: Key, mut pod: Object) -> Result<(), ApiError> {
        let now = self.now;

        let until = pod.metadata.deletion_timestamp.map_or(now, |known| known.min(now));
        pod.metadata.deletion_timestamp = Some(until);
        pod.metadata.deletion_grace_period_seconds = Some(0);
        // A pod that was deleted before its containers started has no final phase, and would count towards the node's
        // usage.
        if !is_finished(&pod) {
            let mut status = super::field(&key, &pod, "status")?;
            merge_patch(&mut status, &json!({"phase": "Failed"}));
            pod.set_field("status", &status);
        }
        self.put(key, pod)
    }
}

/// Returns a pod's grace period in seconds; 0 if none of its containers can be running.
fn pod_grace(pod: &Object, deletion: &Deletion) -> u32 {
    let view = PodView::of(pod).unwrap_or_default();
    if view.node.is_empty() || is_finished(pod) {
        return 0;
    }
    deletion
        .grace_period_seconds
        .or(view.grace)
        .unwrap_or(DEFAULT_GRACE_SECONDS)
}
