//! The placement controller of a federation: turns each PropagationPolicy into one Work for each member, which that member's
//! worker (`images/federation`) carries out.
//!
//! `templates` finds the objects, `members` says which clusters take part, `division` how many replicas each gets,
//! `overrides` changes objects for a member, `retention` says which former objects stay, and `status` reports. `placement`
//! calls them in this order. `names` finds members that do not exist, and `ping` checks that the workers answer.
mod binding;
mod dependencies;
mod division;
mod members;
mod names;
mod overrides;
mod ping;
mod placement;
mod policy;
mod problem;
mod retention;
mod rollout;
mod status;
mod templates;
#[cfg(test)]
mod tests;
mod work_writes;
mod workload_status;
mod works;

use federation_model::{CLUSTER, FINALIZER, NAMESPACE, RESOURCES};
use sampan_sdk::controller::{Access, Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description};
use serde_json::json;

const BINDINGS: &str = "policybindings.federation.sampan";
const CLUSTERS: &str = "managedclusters.federation.sampan";
const POLICIES: &str = "propagationpolicies.federation.sampan";
const WORKS: &str = "works.federation.sampan";

/// How often objects of resources that are not watched are read.
const POLL_MS: u64 = 10_000;

#[derive(Default)]
pub struct Federation;

impl Controller for Federation {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Places the objects of PropagationPolicies on the members of a federation.";
        description("federation", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        let all = [BINDINGS, CLUSTERS, POLICIES, WORKS].into_iter().chain(RESOURCES);
        all.map(Watch::For).collect()
    }

    /// Of workloads it writes only the status.
    fn access() -> Option<Access> {
        let writes = &[
            BINDINGS,
            CLUSTERS,
            POLICIES,
            WORKS,
            RESOURCES[0],
            RESOURCES[1],
            RESOURCES[2],
        ];
        Some(Access { reads: &["*"], writes })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        match key.resource.as_str() {
            POLICIES => placement::place(key, snapshot, now_ms, &mut plan),
            CLUSTERS => {
                release(&key.name, snapshot, &mut plan);
                if let Some(cluster) = snapshot.get(key).filter(|cluster| !cluster.is_deleting()) {
                    ping::check(&cluster, now_ms, &mut plan);
                }
                requeue(Query::all(POLICIES), snapshot, &mut plan);
            }
            WORKS => {
                if let Some((cluster, policy)) = works::parse_name(&key.name) {
                    release(cluster, snapshot, &mut plan);
                    plan.requeue_after(&policy, 0);
                    works::requeue_retaining(&policy.namespace, snapshot, &mut plan);
                }
            }
            // A worker has started or stopped.
            "deployments.apps" if key.namespace == NAMESPACE => requeue(Query::all(POLICIES), snapshot, &mut plan),
            _ => {
                requeue(Query::in_namespace(POLICIES, &key.namespace), snapshot, &mut plan);
                works::requeue_retaining(&key.namespace, snapshot, &mut plan);
            }
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(Federation);

fn requeue(policies: Query, snapshot: &dyn Snapshot, plan: &mut Plan) {
    for policy in snapshot.list(&policies.only(&["kind"])) {
        plan.requeue_after(&policy.key, 0);
    }
}

/// Lets a member that leaves go once it has no Works. The Works of one that is gone have no worker, so they go without it.
fn release(name: &str, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let works = Query::in_namespace(WORKS, NAMESPACE).matching_labels(&json!({CLUSTER: name}));
    let without_finalizer = |object: &Object| {
        let others = object.finalizers().into_iter().filter(|other| *other != FINALIZER);
        let others: Vec<&str> = others.collect();
        json!({"metadata": {"finalizers": (!others.is_empty()).then_some(others)}})
    };
    match snapshot.get(&Key::new(CLUSTERS, "", name)) {
        Some(cluster) if cluster.is_deleting() && snapshot.count(&works) == 0 => {
            plan.patch(&cluster, without_finalizer(&cluster));
        }
        Some(_) => {}
        None => {
            for work in snapshot.list(&works.only(&["metadata"])) {
                // The worker may run for another moment, and would delete the objects of a Work that waits for it.
                if work.finalizers().contains(&FINALIZER) {
                    plan.patch(&work, without_finalizer(&work));
                } else if !work.is_deleting() {
                    plan.delete(&work);
                }
            }
        }
    }
}
