//! Adds what differs on each node to the node's own copy of the objects, so that every network plugin, also an older one,
//! serves it: the proxy as the endpoint of its Services, and the addresses at which NAT delivers to a load balancer.
use crate::{
    IngressAddresses,
    objects::{
        cordoned, endpoints,
        kube_dns::{NodeEndpoint, slice_port},
    },
};
use network_annotations::service::{PROXY, PROXY_GATEWAY, PROXY_INGRESS};
use sampan_api::{
    Key, Object,
    views::{IntOrString, NodeStatus, ServicePort, ServiceSpec, ServiceStatus},
};
use sampan_client::WatchEvent;
use sampan_node_plugins::{ObjectChange, ObjectIndex};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

pub struct DerivedObjects {
    endpoint: NodeEndpoint,
    ingress: IngressAddresses,
    /// The Services whose endpoint is the proxy.
    proxied: BTreeSet<Key>,
    /// The load balancers. Only a node that has been behind NAT keeps them as the servers have them, beside its own copies.
    balancers: BTreeMap<Key, Option<Box<Object>>>,
    /// Pairs of an address that this node shows, and one at which its packets may arrive.
    translations: Vec<(IpAddr, IpAddr)>,
}

impl DerivedObjects {
    pub fn new(node: &str, gateways: Vec<IpAddr>, ingress: &IngressAddresses) -> Self {
        DerivedObjects {
            endpoint: NodeEndpoint {
                node: node.to_owned(),
                addresses: gateways,
            },
            ingress: ingress.clone(),
            proxied: BTreeSet::new(),
            balancers: BTreeMap::new(),
            translations: Vec::new(),
        }
    }

    /// Applies an event of a resource to the objects, with all that follows from it. Returns their changes.
    pub fn take(&mut self, resource: &str, event: WatchEvent, objects: &mut ObjectIndex) -> Vec<ObjectChange> {
        let mut changes = objects.take(resource, event);
        let mut derived = Vec::new();
        for ObjectChange { key, object } in changes.iter().filter(|_| resource == "services") {
            let ports = object
                .as_deref()
                .and_then(|service| Some((service, self.proxy_ports(service)?)));
            if self.proxied.remove(key) || ports.is_some() {
                self.proxied.extend(ports.is_some().then(|| key.clone()));
                let slices = self.endpoint.slices_of(key, ports).into_iter();
                derived.extend(slices.flat_map(|slice| objects.take(endpoints::RESOURCE, slice)));
            }

            self.balancers.remove(key);
            if let Some(service) = object
                .as_ref()
                .filter(|service| service.may_mention("status", "ingress"))
            {
                let original = (!self.translations.is_empty()).then(|| service.clone());
                derived.extend(
                    original
                        .iter()
                        .flat_map(|service| objects.take(resource, self.behind_nat(service))),
                );
                self.balancers.insert(key.clone(), original);
            }
        }
        changes.extend(derived);
        changes
    }

    /// Follows the addresses of this node's object and of the machine. Returns the changes of the objects.
    pub fn set_addresses(&mut self, machine: &[IpAddr], objects: &mut ObjectIndex) -> Vec<ObjectChange> {
        let node = objects.get(&Key::new("nodes", "", &self.endpoint.node));
        let translations = node.map(|node| translations(node, machine)).unwrap_or_default();
        if std::mem::replace(&mut self.translations, translations) == self.translations {
            return Vec::new();
        }
        for (key, original) in self.balancers.iter_mut().filter(|(_, original)| original.is_none()) {
            *original = objects.get(key).map(|service| Box::new(Object::clone(service)));
        }
        let services = self
            .balancers
            .values()
            .flatten()
            .map(|service| self.behind_nat(service));
        services.flat_map(|service| objects.take("services", service)).collect()
    }

    /// Returns the ports of the EndpointSlice of a Service that leads to the proxy. No Service reaches another port of the node.
    fn proxy_ports(&self, service: &Object) -> Option<Vec<Value>> {
        let kind = service.metadata.annotations.get(PROXY)?.as_str();
        let one = |port: ServicePort<'_>| {
            let leads_to = |number: i64, name: &str| {
                let targets = [IntOrString::Int(number), IntOrString::String(name)];
                port.json()[ServicePort::PROTOCOL] == ServicePort::PROTOCOL_TCP
                    && port.target_port().is_some_and(|target| targets.contains(&target))
            };
            let number = match kind {
                PROXY_GATEWAY if port.has(ServicePort::NODE_PORT) => port.node_port(),
                PROXY_INGRESS if leads_to(80, "http") => self.ingress.http.first()?.port().into(),
                PROXY_INGRESS if leads_to(443, "https") => self.ingress.https.first()?.port().into(),
                _ => return None,
            };
            Some(slice_port(port, number))
        };

        let spec = service.field_value("spec");
        Some(ServiceSpec::new(&spec).ports().iter().filter_map(one).collect())
    }

    fn behind_nat(&self, service: &Object) -> WatchEvent {
        let status = service.field_value("status");
        let listed = ServiceStatus::new(&status).load_balancer().ingress();
        let shown = parsed(listed.iter().map(|one| one.ip()));
        let own = self.translations.iter().filter(|(public, _)| shown.contains(public));
        let added = &BTreeSet::from_iter(own.map(|(_, private)| *private)) - &shown;

        let mut service = Box::new(service.clone());
        if !added.is_empty() {
            cordoned::append_addresses(&mut service, status, added.iter().map(IpAddr::to_string));
        }
        WatchEvent::Applied(service)
    }
}

fn parsed<'a>(texts: impl Iterator<Item = &'a str>) -> BTreeSet<IpAddr> {
    texts.filter_map(|text| text.parse().ok()).collect()
}

/// Pairs each address of a node that the machine lacks with those that it has: the node's, or else all.
fn translations(node: &Object, machine: &[IpAddr]) -> Vec<(IpAddr, IpAddr)> {
    let status = node.field_value("status");
    let shown = parsed(NodeStatus::new(&status).addresses().iter().map(|one| one.address()));

    let mut pairs = Vec::new();
    for public in shown.iter().filter(|address| !machine.contains(address)) {
        let own = machine
            .iter()
            .filter(|own| own.is_ipv4() == public.is_ipv4() && !own.is_loopback());
        let knows_own = own.clone().any(|own| shown.contains(own));
        pairs.extend(
            own.filter(|own| !knows_own || shown.contains(*own))
                .map(|own| (*public, *own)),
        );
    }
    pairs
}
