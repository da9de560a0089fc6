//! Deletes pods that nothing else would: terminated ones beyond a threshold, those of nodes that do not exist, and
//! deleted ones that never had a node. Frees the quota of pods that outlast their grace period.
//!
//! It is not a plugin, since each pass reads all pods. The controller `node-lifecycle` deletes the running pods of a
//! deleted node at once.
use sampan_api::{Key, Object, Operation, Plan, Selection, Write, plan::Deletion, time::Timestamp};
use sampan_replica::{ReplicaHandle, leads};
use sampan_state::{
    OVERDUE, QUOTAS, Snapshot,
    features::{self, Feature},
    holds_quota,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// Deletions in one entry of the log.
const MAX_BATCH: usize = 500;

/// Passes in which a node may be missing before its pods are deleted: it may be about to register.
const QUARANTINE_PASSES: u32 = 2;

/// Settings of the collection of pods. The defaults are Kubernetes'.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodGcConfig {
    /// The number of terminated pods that are kept; 0 keeps all.
    pub threshold: usize,
    /// Time between two passes.
    pub period: Duration,
}

impl Default for PodGcConfig {
    fn default() -> Self {
        PodGcConfig {
            threshold: 12_500,
            period: Duration::from_secs(20),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    node_name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    phase: String,
    reason: String,
}

/// The number of passes in a row in which pods named each missing node.
type MissingNodes = HashMap<String, u32>;

/// Collects pods while this member leads, until the server closes.
pub async fn run(replica: ReplicaHandle, config: PodGcConfig, closing: CancellationToken) {
    let (mut leadership, mut missing, mut last) = (replica.leadership(), MissingNodes::new(), (0, 0));
    let passes = async {
        loop {
            tokio::time::sleep(config.period).await;
            let Some(term) = leads(&mut leadership).await else {
                return;
            };
            let (state, now) = (replica.snapshot(), Timestamp::from_millis(replica.now_millis()));
            if term != last.0 {
                missing.clear();
            }
            let is_unchanged = std::mem::replace(&mut last, (term, state.revision())) == (term, state.revision());
            if (is_unchanged && missing.is_empty()) || state.list(&Selection::of("pods")).next().is_none() {
                continue;
            }
            let before = std::mem::take(&mut missing);
            let work = move || (pass(&state, config.threshold, &before, now), quota_holders(&state));
            let Ok(((mut plans, still_missing), holders)) = tokio::task::spawn_blocking(work).await else {
                return;
            };
            missing = still_missing;
            if !holders.is_empty() {
                // Their grace periods end without a change of the state.
                last.1 = 0;
            }
            plans.extend(holders.iter().filter_map(|(key, pod)| overdue(key, pod, now)));
            for batch in plans.chunks(MAX_BATCH) {
                if let Err(error) = replica.commit_in(term, batch.to_vec()).await {
                    tracing::debug!(%error, "pods could not be collected");
                    last = (0, 0);
                    break;
                }
            }
        }
    };
    closing.run_until_cancelled(passes).await;
}

fn pass(state: &Snapshot, threshold: usize, before: &MissingNodes, now: Timestamp) -> (Vec<Plan>, MissingNodes) {
    let (mut plans, mut missing, mut terminated) = (Vec::new(), MissingNodes::new(), Vec::new());
    for (key, pod) in state.list(&Selection::of("pods")) {
        let node = pod.field::<Spec>("spec").unwrap_or_default().node_name;
        let status = pod.field::<Status>("status").unwrap_or_default();
        let has_ended = matches!(status.phase.as_str(), "Succeeded" | "Failed");
        let is_deleting = pod.metadata.deletion_timestamp.is_some();
        if has_ended && is_deleting && pod.metadata.deletion_grace_period_seconds == Some(0) {
            // Only its finalizers keep it.
            continue;
        }
        if !node.is_empty() && state.get(&Key::new("nodes", "", &node)).is_none() {
            let passes = before.get(&node).map_or(0, |passes| passes + 1);
            missing.insert(node, passes);
            if passes >= QUARANTINE_PASSES {
                let mut writes = Vec::from_iter((!has_ended).then(|| disrupt(&key, &pod, now)));
                writes.push(remove(key, &pod));
                plans.push(Plan { writes });
            }
        } else if node.is_empty() && is_deleting {
            plans.push(remove(key, &pod).into());
        } else if has_ended && !is_deleting {
            terminated.push((status.reason != "Evicted", key, pod));
        }
    }
    if threshold > 0 && terminated.len() > threshold {
        // Evicted pods go first, then the oldest.
        terminated
            .sort_by_key(|(is_kept, _, pod)| (*is_kept, pod.metadata.creation_timestamp.map(Timestamp::as_millis)));
        terminated.truncate(terminated.len() - threshold);
        plans.extend(
            terminated
                .into_iter()
                .map(|(_, key, pod)| Plan::from(remove(key, &pod))),
        );
    }
    (plans, missing)
}

/// Returns the deleted pods that count towards a quota.
fn quota_holders(state: &Snapshot) -> Vec<(Key, Arc<Object>)> {
    let (quotas, mut holders) = (Selection::of(QUOTAS), Vec::new());
    let namespaces: BTreeSet<String> = state.list(&quotas).map(|(key, _)| key.namespace.to_string()).collect();
    if !features::enabled(state, Feature::OverduePods) {
        return holders;
    }
    let level = u64::from(features::in_force(state));
    for namespace in namespaces {
        let pods = Selection {
            namespace,
            ..Selection::of("pods")
        };
        holders.extend(
            state
                .list(&pods)
                .filter(|(_, pod)| pod.metadata.deletion_timestamp.is_some() && holds_quota(pod, level)),
        );
    }
    holders
}

/// Returns the plan that frees the quota of a deleted pod, once its grace period is over.
fn overdue(key: &Key, pod: &Object, now: Timestamp) -> Option<Plan> {
    pod.metadata.deletion_timestamp.filter(|end| *end < now)?;
    let mut conditions = crate::conditions::all(pod);
    conditions.push(json!({"type": OVERDUE, "status": "True", "reason": "GracePeriodOver",
        "message": "the pod no longer counts towards quotas", "lastTransitionTime": now.to_string()}));
    let write = Write::new(
        key.clone(),
        Operation::MergeStatus(json!({"status": {"conditions": conditions}})),
    );
    Some(write.expecting(pod.metadata.resource_version).into())
}

/// Returns the write that removes a pod. One with finalizers stays, as an ended pod, until they are removed.
fn remove(key: Key, pod: &Object) -> Write {
    let deletion = Deletion {
        uid: pod.metadata.uid.clone(),
        final_: true,
        ..Deletion::default()
    };
    Write::new(key, Operation::Delete(deletion))
}

/// Returns the write that tells the failure policy of a Job why its pod has failed.
fn disrupt(key: &Key, pod: &Object, now: Timestamp) -> Write {
    let mut conditions = crate::conditions::all(pod);
    conditions.retain(|condition: &Value| condition["type"] != "DisruptionTarget");
    conditions.push(
        json!({"type": "DisruptionTarget", "status": "True", "reason": "DeletionByPodGC",
        "message": "PodGC: node no longer exists", "lastTransitionTime": now.to_string()}),
    );
    let status = json!({"status": {"phase": "Failed", "conditions": conditions}});
    Write::new(key.clone(), Operation::MergeStatus(status))
}
