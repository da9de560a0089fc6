//! Services with many pods that change at random: the slices must always be correct, with few writes.
use endpoints::Endpoints;
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Operation, Plan, Query, Snapshot},
    serde_json::json,
    testing::Rng,
};
use std::collections::BTreeMap;

const SLICES: &str = "endpointslices.discovery.k8s.io";

fn service() -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "default", "uid": "service-web"},
        "spec": {"selector": {"app": "web"}, "clusterIP": "10.96.0.1", "ports": [{"port": 80, "targetPort": "web"}]}})
}

/// Creates a pod that has one of two port numbers.
fn pod(number: usize, ready: bool, port: u16) -> Value {
    let name = format!("p{number:04}");
    let ip = format!("10.{}.{}.1", number / 200, number % 200);
    json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "uid": format!("pod-{name}"), "labels": {"app": "web"}},
        "spec": {"nodeName": "n", "containers": [{"ports": [{"name": "web", "containerPort": port}]}]},
        "status": {"phase": "Running", "podIP": ip,
            "conditions": [{"type": "Ready", "status": if ready { "True" } else { "False" }}]}})
}

/// The slices and pods. The other objects are created again for each reconciliation.
struct Cluster {
    pods: BTreeMap<usize, (bool, u16)>,
    slices: Vec<Value>,
}

impl Cluster {
    fn memory(&self) -> FakeSnapshot {
        let pods = self
            .pods
            .iter()
            .map(|(number, (ready, port))| pod(*number, *ready, *port));
        FakeSnapshot::from_json(&pods.chain(self.slices.iter().cloned()).chain([service()]).collect())
    }

    fn slices(memory: &FakeSnapshot) -> Vec<Value> {
        memory
            .list(&Query::all(SLICES))
            .into_iter()
            .map(|slice| slice.json)
            .collect()
    }

    /// Reconciles once, and checks that nothing is left to do. Returns the plan.
    fn reconcile(&mut self) -> Plan {
        let mut memory = self.memory();
        let key = Key::new("services", "default", "web");
        let mut plan = Endpoints.reconcile(&key, &memory, 0).unwrap();
        // The names of earlier slices must not be reused.
        memory.apply(&plan);
        assert_eq!(Endpoints.reconcile(&key, &memory, 0).unwrap(), Plan::default());
        self.slices = Cluster::slices(&memory);
        for (number, slice) in self.slices.iter_mut().enumerate() {
            slice["metadata"]["name"] = json!(format!("web-{number:05}"));
        }
        plan.writes.retain(|write| write.key.resource == SLICES);
        plan
    }

    /// Checks that each pod is in one slice, in its current state, and that no slice has too many endpoints.
    fn check(&self) {
        let mut found = BTreeMap::new();
        for slice in &self.slices {
            let endpoints = slice["endpoints"].as_array().unwrap();
            assert!((1..=100).contains(&endpoints.len()), "{} endpoints", endpoints.len());
            for endpoint in endpoints {
                let name = endpoint["targetRef"]["name"].as_str().unwrap()[1..]
                    .parse::<usize>()
                    .unwrap();
                let ready = endpoint["conditions"]["ready"] == true;
                let port = u16::try_from(slice["ports"][0]["port"].as_u64().unwrap()).unwrap();
                assert_eq!(found.insert(name, (ready, port)), None, "pod {name} is in two slices");
            }
        }
        assert_eq!(found, self.pods);
        let needed = self.pods.len().div_ceil(100);
        assert!(
            self.slices.len() <= 2 * needed + 4,
            "{} slices for {} pods",
            self.slices.len(),
            self.pods.len()
        );
    }
}

#[test]
fn slices_hold_what_there_is_in_few_writes() {
    let rng = &mut Rng::new(3);
    let mut cluster = Cluster {
        pods: (0..250).map(|number| (number, (true, 8080))).collect(),
        slices: Vec::new(),
    };
    assert_eq!(cluster.reconcile().writes.len(), 3);
    cluster.check();
    for _ in 0..120 {
        let number = rng.below(300);
        let change = rng.below(10);
        match change {
            0 => cluster.pods.retain(|other, _| other % 7 != number % 7),
            1 => cluster
                .pods
                .extend((0..rng.below(150)).map(|more| (300 + more, (true, 8080)))),
            2 => drop(cluster.pods.insert(number, (true, 9090))),
            3 => drop(cluster.pods.remove(&number)),
            _ => drop(cluster.pods.insert(number, (rng.chance(50), 8080))),
        }
        let slices = cluster.slices.len();
        let plan = cluster.reconcile();
        cluster.check();
        let creates = plan
            .writes
            .iter()
            .filter(|write| matches!(write.operation, Operation::Create(_)))
            .count();
        // A changed pod affects one slice, and may leave another. If slices are merged, all may be written.
        let few = match change {
            0 | 1 => slices + 3,
            _ if cluster.slices.len() < slices => slices,
            _ => 2,
        };
        assert!(
            plan.writes.len() <= few && creates <= 3,
            "change {change} took {} writes",
            plan.writes.len()
        );
    }
}

#[test]
fn one_pod_of_a_thousand_is_one_write() {
    let mut cluster = Cluster {
        pods: (0..1000).map(|number| (number, (true, 8080))).collect(),
        slices: Vec::new(),
    };
    assert_eq!(cluster.reconcile().writes.len(), 10);
    cluster.pods.insert(567, (false, 8080));
    assert_eq!(cluster.reconcile().writes.len(), 1);
    cluster.pods.remove(&567);
    assert_eq!(cluster.reconcile().writes.len(), 1);
    cluster.pods.insert(1001, (true, 8080));
    assert_eq!(cluster.reconcile().writes.len(), 1, "a new one takes the place");
    assert_eq!(cluster.reconcile().writes.len(), 0);
    cluster.check();
}

#[test]
fn an_endpoints_object_has_a_thousand_addresses_and_prefers_ready_ones() {
    let pods = (0..1010).map(|number| pod(number, number >= 20, 80));
    let mut memory = FakeSnapshot::from_json(&pods.chain([service()]).collect());
    let plan = Endpoints.reconcile(&Key::new("services", "default", "web"), &memory, 0);
    memory.apply(&plan.unwrap());
    let object = memory.get(&Key::new("endpoints", "default", "web")).unwrap();
    let count = |field: &str| object.json["subsets"][0][field].as_array().unwrap().len();
    assert_eq!((count("addresses"), count("notReadyAddresses")), (990, 10));
    assert_eq!(
        object.annotation("endpoints.kubernetes.io/over-capacity"),
        Some("truncated")
    );
}
