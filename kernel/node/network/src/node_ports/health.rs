//! `healthCheckNodePort`: tells a load balancer outside of the cluster whether this node has ready endpoints of a Service.
use crate::objects::endpoints::{self, is_ready};
use sampan_api::{Key, views::ServiceSpec};
use sampan_data_plane::tables::PortTarget;
use sampan_node_plugins::{ObjectChange, ObjectIndex};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

/// The port of kube-proxy's `/healthz`, at which clouds check nodes for the traffic policy `Cluster`.
pub const NODE_HEALTH_PORT: u16 = 10256;

pub struct HealthChecks {
    node: String,
    /// The unspecified address; that of IPv6 accepts both families.
    address: IpAddr,
    by_service: BTreeMap<Key, HealthCheck>,
    /// The Services of the type LoadBalancer.
    balancers: BTreeSet<Key>,
    /// The namespaces whose endpoints must be counted again.
    uncounted: BTreeSet<String>,
    has_changed: bool,
}

#[derive(Default)]
struct HealthCheck {
    number: u16,
    endpoints: usize,
}

impl HealthChecks {
    pub fn new(node: &str, is_dual: bool) -> Self {
        HealthChecks {
            node: node.to_owned(),
            address: if is_dual {
                Ipv6Addr::UNSPECIFIED.into()
            } else {
                Ipv4Addr::UNSPECIFIED.into()
            },
            by_service: BTreeMap::new(),
            balancers: BTreeSet::new(),
            uncounted: BTreeSet::new(),
            has_changed: false,
        }
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange) {
        match &*key.resource {
            "services" => {
                let spec = object
                    .as_ref()
                    .map(|service| service.field_value("spec"))
                    .unwrap_or_default();
                let spec = ServiceSpec::new(&spec);

                self.has_changed |= if spec.type_() == ServiceSpec::TYPE_LOAD_BALANCER {
                    self.balancers.insert(key.clone())
                } else {
                    self.balancers.remove(key)
                };
                match u16::try_from(spec.health_check_node_port()) {
                    Ok(number @ 1..) => self.by_service.entry(key.clone()).or_default().number = number,
                    _ => self.has_changed |= self.by_service.remove(key).is_some(),
                }
            }
            endpoints::RESOURCE => {}
            _ => return,
        }
        self.uncounted.insert(key.namespace.to_string());
    }

    /// Counts the endpoints after changes.
    pub fn reconcile(&mut self, objects: &ObjectIndex) {
        let uncounted = std::mem::take(&mut self.uncounted);
        let checks = self.by_service.iter_mut();
        for (service, check) in checks.filter(|(key, _)| uncounted.contains(&*key.namespace)) {
            check.endpoints = count(&self.node, service, objects);
            self.has_changed = true;
        }
    }

    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = (SocketAddr, PortTarget)> {
        let healthy = PortTarget::HealthCheck {
            namespace: String::new(),
            name: String::new(),
            endpoints: 1,
        };
        let of_node = (SocketAddr::new(self.address, NODE_HEALTH_PORT), healthy);
        let of_services = self.by_service.iter().map(|(service, check)| {
            let target = PortTarget::HealthCheck {
                namespace: service.namespace.to_string(),
                name: service.name.to_string(),
                endpoints: check.endpoints,
            };
            (SocketAddr::new(self.address, check.number), target)
        });
        of_services.chain((!self.balancers.is_empty()).then_some(of_node))
    }
}

/// Returns the number of a Service's ready endpoints on a node, in the family that has most.
fn count(node: &str, service: &Key, objects: &ObjectIndex) -> usize {
    let mut by_family: BTreeMap<String, BTreeSet<Vec<String>>> = BTreeMap::new();
    for slice in endpoints::slices_of(service, objects) {
        let all = endpoints::of(slice).into_iter().flatten();
        let here = all.filter(|endpoint| endpoint.node_name.as_deref() == Some(node) && is_ready(endpoint));
        by_family
            .entry(slice.field("addressType").unwrap_or_default())
            .or_default()
            .extend(here.filter_map(|endpoint| endpoint.addresses));
    }
    by_family.values().map(BTreeSet::len).max().unwrap_or(0)
}
