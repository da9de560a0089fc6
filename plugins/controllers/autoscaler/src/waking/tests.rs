//! Changes of objects, with the calls that the kernel makes for the controller's watches.
use super::*;
use crate::{Autoscaler, target::DEPLOYMENTS};
use sampan_sdk::controller::{Controller, FakeSnapshot, Watch};
use std::cell::Cell;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

const NOW_MS: u64 = 15_000_000_000;

#[derive(Default)]
struct Cluster {
    state: FakeSnapshot,
    /// The number of objects that lists have returned.
    listed: Cell<usize>,
    /// The keys that wait for a time.
    timers: BTreeSet<Key>,
}

impl Snapshot for Cluster {
    fn get(&self, key: &Key) -> Option<Object> {
        self.state.get(key)
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        let found = self.state.list(query);
        self.listed.set(self.listed.get() + found.len());
        found
    }

    fn count(&self, query: &Query) -> usize {
        self.list(query).len()
    }
}

impl Cluster {
    /// Returns a cluster with a Deployment at zero, a Service and an autoscaler for each name.
    fn with(names: &[&str], metric: &str) -> Self {
        let (mut cluster, mut plan) = (Cluster::default(), Plan::default());
        for name in names {
            let (metadata, labels) = (json!({"name": name}), json!({"app": name}));
            let spec = json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}});
            plan.create(DEPLOYMENTS, "default", json!({"metadata": metadata, "spec": spec}));
            let spec = json!({"clusterIP": "10.43.0.2", "selector": labels});
            plan.create(SERVICES, "default", json!({"metadata": metadata, "spec": spec}));
            let spec = json!({"scaleTargetRef": {"kind": "Deployment", "name": name}, "minReplicas": 0, "maxReplicas": 2,
                "metrics": [{"type": metric}]});
            let autoscaler = json!({"kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": spec});
            plan.create(AUTOSCALERS, "default", autoscaler);
        }
        cluster.commit(&plan);
        cluster
    }

    /// Applies a plan, and returns the keys that it triggers.
    fn apply(&mut self, plan: &Plan) -> BTreeSet<Key> {
        let before = self.state.list(&Query::all("*"));
        self.state.apply(plan);
        let after = self.state.list(&Query::all("*"));
        let (watches, mut keys) = (Autoscaler::watches(), BTreeSet::new());
        let Watch::For(own) = watches[0] else {
            panic!("{watches:?}")
        };
        let all = before.iter().chain(&after);
        for changed in all.filter(|object| !before.contains(object) || !after.contains(object)) {
            for watch in &watches {
                match *watch {
                    Watch::For(resource) if resource == changed.key.resource => drop(keys.insert(changed.key.clone())),
                    Watch::Selected(resource) if resource == changed.key.resource => {
                        let selects =
                            |object: &&Object| changed.matches(&json!({"matchLabels": object.spec()["selector"]}));
                        let own = after.iter().filter(|object| object.key.resource == own);
                        keys.extend(own.filter(selects).map(|object| object.key.clone()));
                    }
                    _ => {}
                }
            }
        }
        keys
    }

    /// Applies a plan, and reconciles until no key is due.
    fn commit(&mut self, plan: &Plan) {
        let mut due = self.apply(plan);
        for _ in 0..1000 {
            let Some(key) = due.pop_first() else { return };
            let plan = Autoscaler.reconcile(&key, self, NOW_MS).unwrap();
            self.timers.remove(&key);
            due.extend(self.apply(&plan));
            for (key, after_ms) in plan.wake_ups {
                if after_ms == 0 { &mut due } else { &mut self.timers }.insert(key);
            }
        }
        panic!("the controller triggers itself: {due:?}");
    }

    fn patch(&mut self, resource: &str, name: &str, spec: &Value) {
        let mut plan = Plan::default();
        plan.patch(
            &self.get(&Key::new(resource, "default", name)).unwrap(),
            json!({"spec": spec}),
        );
        self.commit(&plan);
    }

    fn delete_all(&mut self, resource: &str) {
        let mut plan = Plan::default();
        self.list(&Query::all(resource))
            .iter()
            .for_each(|object| plan.delete(object));
        self.commit(&plan);
    }

    /// Publishes a sample without pods for `web`, and reconciles its autoscaler.
    fn sample(&mut self) {
        let (key, mut plan) = (Key::new(AUTOSCALERS, "default", "web"), Plan::default());
        let autoscaler = self.get(&key).unwrap();
        let sample =
            json!({"metadata": autoscaler.json["metadata"], "sample": {"atMs": NOW_MS, "nextMs": NOW_MS + 15_000}});
        let mut objects = self.state.list(&Query::all("*"));
        objects.push(Object::new(Key::new(AUTOSCALERS, "default", "web/metrics"), 1, sample));
        self.state = FakeSnapshot::new(objects);
        plan.patch(&autoscaler, json!({"metadata": {"annotations": {"sampled": ""}}}));
        self.commit(&plan);
    }

    /// Returns `SERVICE>AUTOSCALER` for each slice.
    fn slices(&self) -> Vec<String> {
        let pair = |slice: &Object| {
            format!(
                "{}>{}",
                text(&slice.labels()[SERVICE_NAME]),
                slice.annotation(WAKES).unwrap()
            )
        };
        self.list(&Query::all(SLICES)).iter().map(pair).collect()
    }
}

#[test]
fn slices_follow_services_templates_and_autoscalers() {
    let mut cluster = Cluster::with(&["db", "web"], "Pods");
    assert_eq!(cluster.slices(), ["db>db", "web>web"]);
    cluster.patch(SERVICES, "db", &json!({"selector": {"app": null, "tier": "front"}}));
    assert_eq!(cluster.slices(), ["web>web"]);
    let tier = |tier: Value| json!({"template": {"metadata": {"labels": {"tier": tier}}}});
    cluster.patch(DEPLOYMENTS, "web", &tier("front".into()));
    assert_eq!(cluster.slices(), ["db>web", "web>web"]);
    cluster.patch(DEPLOYMENTS, "web", &tier(Value::Null));
    assert_eq!(cluster.slices(), ["web>web"]);
    for (resource, without, with) in [
        (
            SERVICES,
            json!({"clusterIP": "None"}),
            json!({"clusterIP": "10.43.0.2"}),
        ),
        (AUTOSCALERS, json!({"minReplicas": 1}), json!({"minReplicas": 0})),
    ] {
        cluster.patch(resource, "web", &without);
        assert_eq!(cluster.slices(), [""; 0]);
        cluster.patch(resource, "web", &with);
        assert_eq!(cluster.slices(), ["web>web"]);
    }
}

#[test]
fn slices_go_with_their_service_or_target() {
    for resource in [SERVICES, DEPLOYMENTS] {
        let mut cluster = Cluster::with(&["web"], "Pods");
        cluster.delete_all(resource);
        assert_eq!(cluster.slices(), [""; 0], "{resource}");
    }
}

#[test]
fn a_deleted_slice_or_revision_comes_back() {
    let mut cluster = Cluster::with(&["web"], "Pods");
    cluster.delete_all(SLICES);
    assert_eq!(cluster.slices(), ["web>web"]);
    cluster.delete_all(REVISIONS);
    assert_eq!(cluster.count(&Query::all(REVISIONS)), 1);
}

#[test]
fn a_slice_stays_while_the_revision_is_missing() {
    let (mut cluster, mut plan) = (Cluster::with(&["web"], "Pods"), Plan::default());
    plan.delete(&cluster.list(&Query::all(REVISIONS))[0]);
    cluster.apply(&plan);
    let service = Key::new(SERVICES, "default", "web");
    assert_eq!(Autoscaler.reconcile(&service, &cluster, NOW_MS), Ok(Plan::default()));
}

#[test]
fn a_cut_name_leads_to_its_service() {
    let name = "a".repeat(60);
    let cluster = Cluster::with(&[&name, "web"], "Pods");
    let slice = Key::new(SLICES, "default", &format!("{}bcdfg", &name[..MAX_PREFIX]));
    let plan = Autoscaler.reconcile(&slice, &cluster, NOW_MS).unwrap();
    assert_eq!(plan.wake_ups, [(Key::new(SERVICES, "default", &name), 0)]);
}

#[test]
fn other_workloads_add_no_reads() {
    let listed = |names: &[&str]| Cluster::with(names, "Pods").listed.get();
    assert_eq!(listed(&["a", "b", "c", "d"]), 4 * listed(&["a"]));
}

#[test]
fn a_target_at_zero_has_a_timer_only_if_a_metric_can_wake_it() {
    for (metric, timers) in [("Pods", 0), ("Resource", 0), ("Object", 1), ("External", 1)] {
        let mut cluster = Cluster::with(&["web"], metric);
        assert_eq!(cluster.timers.len(), 1, "the status waits for a sample");
        cluster.sample();
        assert_eq!(cluster.timers.len(), timers, "{metric}");
        cluster.patch(DEPLOYMENTS, "web", &json!({"replicas": 1}));
        assert_eq!(cluster.timers.len(), 1, "{metric}");
    }
}
