//! Tests of who holds the ports of the ingress.
use super::*;
use sampan_api::{dual_stack::DualStackRange, ranges};
use sampan_client::WatchEvent;
use sampan_node_plugins::ClusterBounds;
use serde_json::json;
use test_manifests::PodManifest;

/// The node `here` at 192.0.2.1.
struct Node {
    ports: IngressPorts,
    objects: ObjectIndex,
    bounds: ClusterBounds,
    ingresses: IngressOptions,
}

fn sockets() -> Vec<SocketAddr> {
    [80, 443].map(|port| SocketAddr::from(([192, 0, 2, 1], port))).into()
}

impl Node {
    /// Starts with stored ports, and with stored routes or without.
    fn start(held: Option<&[u16]>, has_routes: bool) -> Self {
        let addresses = IngressAddresses {
            http: sockets(),
            https: Vec::new(),
        };
        let mut ports = IngressPorts::new(&addresses, held.map(|held| held.iter().copied().collect()));
        ports.want(if has_routes { sockets() } else { Vec::new() });
        Node {
            ports,
            objects: ObjectIndex::default(),
            bounds: ClusterBounds::new("here", DualStackRange::of_v4(ranges::SERVICES)),
            ingresses: IngressOptions::default(),
        }
    }

    fn synced() -> Self {
        let mut node = Node::start(None, false);
        for resource in ["services", "pods"] {
            node.objects.take(resource, WatchEvent::Synced(Default::default()));
        }
        node
    }

    fn take(&mut self, json: &Value, event: fn(Box<Object>) -> WatchEvent) {
        let object = Object::from_value(json).unwrap();
        for change in self
            .objects
            .take(&object.key().unwrap().resource, event(Box::new(object)))
        {
            self.bounds.update(&change);
            self.ingresses.update(&change);
            self.ingresses.settle(&self.objects);
            self.ports.update(&change, self.bounds.bounds());
        }
    }

    fn held(&mut self) -> Vec<u16> {
        self.ports
            .settle(&self.objects)
            .iter()
            .map(|(at, _)| at.port())
            .collect()
    }
}

fn object(kind: &str, spec: Value, status: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": "a", "name": "front"}, "spec": spec, "status": status})
}

/// A load balancer that holds port 80, and has no address now.
fn recorded() -> Value {
    let status = json!({"conditions": [{"type": "ports.sampan.dev/TCP-80"}]});
    object(
        "Service",
        json!({"type": "LoadBalancer", "ports": [{"port": 80}]}),
        status,
    )
}

fn external(address: &str, protocol: &str) -> Value {
    object(
        "Service",
        json!({"externalIPs": [address], "ports": [{"port": 80, "protocol": protocol}]}),
        json!({}),
    )
}

fn host_port_pod(node: &str, phase: &str) -> Value {
    PodManifest::named("front")
        .namespace("a")
        .spec(json!({"nodeName": node}))
        .container(json!({"name": "c", "ports": [{"containerPort": 8080, "hostPort": 80}]}))
        .status(json!({"phase": phase}))
        .json()
}

#[test]
fn the_first_holder_keeps_a_port_until_it_is_gone() {
    for holder in [
        recorded(),
        external("192.0.2.1", "TCP"),
        host_port_pod("here", "Pending"),
    ] {
        let mut node = Node::synced();
        node.take(&holder, WatchEvent::Applied);
        node.ports.want(sockets());
        assert_eq!(node.held(), [443], "{holder}");
        node.take(&holder, WatchEvent::Deleted);
        assert_eq!(node.held(), [80, 443], "{holder}");
        node.take(&holder, WatchEvent::Applied);
        assert_eq!(node.held().contains(&80), holder != recorded(), "{holder}");
        node.ports.want(Vec::new());
        assert_eq!(node.held(), [0; 0]);
    }
}

#[test]
fn others_hold_nothing() {
    let pending = object("Service", recorded()["spec"].clone(), json!({}));
    for other in [
        pending,
        external("192.0.2.2", "TCP"),
        external("192.0.2.1", "UDP"),
        host_port_pod("there", "Running"),
        host_port_pod("here", "Failed"),
    ] {
        let mut node = Node::synced();
        node.take(&other, WatchEvent::Applied);
        node.ports.want(sockets());
        assert_eq!(node.held(), [80, 443], "{other}");
    }
}

#[test]
fn a_restart_neither_takes_nor_loses_a_port() {
    let mut node = Node::start(Some(&[443]), true);
    assert_eq!(node.held(), [443]);
    let mut node = Node::start(None, true);
    node.take(&external("192.0.2.1", "TCP"), WatchEvent::Applied);
    assert_eq!(node.held(), [80, 443]);
}

#[test]
fn each_served_ingress_is_warned_once() {
    let mut node = Node::synced();
    node.take(&recorded(), WatchEvent::Applied);
    for name in ["served", "foreign"] {
        let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
        let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"namespace": "b", "name": name, "uid": name},
            "spec": {"defaultBackend": backend, "rules": [{"host": name}]}});
        node.take(&ingress, WatchEvent::Applied);
    }
    let mut events = || {
        node.ports.want(sockets());
        node.held();
        let is_served = |host: &HostName| *host == HostName::Exact("served".to_owned());
        node.ports.events(&node.objects, &node.ingresses, is_served)
    };
    let [event] = &events()[..] else {
        panic!("not one event")
    };
    assert_eq!(event.about.name, "served");
    assert!(
        event.message.contains("80/TCP") && event.message.contains("Service a/front"),
        "{}",
        event.message
    );
    assert!(events().is_empty());
}
