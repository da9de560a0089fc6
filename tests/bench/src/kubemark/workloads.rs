//! The objects of the load, in the proportions of Kubernetes' load test (`clusterloader2/testing/load` in perf-tests).
//!
//! A namespace has the pods of 100 nodes: a quarter in Deployments of 250, a quarter in those of 30, and the rest in those of 5.
//! Half of the Deployments have a Service. A tenth each has a NetworkPolicy, a ConfigMap and a Secret.
use crate::testbed::IMAGE;
use serde_json::{Value, json};

pub const PODS_OF_NODE: usize = 30;
const NODES_OF_NAMESPACE: usize = 100;

pub struct Workload {
    pub namespace: String,
    pub replicas: usize,
    /// Its number among those of its size and namespace.
    index: usize,
    /// Its namespace has Services and NetworkPolicies.
    is_networked: bool,
}

/// Returns the Deployments for this many nodes, with Services and NetworkPolicies in the first `networked` namespaces.
pub fn of(nodes: usize, networked: usize) -> Vec<Workload> {
    let mut all = Vec::new();
    for (number, first) in (0..nodes).step_by(NODES_OF_NAMESPACE).enumerate() {
        let pods = NODES_OF_NAMESPACE.min(nodes - first) * PODS_OF_NODE;
        let (big, medium) = (pods / 4 / 250, pods / 4 / 30);
        for (replicas, count) in [(250, big), (30, medium), (5, (pods - 250 * big - 30 * medium) / 5)] {
            all.extend((0..count).map(|index| Workload {
                namespace: format!("load-{number}"),
                replicas,
                index,
                is_networked: number < networked,
            }));
        }
    }
    all
}

/// Returns a tenth of the Deployments of each size, of those with a Service and of the others.
pub fn tenth(all: &[Workload]) -> Vec<&Workload> {
    let mut sorted = Vec::from_iter(all);
    sorted.sort_by_key(|one| (one.replicas, one.has_service()));
    let mut tenth = Vec::from_iter(sorted.into_iter().skip(4).step_by(10));
    tenth.sort_by_key(|one| (&one.namespace, one.index));
    tenth
}

pub fn namespace(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
}

pub fn pod_spec() -> Value {
    let container = json!({"name": "web", "image": IMAGE, "resources": {"requests": {"cpu": "10m", "memory": "10M"}}});
    json!({"terminationGracePeriodSeconds": 1, "containers": [container]})
}

impl Workload {
    fn name(&self, index: usize) -> String {
        format!("size-{}-{index}", self.replicas)
    }

    fn labels(&self, index: usize) -> Value {
        json!({"name": self.name(index)})
    }

    fn object(&self, version: &str, kind: &str, field: &str, value: Value) -> Value {
        let metadata = json!({"namespace": self.namespace, "name": self.name(self.index)});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, field: value})
    }

    pub fn has_service(&self) -> bool {
        self.is_networked && self.index.is_multiple_of(2)
    }

    pub fn service(&self) -> Value {
        let spec = json!({"selector": self.labels(self.index), "ports": [{"port": 80, "targetPort": 8080}]});
        self.object("v1", "Service", "spec", spec)
    }

    /// Kubernetes' policy has only the rule for egress. That for ingress makes a node need the addresses of foreign pods.
    fn policy(&self) -> Value {
        let spec = json!({
            "podSelector": {"matchLabels": self.labels(self.index)},
            "egress": [{"to": [{"ipBlock": {"cidr": "10.0.0.0/24"}}], "ports": [{"port": 8080}]}],
            "ingress": [{"from": [{"podSelector": {"matchLabels": self.labels(self.index + 1)}}]}],
        });
        self.object("networking.k8s.io/v1", "NetworkPolicy", "spec", spec)
    }

    /// Returns all objects but the Service, with the Deployment last. Another `version` replaces the pods.
    pub fn objects(&self, version: &str) -> Vec<Value> {
        let (name, mut pod) = (self.name(self.index), pod_spec());
        let mut mounted = |kind: &str, volume: Value| {
            pod["volumes"] = json!([volume]);
            pod["containers"][0]["volumeMounts"] = json!([{"name": "settings", "mountPath": "/settings"}]);
            vec![self.object("v1", kind, "data", json!({"key": "dmFsdWU="}))]
        };
        let mut objects = match self.index % 10 {
            0 if self.is_networked => vec![self.policy()],
            3 => mounted("ConfigMap", json!({"name": "settings", "configMap": {"name": name}})),
            4 => mounted("Secret", json!({"name": "settings", "secret": {"secretName": name}})),
            _ => Vec::new(),
        };
        let template = json!({"metadata": {"labels": {"name": name, "version": version}}, "spec": pod});
        let spec =
            json!({"replicas": self.replicas, "selector": {"matchLabels": {"name": name}}, "template": template});
        objects.push(self.object("apps/v1", "Deployment", "spec", spec));
        objects
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_gets_its_pods_and_a_tenth_is_replaced() {
        for nodes in [1, 10, 150, 5000] {
            assert_eq!(
                of(nodes, 0).iter().map(|one| one.replicas).sum::<usize>(),
                nodes * PODS_OF_NODE
            );
        }
        let all = of(5000, 50);
        assert_eq!(all.iter().filter(|one| one.has_service()).count(), 8250);
        assert_eq!(tenth(&all).iter().map(|one| one.replicas).sum::<usize>(), 15_000);
    }
}
