//! The capacity that nodes report for new volumes, and the claims that move away from a full node.
use crate::{
    Reconciliation,
    objects::{CLASSES, NO_PROVISIONER, SELECTED_NODE, annotation, data_source, node_of, request},
    parsed::{Claim, Class, Volume},
};
use sampan_sdk::{
    controller::Object,
    pod_model::{
        conditions,
        well_known::{self, ROOM, USED_CLASS as USED},
    },
    views::{PodCondition, PodStatus},
};
use serde_json::{Value, json};

/// Returns whether a node has the capacity for the volume of a claim. A node that reports no limit has it.
pub fn has_room(node: &Object, claim: &Claim) -> bool {
    let report: Value = serde_json::from_str(node.annotation(ROOM).unwrap_or_default()).unwrap_or_default();
    let most = report[claim.spec.class_name()]["bytes"].as_u64();
    most.is_none_or(|most| request(claim) <= most)
}

impl Reconciliation<'_> {
    /// Nodes load no driver until a class has this label.
    pub fn mark_used(&mut self, class: &Class) {
        if class.labels().get(USED).is_none() && class.spec.provisioner != NO_PROVISIONER {
            self.plan.patch(class, json!({"metadata": {"labels": {USED: "true"}}}));
        }
    }

    /// Abandons a new volume if its node lacks the capacity and another node has it. A pod cannot change its node, so a pod that
    /// waits there is deleted, but only if a controller and the scheduler will replace it elsewhere.
    pub fn leave_full_node(&mut self, claim: &Claim, volume: &Volume) {
        let node = self.get("nodes", node_of(volume).unwrap_or_default());
        let class = self.get_class(CLASSES, claim.spec.class_name());
        let other = class.and_then(|class| self.emptiest_node(&class.spec.allowed_topologies, Some(claim)));
        let is_better = other.is_some_and(|other| has_room(&other, claim));
        if !is_better || node.is_none_or(|node| has_room(&node, claim)) || data_source(claim).is_some() {
            return;
        }

        let pods = self.users_of(claim).into_iter();
        let pods: Vec<Object> = pods.filter_map(|pod| self.state.get(&pod.key)).collect();
        let is_scheduled = |pod: &Object| {
            conditions::scheduled_by(pod.status()).is_some() || pod.annotation(well_known::SCHEDULED_BY).is_some()
        };
        let is_replaced = |pod: &Object| pod.controller().is_some() && is_scheduled(pod);
        if !pods.iter().all(is_replaced) {
            let message = "another node has room: delete the claim's pods, and create them again";
            return self.plan.warning(claim, "ProvisioningFailed", message.to_owned());
        }

        for pod in &pods {
            let message = format!("the node has no room for the claim {}: deleting the pod", claim.name());
            let target = PodCondition::builder()
                .type_("DisruptionTarget")
                .status("True")
                .reason("DeletionByVolumeBinder")
                .message(&message)
                .last_transition_time(&self.now);
            let all = conditions::with_last(pod.status(), target.build());
            self.plan.patch_status(pod, json!({PodStatus::CONDITIONS: all}));
            self.plan.warning(pod, "FailedScheduling", message);
            self.plan.delete(pod);
        }
        self.plan.patch(claim, annotation(SELECTED_NODE, None));
        self.plan.delete(volume);
    }
}
