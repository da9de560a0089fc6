//! Changes for Services, NetworkPolicies and DNS.
use super::check::{Check, Finding, POLICIES, described, joined, selects_pod, texts, those, unfinished_pods};
use crate::commands::upgrade::inventory::Inventory;
use network_annotations::service::SOURCE_RANGES;
use sampan_api::service_account::NODE_ANNOTATION;
use sampan_corefile::Translation;
use sampan_manifests::doc::{Doc, list, plain};
use serde_json::Value;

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
                joined(texts(&service.value, "/spec/externalIPs"))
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
            let applies = |map: &Doc| !Translation::of(map.at("/data")).data().is_empty();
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
    let is_balancer = object.text("/spec/type") == "LoadBalancer";
    let of_service = list(&object.value, "/spec/ports").iter();
    let of_service = of_service.flat_map(|port| [Some(&port["nodePort"]), is_balancer.then(|| &port["port"])]);

    let containers = list(&object.value, "/spec/containers")
        .iter()
        .filter(|_| object.at("/spec/hostNetwork") != true);
    let of_pod = containers
        .flat_map(|container| list(container, "/ports"))
        .map(|port| &port["hostPort"]);
    joined(
        of_service
            .flatten()
            .chain(of_pod)
            .filter(|port| port.as_u64() > Some(0))
            .map(plain),
    )
}

fn source_ranges(service: &Doc) -> Option<String> {
    let annotated = service.value["metadata"]["annotations"][SOURCE_RANGES].as_str();
    let ranges = texts(&service.value, "/spec/loadBalancerSourceRanges").chain(annotated);
    joined(ranges.filter(|_| service.text("/spec/type") == "LoadBalancer"))
}

fn unenforced_pods(inventory: &Inventory) -> Vec<Finding> {
    // Of the nodes with an agent, only those without root have no range.
    let is_rootless = |node: &&Doc| {
        node.value["metadata"]["annotations"][NODE_ANNOTATION].is_string() && node.text("/spec/podCIDR").is_empty()
    };
    let nodes = Vec::from_iter(inventory.all("nodes").filter(is_rootless).map(Doc::name));
    let pods = unfinished_pods(inventory).filter(|pod| nodes.contains(&pod.text("/spec/nodeName")));

    described(pods, |pod| {
        joined(
            inventory
                .all(POLICIES)
                .filter(|policy| selects_pod(policy, pod))
                .map(|policy| format!("networkpolicy/{}", policy.name())),
        )
    })
}

fn named_egress_ports(policy: &Doc) -> Option<String> {
    let has_block = |rule: &&Value| list(rule, "/to").iter().any(|peer| peer["ipBlock"].is_object());
    let rules = list(&policy.value, "/spec/egress").iter().filter(has_block);
    joined(
        rules
            .flat_map(|rule| list(rule, "/ports"))
            .filter_map(|port| port["port"].as_str()),
    )
}

fn is_headless_on_loopback(slice: &Doc) -> bool {
    let is_headless = !slice.value["metadata"]["labels"]["service.kubernetes.io/headless"].is_null();
    let mut addresses = list(&slice.value, "/endpoints")
        .iter()
        .flat_map(|one| texts(one, "/addresses"));
    is_headless && addresses.any(|address| address == "127.0.0.1")
}
