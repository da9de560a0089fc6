//! Pods with claims: creates those of ephemeral volumes, and finds the pods that keep a claim.
use crate::{
    RETRY_MS, Reconciliation,
    objects::{CLAIMS, SELECTED_NODE, annotation},
    parsed::{Pod, PodSpec},
};
use sampan_sdk::{
    controller::{Object, Query},
    views::PersistentVolumeClaimTemplate,
};
use serde_json::{Value, json};

impl Reconciliation<'_> {
    pub fn pod(&mut self, pod: &Pod) {
        let namespace = &pod.key.namespace;
        let node = pod.spec.node_name.as_str();
        let mut claims: Vec<_> = claims(pod).collect();
        claims.sort_by(|one, other| one.0.cmp(&other.0));
        claims.dedup_by(|one, other| one.0 == other.0);

        for (name, template) in claims {
            let claim = self.get_in(CLAIMS, namespace, &name);
            let is_foreign = |claim: &Object| template.is_object() && claim.controller() != Some(pod.uid());
            match claim {
                Some(claim) if pod.is_deleting() => self.plan.requeue_after(&claim.key, 0),
                None if pod.is_deleting() => {}
                None if template.is_object() => {
                    self.plan
                        .create(CLAIMS, namespace, ephemeral_claim(pod, &name, template));
                    self.plan.requeue_after(&pod.key, 0);
                }
                Some(claim) if !is_foreign(&claim) && !claim.is_deleting() => {
                    // A pod that sets `nodeName` itself bypasses the scheduler, which would have set the claim's selected node.
                    if claim.phase() == "Pending"
                        && claim.annotation(SELECTED_NODE).is_none()
                        && self.get("nodes", node).is_some()
                    {
                        self.plan.patch(&claim, annotation(SELECTED_NODE, Some(node)));
                    }
                }
                _ => self.plan.requeue_after(&pod.key, RETRY_MS),
            }
        }
    }

    /// Returns a pod that has a node and names the claim. A finished pod counts until it is deleted.
    pub fn user_of(&self, claim: &Object) -> Option<Pod> {
        self.users_of(claim).into_iter().next()
    }

    pub fn users_of(&self, claim: &Object) -> Vec<Pod> {
        const FIELDS: &[&str] = &[
            "metadata.uid",
            "metadata.deletionGracePeriodSeconds",
            "spec.nodeName",
            "spec.volumes",
        ];

        let namespace = &claim.key.namespace;
        let path = "spec.volumes.persistentVolumeClaim.claimName";
        let naming = Query::in_namespace("pods", namespace).with_field(path, claim.name());
        let mut pods = self.state.list(&naming.only(FIELDS));
        // The pod of an ephemeral volume is the claim's controller.
        let owner = claim.controller_ref();
        let owner = owner.and_then(|owner| self.get_in("pods", namespace, owner.name()));
        pods.extend(owner.filter(|owner| pods.iter().all(|pod| pod.key != owner.key)));

        let pods = pods.into_iter().filter_map(|pod| self.read::<PodSpec>(pod));
        let users = pods.filter(|pod| {
            let is_its = |template: &Value| template.is_null() || claim.controller() == Some(pod.uid());
            !pod.spec.node_name.is_empty()
                && pod.metadata().deletion_grace_period_seconds() != Some(0)
                && claims(pod).any(|(name, template)| name == claim.name() && is_its(template))
        });
        users.collect()
    }
}

/// Returns the names of a pod's claims, each with its template or null.
fn claims(pod: &Pod) -> impl Iterator<Item = (String, &Value)> {
    pod.spec.volumes.iter().filter_map(|volume| {
        let template = &volume.ephemeral.volume_claim_template;
        let name = match template {
            Value::Null => volume.persistent_volume_claim.claim_name.clone()?,
            _ => format!("{}-{}", pod.name(), volume.name),
        };
        Some((name, template))
    })
}

fn ephemeral_claim(pod: &Pod, name: &str, template: &Value) -> Value {
    let template = PersistentVolumeClaimTemplate::new(template);
    let metadata = json!({
        "name": name,
        "labels": template.metadata().labels().json(),
        "annotations": template.metadata().annotations().json(),
        "ownerReferences": [pod.controller_owner_ref()],
    });
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": template.spec().json()})
}
