//! The veth pair of a network namespace that many pods share. A pod costs only its routes on the node.
//!
//! Inside, `eth0` has no address of a pod. The node's whole range is in the routing table `local`, so that a process without
//! capabilities can bind a pod's address. Only packets from `eth0` use that table. All others leave, and the node's
//! rules see them, even if they are for a pod of the same namespace.
//!
//! Keeps the invariant N18 of `docs/internals/networking.md`.
use super::{
    address::{Addresses, PodCidr},
    bandwidth::Bandwidth,
    error::{ErrorContext, InterfaceError},
    ipv6,
    namespace::on_own_thread,
    veth::VethPair,
};
use ipnet::IpNet;
use sampan_netlink::Netlink;
use std::{
    fs::{self, File},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// The next hop of the node's routes, and its only neighbour on the pair. Linux sends no IPv4 redirect to a source behind
/// a next hop.
const NEXT_HOP: (Ipv4Addr, Ipv6Addr) = (
    Ipv4Addr::new(169, 254, 1, 2),
    Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 2),
);

const LOOPBACK: [IpNet; 2] = [
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 0)), 8),
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::LOCALHOST), 128),
];

/// Returns the next hops in the families of the node's addresses.
pub(super) fn next_hops(node: Addresses) -> Addresses {
    Addresses {
        v4: NEXT_HOP.0,
        v6: node.v6.and(Some(NEXT_HOP.1)),
    }
}

/// The veth pair of a keeper of dormant pods. All methods but [`SharedVethPair::connect`] block.
#[derive(Clone, Debug)]
pub struct SharedVethPair {
    /// The node's directory, as in [`VethPair`].
    pub owner: String,
    /// The keeper's identity, which [`sweep`](super::sweep) treats as a pod's uid.
    pub id: String,
    /// The range of the node's pods.
    pub range: PodCidr,
    pub mtu: u32,
}

impl SharedVethPair {
    fn pair(&self) -> VethPair {
        let node = self.range.gateway();
        VethPair {
            owner: self.owner.clone(),
            uid: self.id.clone(),
            addresses: next_hops(node),
            node,
            mtu: self.mtu,
            bandwidth: Bandwidth::default(),
        }
    }

    /// Returns the name of the node's end.
    pub fn name(&self) -> String {
        self.pair().name()
    }

    /// Creates the pair. `namespace` is a handle of a new network namespace.
    ///
    /// # Errors
    /// The step that was refused. No pod may use the namespace then.
    pub async fn connect(self, namespace: File) -> Result<(), InterfaceError> {
        on_own_thread("veth", move || self.connect_here(&namespace)).await
    }

    fn connect_here(&self, namespace: &File) -> Result<(), InterfaceError> {
        let pair = self.pair();
        let is_dual = self.range.ranges().is_dual();
        let (mut node, _) = pair.create(namespace)?;
        if is_dual {
            // Linux has no setting against IPv6 redirects, but sends them only from a link-local address.
            ipv6::omit_link_local(&pair.name()).context("disable redirects on its interface")?;
        }
        let (mut inside, _) = pair.enter(&mut node, namespace)?;
        if is_dual {
            // Unlike IPv4, `bind` of IPv6 ignores local routes.
            fs::write("/proc/sys/net/ipv6/ip_nonlocal_bind", "1").context("allow its IPv6 addresses")?;
        } else {
            ipv6::disable("all");
        }
        for (range, loopback) in self.range.ranges().iter().zip(LOOPBACK) {
            inside
                .deliver_only_from("eth0", range)
                .context("set its routing rules, which need CONFIG_IP_MULTIPLE_TABLES and its IPv6 counterpart")?;
            inside.refuse_range(loopback).context("make its loopback unreachable")?;
        }
        Ok(())
    }

    /// Routes a pod's addresses into the namespace. It may be repeated.
    pub fn add_pod(&self, addresses: Addresses) -> Result<(), InterfaceError> {
        let pair = self.pair();
        let mut node = Netlink::open().context("open a netlink socket")?;
        let index = node.index_of(&pair.name()).context("find its interface")?;
        for ((pod, next_hop), own) in addresses.iter().zip(pair.addresses.iter()).zip(pair.node.iter()) {
            node.add_route_via(index, pod, next_hop, own).context("set its route")?;
        }
        Ok(())
    }

    /// Removes a pod's routes, if they lead into this pair.
    pub fn remove_pod(&self, addresses: Addresses) -> Result<(), InterfaceError> {
        let Some((mut node, index)) = self.find()? else {
            return Ok(());
        };
        let removed = addresses.iter().try_for_each(|pod| node.delete_route(index, pod));
        removed.context("remove its route")
    }

    /// Removes the routes of all pods whose address is not in `keep`.
    pub fn retain_pods(&self, keep: impl Fn(IpAddr) -> bool) -> Result<(), InterfaceError> {
        let Some((mut node, index)) = self.find()? else {
            return Ok(());
        };
        let pods = node.routed_through(index).context("list the routes")?;
        let mut gone = pods.into_iter().filter(|pod| !keep(*pod));
        let removed = gone.try_for_each(|pod| node.delete_route(index, pod));
        removed.context("remove the route of a former pod")
    }

    /// Returns a socket and the index of the node's end, if that exists.
    fn find(&self) -> Result<Option<(Netlink, u32)>, InterfaceError> {
        let mut node = Netlink::open().context("open a netlink socket")?;
        match node.index_of(&self.name()) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            index => Ok(Some((node, index.context("find its interface")?))),
        }
    }

    /// Deletes the pair with all routes, if it exists.
    pub fn disconnect(&self) -> Result<(), InterfaceError> {
        self.pair().disconnect()
    }
}
