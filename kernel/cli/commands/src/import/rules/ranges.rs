//! Finds the address ranges of the old cluster. Services keep their addresses, and settings may name the range of pods.
use crate::import::plan::ImportPlan;
use ipnet::IpNet;
use sampan_api::{
    pod_model::cidr,
    views::{List, NodeSpec, ServiceCIDRSpec, ServiceSpec},
};
use std::net::IpAddr;

pub fn service_addresses(plan: &ImportPlan) -> Vec<IpAddr> {
    let services = plan
        .items
        .iter()
        .filter(|item| item.moves() && item.kind() == "Service");
    let specs = services.map(|service| ServiceSpec::new(service.spec()));
    let addresses = specs.flat_map(|spec| spec.cluster_ips().iter().chain([spec.cluster_ip()]));
    addresses.filter_map(|address| address.parse().ok()).collect()
}

/// Returns for each family the smallest range with all of some others, and at most these prefix lengths.
fn covering(parts: &[IpNet], longest: [u8; 2]) -> Vec<IpNet> {
    let of_family = |is_ipv6: bool| {
        let parts = Vec::from_iter(parts.iter().filter(|part| part.addr().is_ipv6() == is_ipv6));
        let mut range = IpNet::new(parts.first()?.addr(), longest[usize::from(is_ipv6)])
            .ok()?
            .trunc();
        while !parts.iter().all(|part| range.contains(*part)) {
            range = range.supernet()?;
        }
        Some(range)
    };
    [false, true].into_iter().filter_map(of_family).collect()
}

fn parsed<'a>(ranges: impl Iterator<Item = &'a str>) -> Vec<IpNet> {
    ranges.filter_map(cidr::parse).collect()
}

pub fn find(plan: &mut ImportPlan) {
    let stated = plan
        .find("servicecidr/kubernetes")
        .map(|range| parsed(ServiceCIDRSpec::new(range.spec()).cidrs().iter()));
    plan.service_ranges = stated.unwrap_or_else(|| {
        covering(
            &Vec::from_iter(service_addresses(plan).into_iter().map(IpNet::from)),
            [16, 112],
        )
    });

    let of_cilium = plan.items.iter().filter(|item| item.is("cilium.io", "CiliumNode"));
    let mut ranges = parsed(of_cilium.flat_map(|node| List::<&str>::new(node.at("/spec/ipam/podCIDRs"))));
    if ranges.is_empty() {
        let nodes = plan.items.iter().filter(|item| item.kind() == "Node");
        let specs = nodes.map(|node| NodeSpec::new(node.spec()));
        ranges = parsed(specs.flat_map(|spec| spec.pod_cidrs().iter().chain([spec.pod_cidr()])));
    }
    plan.pod_ranges = covering(&ranges, [16, 56]);
}
