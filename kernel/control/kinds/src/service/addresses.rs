//! Chooses free addresses and node ports for Services.
use crate::service_cidr;
use sampan_api::{
    ApiError, Key, Reason, Selection,
    dual_stack::DualStackRange,
    ranges::{self, IpNet},
};
use sampan_state::{Snapshot, claims::Claim};
use serde::Deserialize;
use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ops::RangeInclusive,
};

/// Number of random attempts before the whole range is searched.
const RANDOM_ATTEMPTS: usize = 32;

/// The ranges of addresses and node ports for Services.
pub struct ServiceRanges {
    pub addresses: DualStackRange,
    pub node_ports: RangeInclusive<u16>,
    /// The ranges of further ServiceCIDRs.
    further: Vec<IpNet>,
    state: Snapshot,
    /// The addresses of machines, read at most once. A machine may get one in a further range after its creation.
    machines: OnceCell<BTreeMap<IpAddr, Key>>,
}

/// The fields read from a node's status.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct NodeStatus {
    daemon_endpoints: DaemonEndpoints,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DaemonEndpoints {
    ports: Vec<DaemonPort>,
}

/// A port on which a node itself listens.
#[derive(Deserialize)]
struct DaemonPort {
    port: u16,
    protocol: String,
}

/// Returns the ports on which nodes themselves listen. A node does not serve a Service there.
pub fn daemon_ports(state: &Snapshot) -> BTreeSet<Claim> {
    let nodes = Selection::of("nodes");
    let statuses = state.list(&nodes).map(|(_, node)| node.field::<NodeStatus>("status"));
    let ports = statuses.flat_map(|status| status.unwrap_or_default().daemon_endpoints.ports);
    ports.map(|own| Claim::NodePort(own.port, own.protocol)).collect()
}

/// Returns the number of addresses in a range.
fn size(range: IpNet) -> u32 {
    let bits = range.max_prefix_len() - range.prefix_len();
    1_u32.checked_shl(bits.into()).unwrap_or(u32::MAX)
}

/// Returns the offset of the first address assigned automatically. As in Kubernetes, lower ones are left for Services that
/// name their address.
fn first_given(range: IpNet) -> u32 {
    let size = size(range);
    (size / 16).clamp(16, 256).min(size / 2).max(1)
}

fn at(range: IpNet, offset: u32) -> IpAddr {
    match range.addr() {
        IpAddr::V4(base) => Ipv4Addr::from(u32::from(base) + offset).into(),
        IpAddr::V6(base) => Ipv6Addr::from(u128::from(base) + u128::from(offset)).into(),
    }
}

impl ServiceRanges {
    /// Returns Kubernetes' message about a port that is no node port.
    pub fn port_out_of_range(&self, port: impl std::fmt::Display) -> String {
        let first = self.node_ports.start();
        let last = self.node_ports.end();
        format!("{port}: provided port is not in the valid range. The range of valid ports is {first}-{last}")
    }

    pub fn of(state: &Snapshot) -> Self {
        ServiceRanges {
            addresses: sampan_state::ranges::of(state).services,
            node_ports: ranges::NODE_PORTS,
            further: service_cidr::further_ranges(state),
            state: state.clone(),
            machines: OnceCell::new(),
        }
    }

    /// Returns the ranges of an IP family, the cluster's own first.
    fn of_family(&self, is_v6: bool) -> impl Iterator<Item = IpNet> {
        let all = self.addresses.iter().chain(self.further.iter().copied());
        all.filter(move |range| range.addr().is_ipv6() == is_v6)
    }

    /// Names the ranges of an IP family; `None` if the cluster has none.
    pub fn describe(&self, is_v6: bool) -> Option<String> {
        let texts = Vec::from_iter(self.of_family(is_v6).map(|range| range.to_string()));
        (!texts.is_empty()).then(|| texts.join(" or "))
    }

    /// Returns whether an address is in a range, and neither its first nor its last.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.of_family(address.is_ipv6())
            .any(|range| range.contains(&address) && address != range.network() && address != range.broadcast())
    }

    /// Returns whether an address is the first or the last of a range.
    pub fn is_reserved(&self, address: IpAddr) -> bool {
        self.of_family(address.is_ipv6())
            .any(|range| address == range.network() || address == range.broadcast())
    }

    /// Returns the machine that has an address. No machine starts with one in the cluster's own ranges.
    pub fn machine_at(&self, address: IpAddr) -> Option<&Key> {
        if self.addresses.iter().any(|range| range.contains(&address)) {
            return None;
        }
        self.machines
            .get_or_init(|| service_cidr::machine_addresses(&self.state))
            .get(&address)
    }

    /// Chooses a free address of an IP family.
    ///
    /// # Errors
    /// `Forbidden` if none is free.
    pub fn free_address(&self, is_v6: bool) -> Result<IpAddr, ApiError> {
        self.of_family(is_v6)
            .find_map(|range| self.free_in(range))
            .ok_or_else(|| {
                let all = self.describe(is_v6).unwrap_or_default();
                let message =
                    format!("no address is free in {all}: delete Services that are not needed, or add a ServiceCIDR");
                ApiError::new(Reason::Forbidden, message)
            })
    }

    fn free_in(&self, range: IpNet) -> Option<IpAddr> {
        let first = first_given(range);
        let end = size(range) - 1;
        let drawn = (0..RANDOM_ATTEMPTS).map(|_| rand::random_range(first..end));
        let mut addresses = drawn.chain(first..end).chain(1..first).map(|offset| at(range, offset));
        addresses.find(|address| {
            self.state.holder(&Claim::Address(*address)).is_none() && self.machine_at(*address).is_none()
        })
    }

    /// Chooses a free node port. `own` are the claims of the Service, `daemons` the ports of [`daemon_ports`].
    ///
    /// # Errors
    /// `Forbidden` if none is free.
    pub fn free_port(
        &self,
        protocol: &str,
        state: &Snapshot,
        own: &BTreeSet<Claim>,
        daemons: &BTreeSet<Claim>,
    ) -> Result<u16, ApiError> {
        let claim = |port: &u16| Claim::NodePort(*port, protocol.to_owned());
        let unclaimed = |port: &u16| state.holder(&claim(port)).is_none() && !own.contains(&claim(port));
        let free = |port: &u16| unclaimed(port) && !daemons.contains(&claim(port));

        let all = self.node_ports.clone();
        let drawn = (0..RANDOM_ATTEMPTS).map(|_| rand::random_range(all.clone())).find(free);
        let none = || {
            let first = all.start();
            let last = all.end();
            ApiError::new(
                Reason::Forbidden,
                format!("no node port is free between {first} and {last}: delete Services that are not needed"),
            )
        };

        let found = drawn.or_else(|| all.clone().find(free));
        // Last resort: a port on which some node itself listens. The other nodes still serve the Service there.
        found.or_else(|| all.clone().find(unclaimed)).ok_or_else(none)
    }
}
