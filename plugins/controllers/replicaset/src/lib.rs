//! The controller `replicaset`: keeps the number of pods of each ReplicaSet at its replicas.
use sampan_sdk::controller::{Controller, Description, Key, Plan, Snapshot, Watch, description};
use workload::replicas;

#[derive(Default)]
pub struct ReplicaSet;

impl Controller for ReplicaSet {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "replicaset",
            env!("CARGO_PKG_VERSION"),
            "Runs the replicas of ReplicaSets.",
        )
    }

    fn watches() -> Vec<Watch> {
        // A pod without an owner triggers the ReplicaSets whose selectors match it.
        vec![
            Watch::For("replicasets.apps"),
            Watch::Owns("pods"),
            Watch::Selected("pods"),
        ]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let plan = snapshot.get(key).map(|set| replicas::reconcile(&set, snapshot, now_ms));
        Ok(plan.unwrap_or_default())
    }
}

sampan_sdk::export_controller!(ReplicaSet);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        controller::{FakeSnapshot, Operation, Query, Write},
        serde_json::json,
    };

    /// Large ReplicaSets are scaled in several plans, each small enough to commit quickly.
    #[test]
    fn many_pods_come_and_go_in_portions() {
        let spec = json!({"replicas": 1200, "selector": {"matchLabels": {"app": "a"}},
            "template": {"metadata": {"labels": {"app": "a"}}, "spec": {}}});
        let mut set = sampan_sdk::testing::object("replicasets.apps", "a", spec);
        set.json["metadata"]["generation"] = json!(1);
        let mut memory = FakeSnapshot::new(vec![set.clone()]);
        let reconcile = |memory: &mut FakeSnapshot| {
            let plan = ReplicaSet.reconcile(&set.key, memory, 0).unwrap();
            memory.apply(&plan);
            let of =
                |wanted: fn(&Operation) -> bool| plan.writes.iter().filter(|write| wanted(&write.operation)).count();
            let (made, gone) = (
                of(|o| matches!(o, Operation::Create(_))),
                of(|o| matches!(o, Operation::Delete)),
            );
            (made, gone, plan.wake_ups.len())
        };
        assert_eq!(
            [(); 4].map(|()| reconcile(&mut memory)),
            [(500, 0, 1), (500, 0, 1), (200, 0, 0), (0, 0, 0)]
        );
        let mut plan = Plan::default();
        let found = memory.get(&Key::new("replicasets.apps", "default", "a")).unwrap();
        plan.patch(&found, json!({"spec": {"replicas": 600}}));
        memory.apply(&plan);
        assert_eq!(
            [(); 3].map(|()| reconcile(&mut memory)),
            [(0, 500, 1), (0, 100, 0), (0, 0, 0)]
        );
    }

    #[test]
    fn a_set_whose_name_is_too_long_gets_pods_with_a_valid_name() {
        let prefix = |name: &str| {
            let spec = json!({"replicas": 1, "selector": {"matchLabels": {"app": "a"}},
                "template": {"metadata": {"labels": {"app": "a"}}, "spec": {}}});
            let set = sampan_sdk::testing::object("replicasets.apps", name, spec);
            let state = FakeSnapshot::new(vec![set.clone()]);
            let plan = ReplicaSet.reconcile(&set.key, &state, 0).unwrap();
            let mut created = plan.writes.iter().filter_map(|write| match &write.operation {
                Operation::Create(pod) => pod["metadata"]["generateName"].as_str().map(str::to_owned),
                _ => None,
            });
            created.next().unwrap()
        };
        assert_eq!(prefix("web"), "web-");
        let long = "a".repeat(251);
        assert_eq!(prefix(&format!("{long}.{long}")), format!("{long}-"));
    }

    #[test]
    fn many_pods_are_adopted_in_portions_before_the_set_is_scaled() {
        let spec = json!({"replicas": 1300, "selector": {"matchLabels": {"app": "a"}},
            "template": {"metadata": {"labels": {"app": "a"}}, "spec": {}}});
        let set = sampan_sdk::testing::object("replicasets.apps", "a", spec);
        let orphan = |number: usize| {
            let mut pod = sampan_sdk::testing::object("pods", &number.to_string(), json!({}));
            pod.json["metadata"]["labels"] = json!({"app": "a"});
            pod
        };
        let mut state = FakeSnapshot::new((0..1200).map(orphan).chain([set.clone()]).collect());
        let mut reconcile = || {
            let plan = ReplicaSet.reconcile(&set.key, &state, 0).unwrap();
            state.apply(&plan);
            let adopts = |write: &&Write| matches!(write.operation, Operation::Patch(_));
            let creates = |write: &&Write| matches!(write.operation, Operation::Create(_));
            let writes = plan.writes.iter();
            (writes.clone().filter(adopts).count(), writes.filter(creates).count())
        };
        assert_eq!([(); 4].map(|()| reconcile()), [(500, 0), (500, 0), (200, 100), (0, 0)]);
    }

    #[test]
    fn a_set_keeps_the_pods_that_its_selector_cannot_match() {
        for selector in [json!({}), json!({"matchLabels": {"app": "b"}})] {
            let template = json!({"metadata": {"labels": {"app": "a"}}, "spec": {}});
            let set = sampan_sdk::testing::object(
                "replicasets.apps",
                "a",
                json!({"selector": selector, "template": template}),
            );
            let mut state = FakeSnapshot::new(vec![set.clone()]);
            for _ in 0..4 {
                let plan = ReplicaSet.reconcile(&set.key, &state, 0).unwrap();
                state.apply(&plan);
            }
            assert_eq!(state.count(&Query::all("pods")), 1, "{selector}");
        }
    }

    #[test]
    fn golden() {
        sampan_sdk::testing::golden::<super::ReplicaSet>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }
}
