//! Counts the work for each Service, which must not grow with their number, and tests that no requeue is missing.
use crate::{LoadBalancer, addresses, ingresses};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Object, Operation, Plan, Query, Snapshot, Write},
    serde_json::json,
};
use std::{
    cell::Cell,
    collections::{BTreeSet, VecDeque},
};

/// The number of keys that share a snapshot.
const BATCH: usize = 4;

struct Cluster {
    plugin: LoadBalancer,
    state: FakeSnapshot,
    queue: VecDeque<Key>,
    /// The objects read, the queries and the requeues.
    work: Cell<usize>,
}

impl Snapshot for Cluster {
    fn get(&self, key: &Key) -> Option<Object> {
        self.work.update(|work| work + 1);
        self.state.get(key)
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        let found = self.state.list(query);
        self.work.update(|work| work + 1 + found.len());
        found
    }

    fn count(&self, query: &Query) -> usize {
        self.work.update(|work| work + 1);
        self.state.count(query)
    }
}

impl Cluster {
    /// Returns a cluster at rest, with two nodes and an instance that has read all Services.
    fn new(config: &Value) -> Self {
        let nodes = (0..2).map(|at| {
            json!({"kind": "Node", "metadata": {"name": format!("n{at}")}, "status": {
                "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{at}")}]}})
        });
        let mut cluster = Cluster {
            plugin: LoadBalancer::default(),
            state: FakeSnapshot::from_json(&nodes.collect()),
            queue: VecDeque::from([key("deleted")]),
            work: Cell::default(),
        };
        cluster.plugin.configure(config).unwrap();
        cluster.settle();
        cluster
    }

    fn write(&mut self, key: Key, operation: Operation) {
        let mut plan = Plan::default();
        plan.writes.push(Write {
            key,
            operation,
            expect: 0,
        });
        self.apply(plan);
    }

    fn create(&mut self, name: &str, port: usize) {
        let service =
            json!({"spec": {"type": "LoadBalancer", "ipFamilies": ["IPv4", "IPv6"], "ports": [{"port": port}]}});
        self.write(key(name), Operation::Create(service));
    }

    fn apply(&mut self, plan: Plan) {
        self.state.apply(&plan);
        self.work.update(|work| work + plan.wake_ups.len());

        let due = plan.wake_ups.into_iter().filter(|(_, after_ms)| *after_ms == 0);
        for key in plan
            .writes
            .into_iter()
            .map(|write| write.key)
            .chain(due.map(|(key, _)| key))
        {
            if !self.queue.contains(&key) {
                self.queue.push_back(key);
            }
        }
    }

    /// Reconciles until nothing is due, and returns the work. No two Services may have a port of an address at any time.
    fn settle(&mut self) -> usize {
        while !self.queue.is_empty() {
            let keys = Vec::from_iter(self.queue.drain(..BATCH.min(self.queue.len())));
            let plans = Vec::from_iter(keys.iter().map(|key| self.plugin.reconcile(key, self, 0).unwrap()));
            plans.into_iter().for_each(|plan| self.apply(plan));

            let mut used = BTreeSet::new();
            for service in self.state.list(&Query::all("services")) {
                for address in addresses(&service) {
                    assert!(used.insert((address, crate::holders::ports(&service))), "{address}");
                }
            }
        }
        self.work.take()
    }

    fn addresses(&self, name: &str) -> String {
        let all = addresses(&self.state.get(&key(name)).unwrap());
        Vec::from_iter(all.iter().map(ToString::to_string)).join(" ")
    }
}

fn key(name: &str) -> Key {
    Key::new("services", "default", name)
}

/// Returns the work of creating Services and Ingresses, of a cordon, and of deleting the Services.
fn work(config: &Value, count: usize, port: fn(usize) -> usize, served: usize) -> [usize; 3] {
    let mut cluster = Cluster::new(config);
    let names = Vec::from_iter((0..count).map(|at| format!("s{at}")));
    let mut creation = 0;
    for (at, name) in names.iter().enumerate() {
        cluster.create(name, port(at));
        cluster.write(
            Key::new(ingresses::RESOURCE, "default", name),
            Operation::Create(json!({})),
        );
        // The first half comes at once, the rest one by one.
        if at >= count / 2 {
            creation += cluster.settle();
        }
    }
    assert_eq!(
        names.iter().filter(|name| !cluster.addresses(name).is_empty()).count(),
        served.min(count)
    );

    cluster.write(
        Key::new("nodes", "", "n0"),
        Operation::Patch(json!({"spec": {"unschedulable": true}})),
    );
    let cordon = cluster.settle();
    assert!(names.iter().all(|name| !cluster.addresses(name).contains("192.0.2.0")));

    let delete = |name: &String| {
        cluster.write(key(name), Operation::Delete);
        cluster.settle()
    };
    [creation, cordon, names.iter().rev().map(delete).sum()]
}

#[track_caller]
fn assert_linear(config: &Value, port: fn(usize) -> usize, served: usize) {
    let [few, many] = [12, 120].map(|count| work(config, count, port, served));
    assert!(
        few.iter().zip(many).all(|(few, many)| many <= 12 * few),
        "{few:?} {many:?}"
    );
}

#[test]
fn the_work_is_linear_with_ports_of_the_nodes() {
    assert_linear(&json!({}), |at| 8000 + at, usize::MAX);
}

#[test]
fn the_work_is_linear_if_all_want_one_port() {
    assert_linear(&json!({}), |_| 80, 1);
}

#[test]
fn the_work_is_linear_with_a_pool() {
    assert_linear(
        &json!({"pool": ["198.51.100.0/24", "2001:db8::/64"]}),
        |_| 80,
        usize::MAX,
    );
}

#[test]
fn a_service_gets_what_another_gives_up() {
    for config in [json!({}), json!({"pool": ["198.51.100.1"]})] {
        for change in [
            Operation::Delete,
            Operation::Patch(json!({"spec": {"type": "ClusterIP"}})),
        ] {
            // Otherwise the Service comes in the same batch as the change.
            for waits_before in [true, false] {
                let mut cluster = Cluster::new(&config);
                cluster.create("first", 80);
                cluster.settle();
                let held = cluster.addresses("first");

                if waits_before {
                    cluster.create("second", 80);
                    cluster.settle();
                    assert_eq!(cluster.addresses("second"), "");
                }
                cluster.write(key("first"), change.clone());
                if !waits_before {
                    cluster.create("second", 80);
                }
                cluster.settle();
                assert_eq!(cluster.addresses("second"), held, "{config} {change:?} {waits_before}");
            }
        }
    }
}

#[test]
fn services_that_wait_for_each_other_come_to_rest() {
    let mut cluster = Cluster::new(&json!({}));
    cluster.create("a", 80);
    cluster.create("b", 81);
    cluster.settle();

    for name in ["a", "b"] {
        cluster.write(
            key(name),
            Operation::Patch(json!({"spec": {"ports": [{"port": 80}, {"port": 81}]}})),
        );
    }
    // The new ports clash until the addresses are gone.
    for name in ["a", "b"] {
        cluster.apply(cluster.plugin.reconcile(&key(name), &cluster, 0).unwrap());
    }
    cluster.settle();
    assert_eq!(cluster.addresses("a") + &cluster.addresses("b"), "");
}

#[test]
fn the_first_free_address_is_given_after_a_deletion() {
    let mut cluster = Cluster::new(&json!({"pool": ["198.51.100.0/24"]}));
    for name in ["a", "b", "c"] {
        cluster.create(name, 80);
        cluster.settle();
    }
    cluster.write(key("a"), Operation::Delete);
    cluster.create("d", 80);
    cluster.settle();
    assert_eq!(cluster.addresses("d"), "198.51.100.0");
}

#[test]
fn an_address_in_another_spelling_is_not_given_again() {
    let mut cluster = Cluster::new(&json!({"pool": ["2001:db8::/64"]}));
    cluster.create("a", 80);
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": "2001:DB8:0::1", "ipMode": "VIP"}]}}});
    cluster.write(key("a"), Operation::PatchStatus(status));
    cluster.settle();

    cluster.create("b", 80);
    cluster.settle();
    assert_eq!(
        ["a", "b"].map(|name| cluster.addresses(name)),
        ["2001:db8::1", "2001:db8::2"]
    );
}
