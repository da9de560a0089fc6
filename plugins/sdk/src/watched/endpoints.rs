//! Chooses the endpoints of a Service port that receive connections: the ready ones, or, if there are none, those that
//! are terminating but still serve.
use super::{
    objects::{EndpointConditions, EndpointPort, ServicePort},
    view::{NamespacedName, View},
};
use std::collections::BTreeMap;
use world_network::{
    address,
    sampan::network::types::{Address, Family},
};

/// The values of `internalTrafficPolicy` and `externalTrafficPolicy`: connections may go to all endpoints of the cluster,
/// or only to those on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

/// The state of a usable endpoint; the better one comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Ready,
    ServesUntilGone,
}

impl State {
    fn of(conditions: &EndpointConditions) -> Option<Self> {
        if conditions.is_ready() {
            Some(State::Ready)
        } else if conditions.is_serving() && conditions.is_terminating() {
            Some(State::ServesUntilGone)
        } else {
            None
        }
    }
}

/// An endpoint that receives connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chosen {
    pub address: Address,
    pub port: u16,
    /// Set if it runs on this node.
    pub local: bool,
    /// Set if it is terminating but still serves.
    pub terminating: bool,
}

/// The usable endpoints of a Service port, without duplicate addresses.
///
/// ```
/// use sampan_sdk::{network::*, serde_json::json};
/// # use std::collections::BTreeSet;
/// # #[derive(Default)]
/// # struct Mine;
/// # impl Network for Mine {
/// #     type Key = ();
/// #     fn describe() -> Description { description("mine", "1.0.0", "") }
/// #     fn watches() -> &'static [&'static str] { &["nodes", "endpointslices.discovery.k8s.io"] }
/// #     fn tables() -> &'static [Table] { &[] }
/// #     fn touched(&self, _: &Change<'_>, _: &View, _: &mut BTreeSet<()>) {}
/// #     fn desired(&self, _: &(), _: &View) -> Vec<Entry> { Vec::new() }
/// # }
///
/// let slice = json!({"metadata": {"labels": {"kubernetes.io/service-name": "web"}}, "ports": [{"port": 8080}], "endpoints": [
///     {"addresses": ["10.244.2.7"], "nodeName": "b"},
///     {"addresses": ["10.244.2.8"], "nodeName": "b", "conditions": {"ready": false}},
/// ]});
/// # let mut planner = Planner::<Mine>::default();
/// # let key = Key { resource: "endpointslices.discovery.k8s.io".into(), namespace: "shop".into(), name: "web-1".into() };
/// # planner.plan(vec![Delta::Changed(Object { key, json: slice.to_string() })]);
/// # let view = planner.view();
/// // `view` is that of another node, and has the slice.
/// let endpoints = Endpoints::of(view, &NamespacedName::new("shop", "web"), &ServicePort::default(), Family::V4);
/// let chosen: Vec<_> = endpoints.chosen(TrafficPolicy::Cluster).map(|one| (one.address, one.port)).collect();
/// assert_eq!(chosen, [(address("10.244.2.7").unwrap(), 8080)]);
/// assert_eq!(endpoints.chosen(TrafficPolicy::Local).count(), 0);
/// ```
pub struct Endpoints(BTreeMap<(Address, u16), (State, bool, bool)>);

impl Endpoints {
    pub fn of(view: &View, service: &NamespacedName, port: &ServicePort, family: Family) -> Self {
        let mut found = BTreeMap::new();
        // As with kube-proxy, a slice that is labelled as headless gets no connections to a cluster IP.
        let has_address = || {
            view.services
                .get(service)
                .is_some_and(|own| !own.cluster_addresses().is_empty())
        };

        for slice in view.slices_of(service) {
            if slice.metadata.labels.contains_key("service.kubernetes.io/headless") && has_address() {
                continue;
            }
            let same = |other: &&EndpointPort| other.name == port.name && other.protocol == port.protocol;
            let Some(number) = slice.ports.iter().find(same).and_then(|port| port.port) else {
                continue;
            };

            for endpoint in &slice.endpoints {
                let Some(state) = State::of(&endpoint.conditions) else {
                    continue;
                };
                // All addresses of an endpoint are equivalent, so the first one is used.
                let Some(address) = endpoint.addresses.first().and_then(|text| address(text)) else {
                    continue;
                };
                if address.family() != family {
                    continue;
                }

                let local = endpoint.node_name == view.node;
                let known = (state, !local, endpoint.conditions.is_terminating());
                // An endpoint may be in two slices while it moves from one to the other.
                let best = found.entry((address, number)).or_insert(known);
                *best = known.min(*best);
            }
        }
        Endpoints(found)
    }

    /// Returns whether the port has no usable endpoint in the whole cluster.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the endpoints that receive connections under a traffic policy.
    pub fn chosen(&self, policy: TrafficPolicy) -> impl Iterator<Item = Chosen> {
        let within = move |(_, remote, _): &(State, bool, bool)| policy == TrafficPolicy::Cluster || !remote;
        let best = self.0.values().filter(|known| within(known)).map(|known| known.0).min();
        let chosen = self.0.iter();
        let chosen = chosen.filter(move |(_, known)| within(known) && Some(known.0) == best);
        chosen.map(|(&(address, port), &(_, remote, terminating))| Chosen {
            address,
            port,
            local: !remote,
            terminating,
        })
    }
}
