//! Preemption: one plan deletes the victims gracefully, and nominates the pod that they make room for.
use super::BUILT_IN;
use crate::{
    fallback,
    mirror::{ClusterEvents, pods::PodEntry},
    refusal,
    scheduling_loop::SchedulingLoop,
};
use sampan_api::{Object, Operation, Plan, Revision, Write, plan::Deletion, pod_model::conditions, time::Timestamp};
use sampan_sandbox::scheduler::{PodId, Refusal};
use serde_json::json;

impl SchedulingLoop {
    /// Returns the plan that deletes the victims and nominates the pod.
    pub(super) fn preemption(&self, id: PodId, node: &str, victims: &[PodId], message: &str) -> Option<Plan> {
        let mut writes = vec![self.waiting(id, message, json!({ "nominatedNodeName": node }))?];
        let state = self.replica.snapshot();
        for victim in victims.iter().filter_map(|id| self.mirror.pods.get(*id)) {
            // A victim that is already deleted has made room, too; another pod of the same name is not a victim.
            let Some(now) = state.get(&victim.key).filter(|now| *now.metadata.uid == *victim.uid) else {
                continue;
            };
            writes.extend(end(victim, &now, &self.slot, self.replica.now_millis()));
        }
        Some(Plan { writes })
    }

    /// Records a preemption that was committed.
    pub(super) fn preempted(&mut self, id: PodId, node: &str, victims: &[PodId], at: Revision) {
        let Some(pod) = self.mirror.pods.get(id) else { return };
        let message = format!("Preempted by pod {} on node {node}", pod.uid);
        for victim in victims.iter().filter_map(|id| self.mirror.pods.get(*id)) {
            self.events.normal(&victim.key, "Preempted", &message);
        }
        self.mirror.nominate(id, Some(node), at);
    }

    /// Returns the message for a pod that was not placed.
    pub(super) fn refusal_message(&self, why: &Refusal, preemption: &refusal::Preemption, policy: &str) -> String {
        if policy == BUILT_IN && fallback::is_beyond(why) {
            fallback::BEYOND.to_owned()
        } else {
            refusal::text(why, preemption, &self.mirror.symbols)
        }
    }

    /// Returns the events that a pod waits for that was refused for these reasons.
    pub(super) fn wake_events(&self, refusal: &Refusal, policy: &str) -> ClusterEvents {
        if policy == BUILT_IN && fallback::is_beyond(refusal) {
            ClusterEvents::POLICY_CHANGED
        } else {
            refusal::wake_events(refusal)
        }
    }
}

/// Returns the writes that delete a victim: a condition with the reason, and a graceful deletion. Both fail if the pod
/// has changed.
fn end(victim: &PodEntry, now: &Object, scheduler: &str, now_ms: u64) -> Vec<Write> {
    let deletion = Deletion {
        uid: victim.uid.to_string(),
        ..Deletion::default()
    };
    let deleted = Write::new(victim.key.clone(), Operation::Delete(deletion));
    let message = format!("{scheduler}: preempting to accommodate a higher priority pod");
    let target = json!({"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler",
        "message": message, "lastTransitionTime": Timestamp::from_millis(now_ms)});
    let conditions = conditions::with_last(&now.field_value("status"), target);
    let marked = Operation::MergeStatus(json!({"status": {"conditions": conditions}}));
    vec![
        Write::new(victim.key.clone(), marked).expecting(now.metadata.resource_version),
        deleted,
    ]
}
