//! Knows whose each address of the cluster is, from what only the cluster and its administrators write.
use network_annotations::backends::is_of_cluster;
use sampan_sdk::{
    ingress_02::{Address, Change, NamespacedName, Pair, View, address},
    network::{EndpointSlice, Node, Service},
    pod_model::well_known::SLICE_MANAGED_BY,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// For each address, the name of its object, once for each time that it is listed. No list is empty.
#[derive(Default)]
struct Index(BTreeMap<Address, Vec<Rc<NamespacedName>>>);

/// A name with its addresses.
type Listed = (NamespacedName, Vec<Address>);

impl Index {
    /// Returns the addresses that an object has gained or lost.
    fn update<T>(&mut self, pair: &Pair<'_, T>, read: impl Fn(&T) -> Option<Listed>) -> Vec<Address> {
        let [before, after] = [pair.before, pair.after].map(|object| {
            let (name, addresses) = object.and_then(&read).unwrap_or_default();
            let name = Rc::new(name);
            BTreeSet::from_iter(addresses.into_iter().map(|address| (address, name.clone())))
        });

        for (address, name) in before.difference(&after) {
            let mut names = self.0.remove(address).unwrap_or_default();
            if let Some(at) = names.iter().position(|own| own == name) {
                names.remove(at);
            }
            self.0.extend((!names.is_empty()).then_some((*address, names)));
        }
        for (address, name) in after.difference(&before) {
            let names = self.0.entry(*address).or_insert_with(|| Vec::with_capacity(1));
            names.insert(names.partition_point(|own| own < name), name.clone());
        }
        before
            .symmetric_difference(&after)
            .map(|(address, _)| *address)
            .collect()
    }

    fn at(&self, address: Address) -> impl Iterator<Item = &NamespacedName> {
        self.0.get(&address).into_iter().flatten().map(Rc::as_ref)
    }
}

#[derive(Default)]
pub struct Addresses {
    nodes: Index,
    cluster_ips: Index,
    /// The pods of Services, their load balancers and their `externalIPs`.
    services: Index,
}

impl Addresses {
    /// Follows a change, and returns the addresses that it concerns.
    pub fn update(&mut self, change: &Change<'_>) -> Vec<Address> {
        match change {
            Change::Node(pair) => self.nodes.update(pair, |node| Some((pair.name.clone(), of_node(node)))),
            Change::Service(pair) => {
                let inside = |service: &Service| Some((pair.name.clone(), service.cluster_addresses()));
                let outside = |service: &Service| {
                    let all = [service.load_balancer_addresses(), service.external_addresses()];
                    Some((pair.name.clone(), all.concat()))
                };
                [
                    self.cluster_ips.update(pair, inside),
                    self.services.update(pair, outside),
                ]
                .concat()
            }
            Change::EndpointSlice(pair) => self.services.update(pair, |slice| {
                let service = slice.service().filter(|_| is_written_by_cluster(slice))?;
                let texts = slice.endpoints.iter().flat_map(|endpoint| &endpoint.addresses);
                let addresses = texts.filter_map(|text| address(text)).collect();
                Some((NamespacedName::new(&pair.name.namespace, service), addresses))
            }),
            _ => Vec::new(),
        }
    }

    pub fn is_of_node(&self, address: Address) -> bool {
        self.nodes.0.contains_key(&address)
    }

    pub fn cluster_ip_of(&self, address: Address) -> Option<&NamespacedName> {
        self.cluster_ips.at(address).next()
    }

    pub fn services_at(&self, address: Address) -> impl Iterator<Item = &NamespacedName> {
        self.services.at(address)
    }
}

/// A node also has the first address in the range of its pods.
fn of_node(node: &Node) -> Vec<Address> {
    let listed = node.status.addresses.iter().filter_map(|one| address(&one.address));
    listed.chain(crate::pools::gateway(&node.pod_ranges())).collect()
}

fn is_written_by_cluster(slice: &EndpointSlice) -> bool {
    is_of_cluster(slice.metadata.labels.get(SLICE_MANAGED_BY).map(String::as_str))
}

pub fn is_alias(name: &NamespacedName, view: &View) -> bool {
    view.services
        .get(name)
        .is_some_and(|service| service.spec.kind == "ExternalName")
}

/// Returns whether a Service leads to nothing but what the cluster has selected for it.
pub fn has_only_own_endpoints(name: &NamespacedName, view: &View) -> bool {
    !is_alias(name, view) && view.slices_of(name).all(is_written_by_cluster)
}
