//! Finds out who could reach an ingress controller, and lets its Services lead to Sampan's proxy.
use super::controller::{Controller, Doubt};
use crate::{
    any_object::{METADATA, SPEC},
    import::{
        item::{ANNOTATIONS as ANNOTATION_PATH, Item},
        plan::{ImportPlan, Section},
        rules::{allow_list::AllowList, balancers::pool_addresses},
    },
};
use sampan_api::views::{Container, ContainerPort, IntOrString, Node, ObjectMeta, ServicePort, ServiceSpec};
use std::{collections::BTreeMap, net::Ipv4Addr};

pub const ADD_RANGES: &str =
    "Give each Ingress that is not for all the annotation nginx.ingress.kubernetes.io/allowlist-source-range.";

const WEB_PORTS: [i64; 2] = [80, 443];

/// Any other annotation of a Service may ask a load balancer for a private address or a firewall.
const ANNOTATIONS: AllowList = AllowList(
    "meta.helm.sh/* kubectl.kubernetes.io/* prometheus.io/* external-dns.alpha.kubernetes.io/* argocd.argoproj.io/* \
     field.cattle.io/* objectset.rio.cattle.io/* metallb.io/* metallb.universe.tf/* lbipam.cilium.io/* io.cilium/lb-ipam-* \
     kube-vip.io/loadbalancerIPs kube-vip.io/vipHost",
);

/// With this label, k3s publishes a Service only on some nodes.
const NODE_POOL: &str = "svccontroller.k3s.cattle.io/lbpool";

/// The load balancers on the cluster's own machines.
const CLASSES: AllowList = AllowList("io.cilium/* metallb* kube-vip*");

/// The container's port behind each of the ports 80 and 443 that all clients could reach.
pub type Ports = BTreeMap<i64, i64>;

fn is_web(port: &ServicePort<'_>) -> bool {
    WEB_PORTS.contains(&port.port()) && port.protocol() != ServicePort::PROTOCOL_UDP
}

fn container_ports(workload: &Item) -> impl Iterator<Item = ContainerPort<'_>> {
    workload.containers().flat_map(Container::ports)
}

fn target(port: ServicePort<'_>, workload: &Item) -> i64 {
    match port.target_port() {
        None => port.port(),
        Some(IntOrString::Int(number)) => number,
        Some(IntOrString::String(name)) => container_ports(workload)
            .find(|own| own.has(ContainerPort::NAME) && own.name() == name)
            .map_or(0, ContainerPort::container_port),
    }
}

/// Returns whether a Service has only private addresses of a pool, while a node has a public one.
fn is_behind_nodes(plan: &ImportPlan, service: &Item) -> bool {
    let is_public = |address: &str| address.parse().is_ok_and(|address: Ipv4Addr| !address.is_private());
    let nodes = plan.items.iter().filter(|item| item.kind() == "Node");
    let mut of_nodes = nodes.flat_map(|node| Node::new(&node.object).status().addresses());
    let own = pool_addresses(plan, service);
    !own.is_empty() && !own.iter().any(|one| is_public(one)) && of_nodes.any(|one| is_public(one.address()))
}

fn is_for_all(plan: &ImportPlan, service: &Item) -> bool {
    // Source ranges of the wrong type must not read as none.
    let Ok(spec) = ServiceSpec::checked(service.spec()) else {
        return false;
    };

    let is_published = ["LoadBalancer", "NodePort"].contains(&spec.type_()) || !spec.external_ips().is_empty();
    let class = spec.load_balancer_class().unwrap_or_default();
    is_published
        && spec.load_balancer_source_ranges().is_empty()
        && service.label(NODE_POOL).is_empty()
        && (class.is_empty() || CLASSES.has(class, ""))
        && service
            .metadata()
            .annotations()
            .keys()
            .all(|key| ANNOTATIONS.has(key, ""))
        && !is_behind_nodes(plan, service)
}

fn host_ports(workload: &Item) -> Ports {
    if workload.pod().spec().host_network() {
        return WEB_PORTS.into_iter().map(|port| (port, port)).collect();
    }

    let at_all_addresses = container_ports(workload).filter(|port| ["", "0.0.0.0"].contains(&port.host_ip()));
    let ports = at_all_addresses.map(|port| (port.host_port(), port.container_port()));
    ports.filter(|(port, _)| WEB_PORTS.contains(port)).collect()
}

/// Returns the ports of a controller. A partial export without its Services does not tell them.
pub fn read(plan: &mut ImportPlan, controller: &mut Controller) -> Option<Ports> {
    let workload = plan.items[controller.at].clone();
    let services = plan.select(|item| item.kind() == "Service" && item.selects(&workload));
    let mut ports = host_ports(&workload);
    for service in services.iter().map(|at| &plan.items[*at]) {
        if is_for_all(plan, service) {
            let own = ServiceSpec::new(service.spec()).ports().iter().filter(is_web);
            ports.extend(own.map(|port| (port.port(), target(port, &workload))));
        }
    }

    let has_host_port = container_ports(&workload).any(|port| port.has(ContainerPort::HOST_PORT));
    if ports.is_empty() && services.is_empty() && !has_host_port && !plan.is_whole() {
        return None;
    }

    if ports.is_empty() {
        let message =
            "Perhaps only some clients could reach this ingress controller. Sampan's proxy answers all, at every node.";
        controller.doubts.push(Doubt {
            cause: plan.items[*services.first().unwrap_or(&controller.at)].setting("clients"),
            message: message.to_owned(),
            next: ADD_RANGES,
        });
    }

    for at in services {
        // The Service of the controller's webhook has the port 443 too.
        let serves_routes =
            |port: ServicePort<'_>| is_web(&port) && port.target_port() != Some(IntOrString::String("webhook"));
        if ServiceSpec::new(plan.items[at].spec())
            .ports()
            .iter()
            .any(serves_routes)
        {
            lead_to_proxy(plan, at);
        } else if plan.items[at].moves() {
            let message =
                "This Service leads to an ingress controller that Sampan replaces, at other ports than 80 and 443.";
            plan.fails(at, message, "Let its clients use the ports 80 and 443 of the nodes.");
        }
    }
    Some(ports).filter(|ports| !ports.is_empty())
}

/// Lets a controller's Service lead to Sampan's proxy, so that its name and its addresses stay.
fn lead_to_proxy(plan: &mut ImportPlan, at: usize) {
    let old = plan.items[at].clone();
    let spec = ServiceSpec::new(old.spec());

    let mut ports = Vec::new();
    for old_port in spec.ports().iter().filter(is_web) {
        let mut port = old_port.json().clone();
        port[ServicePort::TARGET_PORT] = old_port.port().into();
        ports.push(port);
    }
    if ports.len() < spec.ports().len() {
        let message = "Sampan's proxy serves only the ports 80 and 443 of this Service.";
        let next = "Give the other ports Services of the type LoadBalancer.";
        plan.tell(Section::WillNotWork, &old.setting("ports"), message, next);
    }

    let is_on_nodes = spec.type_() == ServiceSpec::TYPE_LOAD_BALANCER
        && pool_addresses(plan, &old).is_empty()
        && spec.load_balancer_ip().is_empty();

    let service = &mut plan.items[at];
    service.set(&[SPEC, ServiceSpec::PORTS.name], ports);
    service.remove(&[SPEC, ServiceSpec::SELECTOR.name]);
    service.remove(&[SPEC, ServiceSpec::EXTERNAL_TRAFFIC_POLICY.name]);
    service.remove(&[SPEC, ServiceSpec::HEALTH_CHECK_NODE_PORT.name]);
    service.remove_where(ANNOTATION_PATH, |key| key.starts_with("meta.helm.sh/"));
    service.remove(&[METADATA, ObjectMeta::MANAGED_FIELDS.name]);
    service.annotate("sampan.dev/proxy", "ingress");

    // The proxy has these ports of the nodes already.
    if is_on_nodes {
        service.set(&[SPEC, ServiceSpec::TYPE.name], ServiceSpec::TYPE_NODE_PORT);
        service.remove_where(&[SPEC], |field| field.contains("oadBalancer"));
    }

    plan.revive(at);
    let message = "The controller's Service keeps its name and its addresses, and leads to Sampan's proxy.";
    plan.translated(at, message, "");
}
