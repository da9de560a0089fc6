//! Stores the objects that a plugin received, parsed, and describes each change.
use super::{
    ingresses::{Ingress, IngressClass},
    objects::{EndpointSlice, Namespace, NetworkPolicy, Node, Pod, Service, read},
};
use crate::Value;
use object_views::EndpointHints;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use world_network::{
    address,
    sampan::network::types::{Address, Delta, Identity, Key, Range},
};

/// A namespace (empty for cluster-scoped objects) and a name.
///
/// ```
/// assert_eq!(sampan_sdk::network::NamespacedName::new("shop", "web").to_string(), "shop/web");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamespacedName {
    pub namespace: String,
    pub name: String,
}

impl NamespacedName {
    pub fn new(namespace: &str, name: &str) -> Self {
        NamespacedName {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl std::fmt::Display for NamespacedName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// An object before and after a change. Both are absent only if the object could never be parsed.
///
/// ```
/// use sampan_sdk::network::{NamespacedName, Pair, Service};
///
/// let created = Pair { name: &NamespacedName::new("shop", "web"), before: None, after: Some(&Service::default()) };
/// assert_eq!(created.both().count(), 1);
/// ```
pub struct Pair<'a, T> {
    pub name: &'a NamespacedName,
    pub before: Option<&'a T>,
    pub after: Option<&'a T>,
}

impl<'a, T> Pair<'a, T> {
    /// Returns the object before and after the change, as far as they exist.
    pub fn both(&self) -> impl Iterator<Item = &'a T> {
        self.before.into_iter().chain(self.after)
    }
}

/// A changed object, by resource.
pub enum Change<'a> {
    Node(Pair<'a, Node>),
    Namespace(Pair<'a, Namespace>),
    Service(Pair<'a, Service>),
    EndpointSlice(Pair<'a, EndpointSlice>),
    Pod(Pair<'a, Pod>),
    NetworkPolicy(Pair<'a, NetworkPolicy>),
    Ingress(Pair<'a, Ingress>),
    IngressClass(Pair<'a, IngressClass>),
    /// An object of any other resource.
    Other(&'a str, Pair<'a, Value>),
}

/// All objects that a plugin received.
///
/// ```
/// use sampan_sdk::network::{NamespacedName, Pod, View};
///
/// let mut view = View::default();
/// view.pods.insert(NamespacedName::new("shop", "web"), Pod::default());
/// view.pods.insert(NamespacedName::new("lab", "web"), Pod::default());
/// assert_eq!(view.pods_in_namespace("shop").count(), 1);
/// ```
#[derive(Debug, Default)]
pub struct View {
    /// The name of the node that the plugin runs on.
    pub node: String,
    /// The ranges of that node's pods.
    pub pod_ranges: Vec<Range>,
    /// The ranges of cluster IPs.
    pub service_ranges: Vec<Range>,
    pub nodes: BTreeMap<NamespacedName, Node>,
    pub namespaces: BTreeMap<NamespacedName, Namespace>,
    pub services: BTreeMap<NamespacedName, Service>,
    pub pods: BTreeMap<NamespacedName, Pod>,
    pub policies: BTreeMap<NamespacedName, NetworkPolicy>,
    pub ingresses: BTreeMap<NamespacedName, Ingress>,
    pub ingress_classes: BTreeMap<NamespacedName, IngressClass>,
    /// Objects of other resources, by resource.
    pub others: BTreeMap<String, BTreeMap<NamespacedName, Value>>,
    /// The EndpointSlices of each Service.
    slices: BTreeMap<NamespacedName, BTreeMap<String, EndpointSlice>>,
    /// The Service of each slice.
    services_of_slices: BTreeMap<NamespacedName, String>,
    /// The zones that each address is hinted for, by slice.
    zone_hints: BTreeMap<NamespacedName, BTreeMap<Address, Vec<String>>>,
    external_names: BTreeMap<NamespacedName, String>,
    /// The ports at which each node serves Ingresses.
    ingress_ports: BTreeMap<NamespacedName, Vec<u16>>,
    /// The Ingresses that have rules for a host, and those that refer to a Service.
    ingresses_by_host: Index<String>,
    ingresses_by_service: Index<NamespacedName>,
    /// The number of nodes for each pod range or node address, grouped by prefix length.
    node_ranges: BTreeMap<u8, BTreeMap<Address, usize>>,
}

/// The names of objects by a key that they refer to.
type Index<K> = BTreeMap<K, BTreeSet<NamespacedName>>;

impl View {
    pub(crate) fn new(me: Identity) -> Self {
        View {
            node: me.node,
            pod_ranges: me.pod_ranges,
            service_ranges: me.service_ranges,
            ..View::default()
        }
    }

    /// Returns the slices of a Service, ordered by name.
    pub fn slices_of(&self, service: &NamespacedName) -> impl Iterator<Item = &EndpointSlice> {
        self.slices.get(service).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the addresses of a Service's endpoints that have `hints.forZones`, with these zones.
    pub fn zone_hints(&self, service: &NamespacedName) -> BTreeMap<&Address, &Vec<String>> {
        let slices = self.slices.get(service).into_iter().flat_map(BTreeMap::keys);
        let hints = slices.filter_map(|slice| self.zone_hints.get(&NamespacedName::new(&service.namespace, slice)));
        hints.flatten().collect()
    }

    /// Returns a Service's `spec.externalName`, which is empty if it has none.
    pub fn external_name(&self, service: &NamespacedName) -> &str {
        self.external_names.get(service).map_or("", String::as_str)
    }

    /// Returns the TCP ports at which a node's proxy serves Ingresses.
    pub fn ingress_ports(&self, node: &NamespacedName) -> &[u16] {
        self.ingress_ports.get(node).map_or(&[], Vec::as_slice)
    }

    /// Returns the pods of a namespace.
    pub fn pods_in_namespace<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = (&'a NamespacedName, &'a Pod)> {
        let first = NamespacedName::new(namespace, "");
        self.pods
            .range(first..)
            .take_while(move |(name, _)| name.namespace == namespace)
    }

    /// Returns the NetworkPolicies of a namespace.
    pub fn policies_in_namespace<'a>(
        &'a self,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a NamespacedName, &'a NetworkPolicy)> {
        let first = NamespacedName::new(namespace, "");
        self.policies
            .range(first..)
            .take_while(move |(name, _)| name.namespace == namespace)
    }

    /// Returns the Ingresses with rules for a host. The empty string stands for every host.
    pub fn ingresses_for_host(&self, host: &str) -> impl Iterator<Item = (&NamespacedName, &Ingress)> {
        let names = self.ingresses_by_host.get(host);
        names
            .into_iter()
            .flatten()
            .filter_map(|name| self.ingresses.get_key_value(name))
    }

    /// Returns the hosts that Ingresses have rules for.
    pub fn hosts(&self) -> impl Iterator<Item = &String> {
        self.ingresses_by_host.keys()
    }

    /// Returns the Ingresses that refer to a Service.
    pub fn ingresses_for_service(&self, service: &NamespacedName) -> impl Iterator<Item = (&NamespacedName, &Ingress)> {
        let names = self.ingresses_by_service.get(service);
        names
            .into_iter()
            .flatten()
            .filter_map(|name| self.ingresses.get_key_value(name))
    }

    /// Returns the Services that Ingresses refer to.
    pub fn services_of_ingresses(&self) -> impl Iterator<Item = &NamespacedName> {
        self.ingresses_by_service.keys()
    }

    /// Returns whether an address belongs to a node or to its pod ranges.
    pub fn is_within_nodes(&self, address: Address) -> bool {
        let mut ranges = self.node_ranges.iter();
        ranges.any(|(prefix, starts)| {
            address
                .within(*prefix)
                .is_some_and(|range| starts.contains_key(&range.address))
        })
    }

    /// Returns whether a pod runs on this node.
    pub fn is_local(&self, pod: &Pod) -> bool {
        pod.spec.node_name == self.node
    }

    /// Applies a change, and calls `on_change` with a description of it.
    pub(crate) fn apply(&mut self, delta: Delta, on_change: &mut dyn FnMut(&View, &Change<'_>)) {
        let (key, json) = match delta {
            Delta::Changed(object) => (object.key, Some(object.json)),
            Delta::Gone(key) => (key, None),
        };
        let json = json.as_deref();
        let Key {
            resource,
            namespace,
            name,
        } = key;
        let name = &NamespacedName { namespace, name };

        // Replaces the object in a map, updates its index if it has one, and reports the change.
        macro_rules! pair {
            ($map:ident, $change:expr $(, $index:ident)?) => {{
                let before = swap(&mut self.$map, name, json);
                let before = before.as_ref();
                $(self.$index(before, name);)?
                let after = self.$map.get(name);
                on_change(self, &$change(Pair { name, before, after }));
            }};
        }

        match resource.as_str() {
            "nodes" => {
                set(&mut self.ingress_ports, name, json.and_then(ingress_ports));
                pair!(nodes, Change::Node, index_node);
            }
            "namespaces" => pair!(namespaces, Change::Namespace),
            "services" => {
                set(&mut self.external_names, name, json.and_then(external_name));
                pair!(services, Change::Service);
            }
            "pods" => pair!(pods, Change::Pod),
            "networkpolicies.networking.k8s.io" => pair!(policies, Change::NetworkPolicy),
            "ingressclasses.networking.k8s.io" => pair!(ingress_classes, Change::IngressClass),
            "ingresses.networking.k8s.io" => pair!(ingresses, Change::Ingress, index_ingress),
            "endpointslices.discovery.k8s.io" => {
                set(&mut self.zone_hints, name, json.and_then(zone_hints));
                let before = self.swap_slice(name, json);
                let after = self.slice(name);
                let before = before.as_ref();
                on_change(self, &Change::EndpointSlice(Pair { name, before, after }));
            }
            other => {
                let before = swap(self.others.entry(other.to_owned()).or_default(), name, json);
                let after = self.others.get(other).and_then(|objects| objects.get(name));
                let before = before.as_ref();
                on_change(self, &Change::Other(other, Pair { name, before, after }));
            }
        }
    }

    /// Updates the addresses and pod ranges of a node.
    fn index_node(&mut self, before: Option<&Node>, name: &NamespacedName) {
        for range in before.map(Node::address_ranges).unwrap_or_default() {
            let Some(starts) = self.node_ranges.get_mut(&range.prefix) else {
                continue;
            };
            match starts.get_mut(&range.address) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(starts.remove(&range.address)),
            }
            if starts.is_empty() {
                self.node_ranges.remove(&range.prefix);
            }
        }
        for range in self.nodes.get(name).map(Node::address_ranges).unwrap_or_default() {
            let starts = self.node_ranges.entry(range.prefix).or_default();
            *starts.entry(range.address).or_default() += 1;
        }
    }

    /// Updates the hosts and Services that an Ingress refers to.
    fn index_ingress(&mut self, before: Option<&Ingress>, name: &NamespacedName) {
        let after = self.ingresses.get(name);
        let hosts = |ingress: &Ingress| ingress.hosts().into_iter().map(str::to_owned).collect();
        reindex(&mut self.ingresses_by_host, name, before.map(hosts), after.map(hosts));
        let services = |ingress: &Ingress| {
            let services = ingress.services().into_iter();
            services
                .map(|service| NamespacedName::new(&name.namespace, service))
                .collect()
        };
        reindex(
            &mut self.ingresses_by_service,
            name,
            before.map(services),
            after.map(services),
        );
    }

    fn slice(&self, name: &NamespacedName) -> Option<&EndpointSlice> {
        let service = self.services_of_slices.get(name)?;
        self.slices
            .get(&NamespacedName::new(&name.namespace, service))?
            .get(&name.name)
    }

    /// Replaces a slice and returns the former one. A slice without a Service is not stored.
    fn swap_slice(&mut self, name: &NamespacedName, json: Option<&str>) -> Option<EndpointSlice> {
        let before = self.services_of_slices.remove(name).and_then(|service| {
            let service = NamespacedName::new(&name.namespace, &service);
            let slices = self.slices.get_mut(&service)?;
            let before = slices.remove(&name.name);
            if slices.is_empty() {
                self.slices.remove(&service);
            }
            before
        });
        if let Some(slice) = json.and_then(read::<EndpointSlice>)
            && let Some(service) = slice.service().map(str::to_owned)
        {
            let owner = NamespacedName::new(&name.namespace, &service);
            self.services_of_slices.insert(name.clone(), service);
            self.slices.entry(owner).or_default().insert(name.name.clone(), slice);
        }
        before
    }
}

/// Replaces an object by its parsed JSON, and returns the former one.
fn swap<T: for<'de> Deserialize<'de>>(
    map: &mut BTreeMap<NamespacedName, T>,
    name: &NamespacedName,
    json: Option<&str>,
) -> Option<T> {
    set(map, name, json.and_then(read))
}

fn set<T>(map: &mut BTreeMap<NamespacedName, T>, name: &NamespacedName, value: Option<T>) -> Option<T> {
    match value {
        Some(value) => map.insert(name.clone(), value),
        None => map.remove(name),
    }
}

fn external_name(json: &str) -> Option<String> {
    let service: Value = json.contains("externalName").then_some(json).and_then(read)?;
    let name = object_views::Service::new(&service).spec().external_name();
    (!name.is_empty()).then(|| name.to_owned())
}

fn ingress_ports(json: &str) -> Option<Vec<u16>> {
    let node: Value = json.contains(r#""ingress""#).then_some(json).and_then(read)?;
    let ports = object_views::Node::new(&node).status().daemon_endpoints().ports();
    let own = ports.iter().filter(|one| one.name() == "ingress");
    Some(own.filter_map(|one| one.port().try_into().ok()).collect())
}

fn zone_hints(json: &str) -> Option<BTreeMap<Address, Vec<String>>> {
    let slice: Value = json.contains("forZones").then_some(json).and_then(read)?;
    let endpoints = object_views::EndpointSlice::new(&slice).endpoints().iter();
    let hinted = endpoints.filter(|endpoint| endpoint.hints().has(EndpointHints::FOR_ZONES));
    let hinted = hinted.filter_map(|endpoint| {
        let zones = endpoint.hints().for_zones().iter().map(|zone| zone.name().to_owned());
        Some((address(endpoint.addresses().first()?)?, zones.collect()))
    });
    Some(hinted.collect())
}

/// Replaces the keys that an object is indexed by.
fn reindex<K: Ord>(index: &mut Index<K>, name: &NamespacedName, before: Option<Vec<K>>, after: Option<Vec<K>>) {
    for key in before.into_iter().flatten() {
        if let Some(names) = index.get_mut(&key) {
            names.remove(name);
            if names.is_empty() {
                index.remove(&key);
            }
        }
    }
    for key in after.into_iter().flatten() {
        index.entry(key).or_default().insert(name.clone());
    }
}
