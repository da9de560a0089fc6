//! The controller of volumes: binds claims, requests new volumes and snapshots from nodes, and reclaims them.
//!
//! An object is written before its data exists, and removed after its data is gone, so a crash leaks nothing. The node
//! that a label names does the work, and reports in `status.data`. Both sides of a binding are written by one plan.
mod binding;
mod capacity;
mod claim;
mod external;
mod modify;
mod objects;
mod parsed;
mod pod;
mod provision;
mod quantity;
mod remote;
mod snapshot;
#[cfg(test)]
mod tests;
mod volume;

use objects::{ATTRIBUTES_CLASSES, CLAIMS, CLASSES, PLUGINS, SNAPSHOTS, VOLUMES};
use parsed::{Claim, Class, Parsed, Volume};
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Object, Plan, Predicate, Query, Snapshot, Watch, description},
    views::PluginSpec,
};
use serde::de::DeserializeOwned;
use std::cell::OnceCell;

/// Retry delay for an object that waits for something that is not watched.
const RETRY_MS: u64 = 5_000;

#[derive(Default)]
pub struct VolumeBinder;

impl Controller for VolumeBinder {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "volume-binder",
            env!("CARGO_PKG_VERSION"),
            "Binds, provisions and reclaims volumes.",
        )
    }

    fn watches() -> Vec<Watch> {
        [CLAIMS, VOLUMES, CLASSES, ATTRIBUTES_CLASSES, SNAPSHOTS, PLUGINS, "pods"]
            .map(Watch::For)
            .to_vec()
    }

    fn predicates() -> Vec<Predicate> {
        vec![Predicate::fields("pods", "spec.hasClaims=true")]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &["nodes"],
            writes: &[CLAIMS, VOLUMES, SNAPSHOTS, CLASSES, ATTRIBUTES_CLASSES, "pods"],
        })
    }

    fn reconcile(&self, key: &Key, state: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut run = Reconciliation {
            state,
            now: sampan_sdk::time::format(now_ms),
            plan: Plan::default(),
            unreadable: OnceCell::new(),
        };
        match (key.resource.as_str(), state.get(key)) {
            (CLAIMS, Some(claim)) => run.with_parsed(claim, Reconciliation::claim),
            (VOLUMES, Some(volume)) => run.with_parsed(volume, Reconciliation::volume),
            (SNAPSHOTS, Some(snapshot)) => run.with_parsed(snapshot, Reconciliation::snapshot),
            ("pods", Some(pod)) => run.with_parsed(pod, Reconciliation::pod),
            (ATTRIBUTES_CLASSES, Some(class)) => run.attributes_class(&class),
            (CLASSES, Some(_)) => run.requeue_pending(&Query::all(CLAIMS)),
            (PLUGINS, Some(plugin)) if PluginSpec::new(plugin.spec()).world() == "storage" => {
                run.requeue_pending(&Query::all(CLAIMS))
            }
            (CLAIMS, None) => run.requeue_volumes_of(key),
            (VOLUMES, None) => {
                run.requeue_claims_of(&key.name);
                if let Some(uid) = key.name.strip_prefix(provision::PREFIX) {
                    run.requeue(Query::all(CLAIMS).with_field("metadata.uid", uid));
                }
            }
            ("pods", None) => run.requeue_unsettled_claims(&key.namespace),
            _ => {}
        }

        if let Some(message) = run.unreadable.take() {
            // The plan has taken the object for absent, and so might delete data that is in use.
            run.plan = Plan::default();
            if let Some(object) = state.get(key) {
                run.plan.warning(&object, "Unreadable", message);
            }
            run.plan.requeue_after(key, 3 * RETRY_MS);
        }
        Ok(run.plan)
    }
}

/// One call: what it reads, and its plan so far.
struct Reconciliation<'a> {
    state: &'a dyn Snapshot,
    now: String,
    plan: Plan,
    /// The first error of [`Reconciliation::read`].
    unreadable: OnceCell<String>,
}

impl Reconciliation<'_> {
    /// Returns an object without a namespace.
    fn get(&self, resource: &str, name: &str) -> Option<Object> {
        self.get_in(resource, "", name)
    }

    fn get_in(&self, resource: &str, namespace: &str, name: &str) -> Option<Object> {
        (!name.is_empty()).then(|| self.state.get(&Key::new(resource, namespace, name)))?
    }

    /// Returns `None` for an unreadable object. A warning then replaces the whole plan.
    fn read<Spec: DeserializeOwned>(&self, object: Object) -> Option<Parsed<Spec>> {
        Parsed::new(object).map_err(|message| self.unreadable.set(message)).ok()
    }

    fn with_parsed<Spec: DeserializeOwned>(&mut self, object: Object, reconcile: fn(&mut Self, &Parsed<Spec>)) {
        if let Some(parsed) = self.read(object) {
            reconcile(self, &parsed);
        }
    }

    fn get_claim(&self, namespace: &str, name: &str) -> Option<Claim> {
        self.read(self.get_in(CLAIMS, namespace, name)?)
    }

    fn get_volume(&self, name: &str) -> Option<Volume> {
        self.read(self.get(VOLUMES, name)?)
    }

    fn get_class(&self, resource: &str, name: &str) -> Option<Class> {
        self.read(self.get(resource, name)?)
    }

    fn requeue(&mut self, query: Query) {
        for object in self.state.list(&query.only(&["kind"])) {
            self.plan.requeue_after(&object.key, 0);
        }
    }

    fn requeue_volumes_of(&mut self, claim: &Key) {
        self.requeue(objects::volumes_of(claim));
    }

    fn requeue_claims_of(&mut self, volume: &str) {
        self.requeue(Query::all(CLAIMS).with_field("spec.volumeName", volume));
    }

    fn requeue_pending(&mut self, claims: &Query) {
        // A claim without a phase is pending too.
        for phase in ["Pending", ""] {
            self.requeue(claims.clone().with_field("status.phase", phase));
        }
    }

    /// Requeues the claims that may wait for a pod to go, or for their data source.
    fn requeue_unsettled_claims(&mut self, namespace: &str) {
        let claims = Query::in_namespace(CLAIMS, namespace);
        self.requeue_pending(&claims);
        self.requeue(claims.having_field("metadata.deletionTimestamp"));
    }
}

sampan_sdk::export_controller!(VolumeBinder);
