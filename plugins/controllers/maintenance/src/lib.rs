//! The controller `maintenance`: takes a Maintenance through the machines, one at a time.
//!
//! An upgrade replaces this controller while it works, so the status holds all that it knows. `turns` has the phases of a machine,
//! `drain` evicts its pods, `workloads` counts what the evictions have taken away, and `cordon` gives the node back.
mod cordon;
mod drain;
mod status;
#[cfg(test)]
mod tests;
mod turns;
mod workloads;

use sampan_sdk::{
    controller::{Controller, Description, Key, Plan, Predicate, Snapshot, Watch, description},
    pod_model::well_known::{MAINTENANCE_CORDON, MAINTENANCES},
};

#[derive(Default)]
pub struct Maintenance;

impl Controller for Maintenance {
    fn describe() -> Description {
        let summary = "Runs a command or an upgrade on one machine after the other.";
        description("maintenance", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For(MAINTENANCES), Watch::For("nodes")]
    }

    fn predicates() -> Vec<Predicate> {
        vec![Predicate::labels("nodes", MAINTENANCE_CORDON)]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        match snapshot.get(key) {
            None => Ok(Plan::default()),
            Some(node) if key.resource == "nodes" => cordon::release(&node, snapshot),
            Some(maintenance) => turns::advance(&maintenance, snapshot, now_ms),
        }
    }
}

sampan_sdk::export_controller!(Maintenance);
