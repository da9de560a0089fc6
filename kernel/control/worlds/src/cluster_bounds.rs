//! The node's own knowledge of the cluster's addresses: the bounds that plans of plugins are checked against.
use crate::{
    ObjectChange, ingress,
    network::{Address, Bounds, NodeBounds, PodKey, Range, ranges_of},
};
use sampan_api::{
    Key, Object,
    dual_stack::DualStackRange,
    ingress_references, ranges,
    views::{NodeSpec, NodeStatus, PodSpec, ServiceSpec, ServiceStatus},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The bounds, updated from the objects.
#[derive(Clone, Default)]
pub struct ClusterBounds {
    bounds: Bounds,
    /// The cluster's own ranges of Services.
    service_ranges: Vec<Range>,
    /// The cluster IPs beyond those, of further ServiceCIDRs. They are read from the Services, since a watch of ServiceCIDRs
    /// could be behind that of Services.
    further: BTreeMap<Key, Vec<Range>>,
    /// The external addresses of each Service. Several Services may have the same one.
    external: BTreeMap<Key, Vec<Address>>,
    /// The addresses of each load balancer.
    balancers: BTreeMap<Key, Vec<Address>>,
    ingress: ingress::Bounds,
    /// The Secrets and ConfigMaps that each object names for the proxy.
    references: BTreeMap<Key, Vec<Key>>,
}

impl ClusterBounds {
    /// Creates the bounds of a node, from the ranges of Services.
    pub fn new(node: &str, services: DualStackRange) -> Self {
        let bounds = Bounds {
            node: node.to_owned(),
            service_ranges: ranges_of(services),
            node_ports: ranges::NODE_PORTS,
            ..Bounds::default()
        };
        ClusterBounds {
            service_ranges: bounds.service_ranges.clone(),
            bounds,
            ..Self::default()
        }
    }

    /// Sets whether the node runs without root.
    #[must_use]
    pub fn rootless(mut self, is_rootless: bool) -> Self {
        self.ingress.is_rootless = is_rootless;
        self
    }

    /// Returns the bounds for the ingress' routing table.
    pub fn ingress(&self) -> &ingress::Bounds {
        &self.ingress
    }

    pub fn bounds(&self) -> &Bounds {
        &self.bounds
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, change: &ObjectChange) {
        let object = change.object.as_deref();
        match &*change.key.resource {
            "nodes" => self.node(&change.key, object),
            "services" => self.service(&change.key, object),
            "pods" => self.pod(&change.key, object),
            resource if ingress_references::RESOURCES.contains(&resource) => self.referrer(&change.key, object),
            _ => {}
        }
    }

    fn referrer(&mut self, key: &Key, object: Option<&Object>) {
        let counts = &mut self.ingress.references;
        for named in self.references.remove(key).unwrap_or_default() {
            if let Some(count @ 2..) = counts.remove(&named) {
                counts.insert(named, count - 1);
            }
        }
        for (named, _) in object
            .into_iter()
            .flat_map(|object| ingress_references::of(key, object))
        {
            *counts.entry(named.clone()).or_default() += 1;
            self.references.entry(key.clone()).or_default().push(named);
        }
    }

    fn node(&mut self, key: &Key, node: Option<&Object>) {
        let name = key.name.to_string();
        match node {
            Some(node) => drop(self.bounds.nodes.insert(name, node_bounds(node))),
            None => drop(self.bounds.nodes.remove(&name)),
        }
    }

    fn service(&mut self, key: &Key, service: Option<&Object>) {
        let spec = service.map(|service| service.field_value("spec")).unwrap_or_default();
        let spec = ServiceSpec::new(&spec);

        let mut further = addresses(spec.cluster_ips());
        further.retain(|address| !self.service_ranges.iter().any(|range| range.contains(*address)));
        if replaced(&mut self.further, key, further.into_iter().map(alone).collect()) {
            let all = self.service_ranges.iter().chain(self.further.values().flatten());
            self.bounds.service_ranges = all.copied().collect();
        }

        // Few Services have external addresses.
        if replaced(&mut self.external, key, addresses(spec.external_ips())) {
            self.bounds.external_addresses = self.external.values().flatten().copied().collect();
        }

        let balancer = service.filter(|_| spec.type_() == ServiceSpec::TYPE_LOAD_BALANCER);
        let addresses = balancer.map(balancer_addresses).unwrap_or_default();
        if replaced(&mut self.balancers, key, addresses) {
            let all: BTreeSet<Address> = self.balancers.values().flatten().copied().collect();
            self.bounds.load_balancer_ranges = all.into_iter().map(alone).collect();
        }
    }

    fn pod(&mut self, key: &Key, pod: Option<&Object>) {
        let pod_key = PodKey {
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
        };
        let is_ours = pod.is_some_and(|pod| {
            let spec = pod.field_value("spec");
            let spec = PodSpec::new(&spec);
            spec.node_name() == self.bounds.node && !spec.host_network()
        });
        if is_ours {
            self.bounds.pods.insert(pod_key)
        } else {
            self.bounds.pods.remove(&pod_key)
        };
    }
}

fn node_bounds(node: &Object) -> NodeBounds {
    let spec = node.field_value("spec");
    let spec = NodeSpec::new(&spec);
    let mut pod_ranges = Vec::from_iter(spec.pod_cidrs().iter().filter_map(Range::parse));
    if let Some(first) = Range::parse(spec.pod_cidr()).filter(|first| !pod_ranges.contains(first)) {
        pod_ranges.push(first);
    }

    let status = node.field_value("status");
    let reported = NodeStatus::new(&status).addresses().iter();
    NodeBounds {
        pod_ranges,
        addresses: addresses(reported.map(|one| one.address())),
    }
}

/// Sets the values of a key. Returns whether they have changed.
fn replaced<T: PartialEq>(known: &mut BTreeMap<Key, Vec<T>>, key: &Key, values: Vec<T>) -> bool {
    let before = if values.is_empty() {
        known.remove(key)
    } else {
        known.insert(key.clone(), values)
    };
    before.as_ref() != known.get(key)
}

/// Returns the range that consists of one address.
fn alone(address: Address) -> Range {
    Range {
        prefix: address.width(),
        address,
    }
}

/// Returns the addresses in a load balancer's status.
fn balancer_addresses(service: &Object) -> Vec<Address> {
    let status = service.field_value("status");
    let ingress = ServiceStatus::new(&status).load_balancer().ingress();
    addresses(ingress.iter().map(|one| one.ip()))
}

/// Returns those of the texts that are IP addresses.
fn addresses<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<Address> {
    let addresses = texts.into_iter().filter_map(|text| text.parse::<IpAddr>().ok());
    addresses.map(Address::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn change(resource: &str, name: &str, fields: Option<Value>) -> ObjectChange {
        let object = |fields: Value| {
            let mut object = Object::default();
            for (field, value) in fields.as_object().unwrap() {
                object.set_field(field, value);
            }
            Box::new(object)
        };
        ObjectChange {
            key: Key::new(resource, "", name),
            object: fields.map(object),
        }
    }

    #[test]
    fn bounds_follow_the_objects() {
        let mut cluster_bounds = ClusterBounds::new("here", DualStackRange::of_v4(ranges::SERVICES));
        let status = json!({"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}, {"type": "Hostname", "address": "x"}]});
        let spec = json!({"podCIDR": "10.42.1.0/24", "podCIDRs": ["10.42.1.0/24", "fd00:1::/64", "rubbish"]});
        cluster_bounds.update(&change("nodes", "there", Some(json!({"spec": spec, "status": status}))));
        let there = &cluster_bounds.bounds().nodes["there"];
        assert_eq!(there.pod_ranges.len(), 2);
        assert_eq!(there.addresses, [Address::from("192.0.2.2".parse::<IpAddr>().unwrap())]);
        cluster_bounds.update(&change("nodes", "there", None));
        assert!(cluster_bounds.bounds().nodes.is_empty());

        let external = |address: &str| Some(json!({"spec": {"externalIPs": [address]}}));
        cluster_bounds.update(&change("services", "a", external("198.51.100.1")));
        cluster_bounds.update(&change("services", "b", external("198.51.100.1")));
        cluster_bounds.update(&change("services", "a", None));
        assert_eq!(cluster_bounds.bounds().external_addresses.len(), 1);
        cluster_bounds.update(&change("services", "b", Some(json!({"spec": {}}))));
        assert!(cluster_bounds.bounds().external_addresses.is_empty());

        let status = json!({"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}, {"ip": "2001:db8:7::1"}]}});
        let balancer = |kind: &str| Some(json!({"spec": {"type": kind}, "status": status}));
        cluster_bounds.update(&change("services", "lb", balancer("LoadBalancer")));
        assert_eq!(
            cluster_bounds.bounds().load_balancer_ranges,
            ["203.0.113.7/32", "2001:db8:7::1/128"].map(|range| Range::parse(range).unwrap())
        );
        cluster_bounds.update(&change("services", "lb", balancer("ClusterIP")));
        assert!(cluster_bounds.bounds().load_balancer_ranges.is_empty());

        let pod = |node: &str, host: bool| Some(json!({"spec": {"nodeName": node, "hostNetwork": host}}));
        cluster_bounds.update(&change("pods", "a", pod("here", false)));
        cluster_bounds.update(&change("pods", "b", pod("there", false)));
        cluster_bounds.update(&change("pods", "c", pod("here", true)));
        assert_eq!(
            cluster_bounds
                .bounds()
                .pods
                .iter()
                .map(|pod| &*pod.name)
                .collect::<Vec<_>>(),
            ["a"]
        );
        cluster_bounds.update(&change("pods", "a", None));
        assert!(cluster_bounds.bounds().pods.is_empty());
    }
}
