//! The controller `statefulset`: runs numbered pods that keep their names and their claims.
//!
//! A pod is created only when no pod has its name, and a deleted pod stays until its node has ended it. So no ordinal runs
//! twice, even if a node cannot be reached.
mod claims;
mod expansion;
mod identity;
mod rollout;

use rollout::Rollout;
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Plan, Snapshot, Watch, description},
    views::StatefulSetSpec,
};
use workload::revisions;

const SETS: &str = "statefulsets.apps";
const CLAIMS: &str = "persistentvolumeclaims";
const CLASSES: &str = "storageclasses.storage.k8s.io";

#[derive(Default)]
pub struct StatefulSet;

impl Controller for StatefulSet {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Runs numbered pods that keep their names and their claims.";
        description("statefulset", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![
            Watch::For(SETS),
            Watch::Owns("pods"),
            Watch::Selected("pods"),
            Watch::Selected(CLAIMS),
            Watch::Selected(revisions::RESOURCE),
        ]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[CLASSES],
            writes: &[SETS, "pods", CLAIMS, revisions::RESOURCE],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let Some(object) = snapshot.get(key).filter(|object| !object.is_deleting()) else {
            return Ok(plan);
        };
        if key.resource == CLAIMS {
            expansion::expand(&object, snapshot, &mut plan);
            return Ok(plan);
        }

        workload::check_type(&object, StatefulSetSpec::REPLICAS)?;
        workload::check_type(&object, StatefulSetSpec::ORDINALS)?;
        workload::check_type(&object, StatefulSetSpec::UPDATE_STRATEGY)?;
        workload::check_type(&object, StatefulSetSpec::REVISION_HISTORY_LIMIT)?;

        if workload::is_template(&object) {
            revisions::record_template(&object, snapshot, &mut plan);
        } else if let Some(rollout) = Rollout::read(&object, snapshot, now_ms, &mut plan) {
            rollout.advance(&mut plan);
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(StatefulSet);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        controller::{FakeSnapshot, Query},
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
            let mut state = FakeSnapshot::new(vec![set.clone()]);
            for _ in 0..4 {
                let plan = StatefulSet.reconcile(&set.key, &state, 0).unwrap();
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
        sampan_sdk::testing::golden::<super::StatefulSet>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }
}
