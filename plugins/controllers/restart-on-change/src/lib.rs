//! The controller `restart-on-change`: rolls out an annotated workload when one of its ConfigMaps or Secrets changes.
//!
//! The pod template lists the versions of these objects in an annotation, so that a change of one is a change of the template.
//! The servers set the same list when they admit a write of the workload.
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Object, Plan, Snapshot, Watch, description},
    pod_model::{
        references,
        well_known::{CONFIG_VERSIONS as VERSIONS, RESTART_ON_CHANGE as ENABLED},
    },
    serde_json::json,
    views::DeploymentSpec,
};
use std::collections::{BTreeMap, BTreeSet};

const WORKLOADS: [&str; 3] = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];

/// The objects of one `apply` cause one rollout.
const DEBOUNCE_MS: u64 = 500;

/// The end of a name in the key that updates a workload. The workload's own key only finds it outdated, and starts the delay.
const DUE: &str = "/versions";

#[derive(Default)]
pub struct RestartOnChange;

impl Controller for RestartOnChange {
    fn describe() -> Description {
        description(
            "restart-on-change",
            env!("CARGO_PKG_VERSION"),
            "Rolls out annotated workloads when their ConfigMaps or Secrets change.",
        )
    }

    fn watches() -> Vec<Watch> {
        WORKLOADS.map(Watch::For).into()
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &["configmaps", "secrets"],
            writes: &WORKLOADS,
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let due = key.name.strip_suffix(DUE);
        let workload = snapshot.get(&Key::new(&key.resource, &key.namespace, due.unwrap_or(&key.name)));
        if let Some(workload) = workload.filter(is_enabled) {
            update(&mut plan, &workload, snapshot);
        }
        if due.is_none() && !std::mem::take(&mut plan.writes).is_empty() {
            plan.requeue_after(
                &Key::new(&key.resource, &key.namespace, &format!("{}{DUE}", key.name)),
                DEBOUNCE_MS,
            );
        }
        Ok(plan)
    }
}

fn is_enabled(workload: &Object) -> bool {
    workload.annotation(ENABLED) == Some("true")
}

/// Writes the current versions to the template. A deleted object keeps its last version, since new pods might not start
/// without it.
fn update(plan: &mut Plan, workload: &Object, snapshot: &dyn Snapshot) {
    // The other workloads have the same field.
    let template = DeploymentSpec::new(workload.spec()).template();
    let listed = template.metadata().annotations().get(VERSIONS).unwrap_or_default();
    let last: BTreeMap<_, _> = listed.split(',').filter_map(|entry| entry.split_once('=')).collect();

    let config_maps = references::config_maps(template.spec().json()).map(|name| ("configmaps", name));
    let secrets = references::secrets(template.spec().json()).map(|name| ("secrets", name));
    let mut entries = BTreeSet::new();
    for (resource, name) in config_maps.chain(secrets).collect::<BTreeSet<_>>() {
        let path = format!("{resource}/{name}");
        entries.extend(match snapshot.get(&Key::new(resource, &workload.key.namespace, name)) {
            Some(source) => Some(format!("{path}={}.{}", source.uid(), source.generation())),
            None => last.get(path.as_str()).map(|version| format!("{path}={version}")),
        });
    }

    let current = Vec::from_iter(entries).join(",");
    if current != listed {
        plan.patch(
            workload,
            json!({"spec": {"template": {"metadata": {"annotations": {VERSIONS: current}}}}}),
        );
    }
}

sampan_sdk::export_controller!(RestartOnChange);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        Value,
        controller::{FakeSnapshot, Operation},
    };

    fn object(resource: &str, name: &str, json: Value) -> Object {
        Object::new(Key::new(resource, "default", name), 7, json)
    }

    fn cluster(enabled: &str, listed: &str) -> FakeSnapshot {
        let spec = json!({
            "volumes": [{"secret": {"secretName": "word"}}, {"projected": {"sources": [{"configMap": {"name": "gone"}}]}}],
            "containers": [{"envFrom": [{"configMapRef": {"name": "conf"}}, {"secretRef": {"name": "word"}}]}],
        });
        let template = json!({"metadata": {"annotations": {VERSIONS: listed}}, "spec": spec});
        let web = json!({"metadata": {"annotations": {ENABLED: enabled}}, "spec": {"template": template}});
        FakeSnapshot::new(vec![
            object("deployments.apps", "web", web),
            object("configmaps", "conf", json!({"metadata": {"uid": "c", "generation": 2}})),
            object("secrets", "word", json!({"metadata": {"uid": "s", "generation": 1}})),
        ])
    }

    /// Follows the requeues of a change. Returns their delay, and the lists that are written.
    fn after_change(snapshot: &FakeSnapshot) -> (u64, Vec<Value>) {
        let (mut keys, mut delay, mut written) =
            (vec![(Key::new("deployments.apps", "default", "web"), 0)], 0, Vec::new());
        while let Some((key, after)) = keys.pop() {
            let plan = RestartOnChange.reconcile(&key, snapshot, 0).unwrap();
            delay += after;
            keys.extend(plan.wake_ups);
            for write in plan.writes {
                let Operation::Patch(patch) = write.operation else {
                    panic!("{write:?}")
                };
                assert_eq!(write.expect, 7);
                written.push(patch["spec"]["template"]["metadata"]["annotations"][VERSIONS].clone());
            }
        }
        (delay, written)
    }

    #[test]
    fn an_outdated_list_is_replaced_after_the_delay_and_keeps_deleted_objects() {
        let snapshot = cluster("true", "configmaps/conf=c.1,configmaps/gone=g.4");
        let expected = vec![json!("configmaps/conf=c.2,configmaps/gone=g.4,secrets/word=s.1")];
        assert_eq!(after_change(&snapshot), (DEBOUNCE_MS, expected));
    }

    #[test]
    fn current_workloads_and_those_without_the_annotation_stay() {
        for snapshot in [
            cluster("true", "configmaps/conf=c.2,secrets/word=s.1"),
            cluster("false", ""),
        ] {
            assert_eq!(after_change(&snapshot), (0, Vec::new()));
        }
    }
}
