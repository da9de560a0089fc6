//! Changes for Services, NetworkPolicies and DNS.
use super::check::{Check, Finding, LabelledPods, POLICIES, described, joined, those, unfinished_pods};
use crate::commands::upgrade::inventory::Inventory;
use network_annotations::service::SOURCE_RANGES;
use sampan_api::{
    service_account::NODE_ANNOTATION,
    views::{
        ConfigMap, Container, ContainerPort, EndpointSlice, IntOrString, NetworkPolicy, NetworkPolicyEgressRule, Node,
        Pod, Service, ServicePort, ServiceSpec,
    },
};
use sampan_corefile::Translation;
use sampan_manifests::doc::Doc;
use std::collections::BTreeSet;

pub const CHECKS: &[Check] = &[
    Check {
        name: "HostFirewall",
        is_harmful: false,
        change: "Load balancers, node ports and host ports will no longer pass a firewall of the node that drops by default.",
        step: "Run the new `sampan doctor` on each node. If it finds such a firewall, open these ports with the command that it prints.",
        find: |all| described(all.all("services").chain(unfinished_pods(all)), outside_ports),
    },
    Check {
        name: "SourceRanges",
        is_harmful: true,
        change: "Source ranges will also hold for pods and nodes, and those of a Gateway at its node ports.",
        step: "Add the ranges of such clients and of an outside load balancer. Pods can use the cluster IP instead.",
        find: |all| described(all.all("services"), source_ranges),
    },
    Check {
        name: "ExternalIps",
        is_harmful: false,
        change: "A Service will need the consent of an administrator for its externalIPs. Those in use stay allowed.",
        step: "Check them, and add sampan.dev/allowed-external-ips to the manifests of their namespaces.",
        find: |all| {
            described(all.all("services"), |service| {
                joined(Service::new(&service.value).spec().external_ips())
            })
        },
    },
    Check {
        name: "PolicyWithoutRoot",
        is_harmful: true,
        change: "A node without root enforces no NetworkPolicy, so it will stop the pods that one restricts.",
        step: "Move these pods to a node with root, or leave them out of the policies.",
        find: unenforced_pods,
    },
    Check {
        name: "NamedEgressPort",
        is_harmful: true,
        change: "An egress rule with an ipBlock and a named port allowed nothing, and will allow that port of the block's pods.",
        step: "Remove the rules that are not meant to allow this.",
        find: |all| described(all.all(POLICIES), named_egress_ports),
    },
    Check {
        name: "CoreDnsConfig",
        is_harmful: true,
        change: "Nodes will follow forward, hosts and rewrite in the ConfigMaps of CoreDNS.",
        step: "Delete them if they should not apply.",
        find: |all| {
            let is_of_coredns = |map: &Doc| {
                map.namespace() == sampan_corefile::NAMESPACE && sampan_corefile::CONFIG_MAPS.contains(&map.name())
            };
            let applies = |map: &Doc| {
                !Translation::of(ConfigMap::new(&map.value).data().json())
                    .data()
                    .is_empty()
            };
            those(all.all("configmaps"), |map| is_of_coredns(map) && applies(map))
        },
    },
    Check {
        name: "HeadlessLoopback",
        is_harmful: true,
        change: "The name of a headless Service will lead to the node's address in the pod network, instead of 127.0.0.1.",
        step: "Let the hostNetwork pods of these Services listen on all addresses.",
        find: |all| those(all.all("endpointslices.discovery.k8s.io"), is_headless_on_loopback),
    },
];

/// Returns the ports of a Service or a pod that clients outside the cluster reach.
fn outside_ports(object: &Doc) -> Option<String> {
    let service = Service::new(&object.value).spec();
    let is_balancer = service.type_() == ServiceSpec::TYPE_LOAD_BALANCER;
    let node_ports = service.ports().iter().map(ServicePort::node_port);
    let balanced = service.ports().iter().filter(|_| is_balancer).map(ServicePort::port);

    let pod = Pod::new(&object.value).spec();
    let containers = pod.containers().iter().filter(|_| !pod.host_network());
    let host_ports = containers.flat_map(Container::ports).map(ContainerPort::host_port);

    let all = node_ports.chain(balanced).chain(host_ports);
    joined(all.filter(|port| *port > 0).map(|port| port.to_string()))
}

fn source_ranges(service: &Doc) -> Option<String> {
    let service = Service::new(&service.value);
    let annotated = service.metadata().annotations().get(SOURCE_RANGES);
    let ranges = service.spec().load_balancer_source_ranges().iter().chain(annotated);
    joined(ranges.filter(|_| service.spec().type_() == ServiceSpec::TYPE_LOAD_BALANCER))
}

fn unenforced_pods(inventory: &Inventory) -> Vec<Finding> {
    // Of the nodes with an agent, only those without root have no range.
    let is_rootless = |node: &&Doc| {
        let node = Node::new(&node.value);
        node.metadata().annotations().contains_key(NODE_ANNOTATION) && node.spec().pod_cidr().is_empty()
    };
    let nodes = BTreeSet::from_iter(inventory.all("nodes").filter(is_rootless).map(Doc::name));
    let pods = unfinished_pods(inventory).filter(|pod| nodes.contains(&Pod::new(&pod.value).spec().node_name()));

    let policies = LabelledPods::new(inventory).policies(inventory.all(POLICIES));
    described(pods, |pod| {
        let own = policies.get(&pod.key())?.iter();
        joined(own.map(|policy| format!("networkpolicy/{}", policy.name())))
    })
}

fn named_egress_ports(policy: &Doc) -> Option<String> {
    let rules = NetworkPolicy::new(&policy.value).spec().egress().iter();
    let with_block = rules.filter(|rule| rule.to().iter().any(|peer| peer.ip_block().is_set()));
    let ports = with_block.flat_map(NetworkPolicyEgressRule::ports);
    joined(ports.filter_map(|port| match port.port()? {
        IntOrString::String(name) => Some(name),
        IntOrString::Int(_) => None,
    }))
}

fn is_headless_on_loopback(slice: &Doc) -> bool {
    let slice = EndpointSlice::new(&slice.value);
    let is_headless = slice.metadata().labels().contains_key("service.kubernetes.io/headless");
    is_headless
        && slice
            .endpoints()
            .iter()
            .any(|one| one.addresses().contains("127.0.0.1"))
}
