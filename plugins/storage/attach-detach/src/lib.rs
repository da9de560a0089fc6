//! The controller of VolumeAttachments: asks CSI drivers to attach volumes to the nodes of their pods, and to detach them.
//!
//! All decisions about one volume are made under its key, so two pods never get it attached to two nodes at once. Changes of
//! other objects requeue that key.
mod nodes;
mod objects;
#[cfg(test)]
mod tests;
mod volume;

use objects::{ATTACHMENTS, CLAIMS, DRIVERS, NAMESPACE, VOLUMES, bound_volume, claims_of, holds_volumes, volume_of};
use sampan_sdk::controller::{
    Access, Controller, Description, Key, Object, Plan, Predicate, Query, Snapshot, Watch, description,
};
use serde_json::json;

#[derive(Default)]
pub struct AttachDetach;

impl Controller for AttachDetach {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "attach-detach",
            env!("CARGO_PKG_VERSION"),
            "Attaches the volumes of CSI drivers to nodes.",
        )
    }

    fn watches() -> Vec<Watch> {
        [VOLUMES, CLAIMS, ATTACHMENTS, "pods"].map(Watch::For).to_vec()
    }

    fn predicates() -> Vec<Predicate> {
        vec![Predicate::fields("pods", "spec.hasClaims=true")]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &["nodes", DRIVERS],
            writes: &[ATTACHMENTS, "nodes"],
        })
    }

    fn reconcile(&self, key: &Key, state: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut run = Reconciliation {
            state,
            now_ms,
            plan: Plan::default(),
        };
        match (key.resource.as_str(), state.get(key)) {
            (VOLUMES, volume) => run.volume(key, volume.as_ref()),
            (CLAIMS, Some(claim)) => run.requeue_volume(bound_volume(&claim)),
            (ATTACHMENTS, Some(attachment)) => {
                run.requeue_volume(volume_of(&attachment));
                run.update_node_of(&attachment);
            }
            (ATTACHMENTS, None) => run.plan.requeue_after(&nodes::all(), nodes::DEBOUNCE_MS),
            ("nodes", _) => run.update_all_nodes(),
            ("pods", Some(pod)) if holds_volumes(&pod) => run.requeue_volumes_of(&pod),
            ("pods", _) => run.requeue_attached_volumes(&key.namespace),
            _ => {}
        }
        Ok(run.plan)
    }
}

/// One call: what it reads, and its plan so far.
struct Reconciliation<'a> {
    state: &'a dyn Snapshot,
    now_ms: u64,
    plan: Plan,
}

impl Reconciliation<'_> {
    /// Returns an object without a namespace.
    fn get(&self, resource: &str, name: &str) -> Option<Object> {
        (!name.is_empty()).then(|| self.state.get(&Key::new(resource, "", name)))?
    }

    fn requeue_volume(&mut self, name: &str) {
        if !name.is_empty() {
            self.plan.requeue_after(&Key::new(VOLUMES, "", name), 0);
        }
    }

    fn requeue_volumes_of(&mut self, pod: &Object) {
        for key in claims_of(pod) {
            if let Some(claim) = self.state.get(&key) {
                self.requeue_volume(bound_volume(&claim));
            }
        }
    }

    /// A pod that is gone no longer says which volumes it had.
    fn requeue_attached_volumes(&mut self, namespace: &str) {
        let mut attachments = Query::all(ATTACHMENTS);
        if namespace != sampan_sdk::pod_model::claims::BACKUP_NAMESPACE {
            attachments = attachments.matching_labels(&json!({NAMESPACE: namespace}));
        }
        for attachment in self.state.list(&attachments.only(&["spec"])) {
            self.requeue_volume(volume_of(&attachment));
        }
    }
}

sampan_sdk::export_controller!(AttachDetach);
