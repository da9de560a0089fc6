//! The controller `daemonset`: runs one pod on each eligible node.
//!
//! A pod names its node in a node affinity and the scheduler binds it, so resources, priorities and preemption apply.
mod placement;
mod rollout;

use rollout::Rollout;
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Plan, Query, Snapshot, Watch, description},
    views::DaemonSetSpec,
};
use workload::revisions;

const SETS: &str = "daemonsets.apps";

/// Delay after the change of a node. Each reconciliation reads all nodes, so it covers the changes of this time.
const NODE_DELAY_MS: u64 = 100;

#[derive(Default)]
pub struct DaemonSet;

impl Controller for DaemonSet {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Runs one pod on each eligible node.";
        description("daemonset", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![
            Watch::For(SETS),
            Watch::For("nodes"),
            Watch::Owns("pods"),
            Watch::Selected("pods"),
            Watch::Selected(revisions::RESOURCE),
        ]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[],
            writes: &[SETS, "pods", revisions::RESOURCE],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        if key.resource == "nodes" {
            for set in snapshot.list(&Query::all(SETS).only(&["kind"])) {
                plan.requeue_after(&set.key, NODE_DELAY_MS);
            }
        } else if let Some(set) = snapshot.get(key).filter(|set| !set.is_deleting()) {
            workload::check_type(&set, DaemonSetSpec::UPDATE_STRATEGY)?;
            workload::check_type(&set, DaemonSetSpec::REVISION_HISTORY_LIMIT)?;

            if workload::is_template(&set) {
                revisions::record_template(&set, snapshot, &mut plan);
            } else if let Some(rollout) = Rollout::read(&set, snapshot, now_ms, &mut plan) {
                rollout.advance(&mut plan);
            }
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(DaemonSet);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        controller::{FakeSnapshot, Object},
        serde_json::json,
    };

    #[test]
    fn a_set_keeps_the_pods_that_its_selector_cannot_match() {
        for selector in [
            json!({}),
            json!({"matchExpressions": [{"key": revisions::LABEL, "operator": "DoesNotExist"}]}),
        ] {
            let template = json!({"metadata": {"labels": {"app": "a"}}, "spec": {}});
            let set = sampan_sdk::testing::object(SETS, "a", json!({"selector": selector, "template": template}));
            let node = Object::new(Key::new("nodes", "", "n"), 1, json!({"metadata": {"name": "n"}}));
            let mut state = FakeSnapshot::new(vec![set.clone(), node]);
            for _ in 0..4 {
                let plan = DaemonSet.reconcile(&set.key, &state, 0).unwrap();
                state.apply(&plan);
            }
            for resource in ["pods", revisions::RESOURCE] {
                let counts = [Query::all(resource), Query::owned(resource, &set)].map(|query| state.count(&query));
                assert_eq!(counts, [1, 1], "{resource} of {selector}");
            }
        }
    }

    #[test]
    fn golden() {
        sampan_sdk::testing::golden::<super::DaemonSet>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }
}
