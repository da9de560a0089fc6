//! Finds the address ranges of the old cluster. Services keep their addresses, and settings may name the range of pods.
use crate::import::plan::Plan;
use ipnet::IpNet;
use sampan_api::pod_model::cidr;
use serde_json::Value;
use std::net::IpAddr;

pub fn service_addresses(plan: &Plan) -> Vec<IpAddr> {
    let services = plan
        .items
        .iter()
        .filter(|item| item.moves() && item.kind() == "Service");
    let addresses = services.flat_map(|service| {
        service
            .list("/spec/clusterIPs")
            .iter()
            .chain([service.at("/spec/clusterIP")])
    });
    addresses.filter_map(|address| address.as_str()?.parse().ok()).collect()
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

fn parsed<'a>(values: impl Iterator<Item = &'a Value>) -> Vec<IpNet> {
    values.filter_map(|value| cidr::parse(value.as_str()?)).collect()
}

pub fn find(plan: &mut Plan) {
    let stated = plan
        .find("servicecidr/kubernetes")
        .map(|range| parsed(range.list("/spec/cidrs").iter()));
    plan.service_ranges = stated.unwrap_or_else(|| {
        covering(
            &Vec::from_iter(service_addresses(plan).into_iter().map(IpNet::from)),
            [16, 112],
        )
    });
    let of_cilium = plan.items.iter().filter(|item| item.is("cilium.io", "CiliumNode"));
    let mut ranges = parsed(of_cilium.flat_map(|node| node.list("/spec/ipam/podCIDRs")));
    if ranges.is_empty() {
        let nodes = plan.items.iter().filter(|item| item.kind() == "Node");
        ranges = parsed(nodes.flat_map(|node| node.list("/spec/podCIDRs").iter().chain([node.at("/spec/podCIDR")])));
    }
    plan.pod_ranges = covering(&ranges, [16, 56]);
}
