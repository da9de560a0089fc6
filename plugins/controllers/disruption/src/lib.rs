//! The controller `disruption`: keeps the status of PodDisruptionBudgets, above all how many pods may be disrupted now.
//!
//! Evictions reduce that number. So it is only written to the revision of the budget that was read; otherwise a
//! concurrent eviction would be undone before its pod is gone.
use sampan_sdk::{
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    pod_model::{conditions, eviction::BUDGETS},
    time,
    views::{
        Condition, IntOrString, JobSpec, OwnerReference, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus,
        ReplicaSetSpec,
    },
};
use std::collections::{BTreeMap, BTreeSet};
use workload::{budgets::selects, pods::is_ready};

/// The fields to read of each pod.
const POD: &[&str] = &["metadata", "status.phase", "status.conditions"];

#[derive(Default)]
pub struct Disruption;

impl Controller for Disruption {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Counts how many pods of each PodDisruptionBudget may be disrupted.";
        description("disruption", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For(BUDGETS), Watch::Selected("pods")]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        if let Some(budget) = snapshot.get(key)
            && !budget.is_deleting()
        {
            let pods = pods_of(&budget, snapshot);
            status(&mut plan, &budget, &Count::of(&budget, &pods, snapshot), now_ms);
        }
        Ok(plan)
    }
}

/// Returns the pods of a budget that have not ended.
fn pods_of(budget: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let within = Query::in_namespace("pods", &budget.key.namespace);
    let labels = PodDisruptionBudgetSpec::new(budget.spec()).selector().match_labels();
    let mut pods = snapshot.list(&within.matching_labels(labels.json()).only(POD));
    pods.retain(|pod| selects(budget, pod) && !pod.is_finished());
    pods
}

/// The counts of a budget.
struct Count {
    expected: i64,
    healthy: i64,
    desired: i64,
}

impl Count {
    fn of(budget: &Object, pods: &[Object], snapshot: &dyn Snapshot) -> Self {
        let healthy = pods.iter().filter(|pod| is_ready(pod));

        let spec = PodDisruptionBudgetSpec::new(budget.spec());
        let (expected, desired) = match (spec.min_available(), spec.max_unavailable()) {
            (Some(IntOrString::Int(least)), _) => (length(pods), least),
            (Some(IntOrString::String(share)), _) => {
                let expected = wanted(pods, snapshot);
                (expected, part(share, expected))
            }
            (_, Some(IntOrString::Int(most))) => {
                let expected = wanted(pods, snapshot);
                (expected, expected - most)
            }
            (_, Some(IntOrString::String(share))) => {
                let expected = wanted(pods, snapshot);
                (expected, expected - part(share, expected))
            }
            // Neither `minAvailable` nor `maxUnavailable` is set.
            _ => (length(pods), 0),
        };

        Count {
            expected,
            healthy: i64::try_from(healthy.count()).unwrap_or(i64::MAX),
            desired: desired.max(0),
        }
    }

    /// Returns how many pods may be disrupted.
    fn allowed(&self) -> i64 {
        match self.expected {
            0 => 0,
            _ => (self.healthy - self.desired).max(0),
        }
    }
}

fn length(pods: &[Object]) -> i64 {
    i64::try_from(pods.len()).unwrap_or(i64::MAX)
}

/// Returns a percentage of a number of pods. Kubernetes rounds it up for both fields.
fn part(share: &str, of: i64) -> i64 {
    let percent: i64 = share.strip_suffix('%').and_then(|text| text.parse().ok()).unwrap_or(0);
    (of * percent + 99) / 100
}

/// Returns the expected number of pods: the sum of what their controllers request. Pods without a controller, or with
/// an unknown kind of controller, are counted themselves.
fn wanted(pods: &[Object], snapshot: &dyn Snapshot) -> i64 {
    let mut known: BTreeMap<&str, Option<(String, i64)>> = BTreeMap::new();
    let mut makers = BTreeSet::new();
    let mut sum = 0;
    for pod in pods {
        let maker = pod.controller_ref().and_then(|owner| {
            let found = || scale(&pod.key.namespace, owner, snapshot);
            known.entry(owner.uid()).or_insert_with(found).clone()
        });
        match maker {
            None => sum += 1,
            Some((uid, scale)) => sum += if makers.insert(uid) { scale } else { 0 },
        }
    }
    sum
}

/// Returns the uid of the object that determines the number of pods, and that number.
fn scale(namespace: &str, owner: OwnerReference<'_>, snapshot: &dyn Snapshot) -> Option<(String, i64)> {
    let resource = match owner.kind() {
        "ReplicaSet" => "replicasets.apps",
        "ReplicationController" => "replicationcontrollers",
        "Deployment" => "deployments.apps",
        "StatefulSet" => "statefulsets.apps",
        "Job" => "jobs.batch",
        _ => return None,
    };
    let found = snapshot.get(&Key::new(resource, namespace, owner.name()))?;
    if owner.uid() != found.uid() {
        return None;
    }

    // The ReplicaSets of a Deployment share its replicas, during a rollout too.
    let above = found.controller_ref();
    if let Some(above) = above.filter(|above| resource == "replicasets.apps" && above.kind() == "Deployment") {
        return scale(namespace, above, snapshot);
    }

    let scale = match resource {
        "jobs.batch" => {
            let spec = JobSpec::new(found.spec());
            spec.parallelism()
                .unwrap_or(1)
                .min(spec.completions().unwrap_or(i64::MAX))
        }
        // The other kinds have the same field.
        _ => ReplicaSetSpec::new(found.spec()).replicas(),
    };
    Some((found.uid().to_owned(), scale))
}

fn status(plan: &mut Plan, budget: &Object, count: &Count, now_ms: u64) {
    let allowed = count.allowed();
    let (status, reason) = match allowed {
        0 => ("False", "InsufficientPods"),
        _ => ("True", "SufficientPods"),
    };

    let now = time::format(now_ms);
    let known = budget.condition("DisruptionAllowed").map(Condition::new);
    let same_status = known.filter(|known| known.status() == status);
    let condition = Condition::builder()
        .type_("DisruptionAllowed")
        .status(status)
        .reason(reason)
        .message("")
        .observed_generation(budget.generation())
        .last_transition_time(same_status.map_or(Some(&*now), Condition::last_transition_time));
    let conditions = conditions::with_last(budget.status(), condition.build());

    let status = PodDisruptionBudgetStatus::builder()
        .observed_generation(budget.generation())
        .disruptions_allowed(allowed)
        .current_healthy(count.healthy)
        .desired_healthy(count.desired)
        .expected_pods(count.expected)
        .conditions(Vec::from_iter(
            conditions.iter().map(|one| Condition::new(one).to_builder()),
        ));
    plan.patch_status(budget, status.build());
}

sampan_sdk::export_controller!(Disruption);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::controller::FakeSnapshot;
    use sampan_sdk::serde_json::json;

    #[test]
    fn golden() {
        sampan_sdk::testing::golden::<super::Disruption>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }

    /// Otherwise the write could undo an eviction that happened after the pods were counted.
    #[test]
    fn a_count_is_for_the_budget_as_it_was_read() {
        let mut budget = sampan_sdk::testing::object(BUDGETS, "b", json!({"minAvailable": 1, "selector": {}}));
        budget.revision = 7;
        let plan = Disruption
            .reconcile(&budget.key, &FakeSnapshot::new(vec![budget.clone()]), 0)
            .unwrap();
        assert_eq!(plan.writes.iter().map(|write| write.expect).collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn shares_are_rounded_up() {
        let parts = [("50%", 7), ("0%", 7), ("100%", 7), ("1%", 7), ("50%", 0)].map(|(share, of)| part(share, of));
        assert_eq!(parts, [4, 0, 7, 1, 0]);
    }
}
