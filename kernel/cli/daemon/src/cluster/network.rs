//! The network of a cluster with root: a subnet on a bridge, whose router is this machine.
use crate::cluster::record::LINK_PREFIX;
use anyhow::{Context, Result, bail};
use ipnet::Ipv4Net;
use sampan_hosts::{Bridge, Namespace};
use sampan_netlink::{CREATE, Netlink};
use sampan_network::{datapath::Masquerade, firewall::HostFirewall, interfaces::mtu};
use sampan_output::terminal;
use std::{fs, io, net::Ipv4Addr};

/// The first bytes of subnets, in the order of preference. A VPN may have taken a whole private range.
const RANGES: [[u8; 2]; 3] = [[10, 233], [172, 29], [192, 168]];

pub struct Network {
    bridge: Bridge,
    pub subnet: Ipv4Net,
    _masquerade: Masquerade,
}

impl Network {
    /// Creates the network. This machine's interface to it gets the name `link`.
    pub fn create(link: &str) -> Result<Self> {
        let bridge = Bridge::new(mtu()).context(
            "cannot create a network namespace with a bridge (a container must be privileged for that; --rootless needs neither)",
        )?;
        bridge
            .attach("uplink", &Namespace::current()?, link)
            .context("cannot create a veth pair")?;
        let subnet = claim_subnet(link)?;
        let masquerade = Masquerade::create(link, LINK_PREFIX).context("cannot route the cluster's packets")?;
        if masquerade.has_enabled_forwarding {
            terminal::note("enabled net.ipv4.ip_forward, so that pods reach other machines; it stays enabled");
        }
        for firewall in HostFirewall::of_subnet(link).allow() {
            if firewall.remedy.is_some() && !firewall.is_input {
                terminal::warn(&format!(
                    "{} drops packets by default: admit those of {subnet} there, or the nodes reach no registry",
                    firewall.chain
                ));
            }
        }
        Ok(Network {
            bridge,
            subnet,
            _masquerade: masquerade,
        })
    }

    /// Creates the namespace of the machine with this index, and returns it with its address.
    pub fn add_host(&self, index: u8) -> Result<(Namespace, Ipv4Addr)> {
        let own = address(self.subnet, index + 2);
        let gateway = address(self.subnet, 1);
        let host = self
            .bridge
            .add_host(&format!("p{index}"), Ipv4Net::new(own, 24)?, Some(gateway));
        Ok((host.context("cannot create a network namespace")?, own))
    }
}

fn address(subnet: Ipv4Net, last: u8) -> Ipv4Addr {
    subnet.network() | Ipv4Addr::new(0, 0, 0, last)
}

/// Gives the interface the first address of a free subnet.
fn claim_subnet(link: &str) -> Result<Ipv4Net> {
    let mut netlink = Netlink::open()?;
    let index = netlink.index_of(link)?;
    for subnet in free_subnets(&fs::read_to_string("/proc/thread-self/net/route")?) {
        // The kernel gives a route to only one of several clusters that start at once.
        match netlink.add_route(CREATE, index, subnet.into(), Ipv4Addr::UNSPECIFIED.into()) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            added => added.with_context(|| format!("cannot add a route to {subnet}"))?,
        }
        netlink.add_address(index, address(subnet, 1).into())?;
        return Ok(subnet);
    }
    bail!(
        "this machine has routes to all of 10.233.0.0/16, 172.29.0.0/16 and 192.168.0.0/16: free one, or use --rootless"
    )
}

/// Returns the subnets that overlap with no route in the text of `/proc/net/route`.
fn free_subnets(routes: &str) -> impl Iterator<Item = Ipv4Net> + use<> {
    let destination = |line: &str| {
        let field = |index| u32::from_str_radix(line.split_whitespace().nth(index)?, 16).ok();
        Ipv4Net::with_netmask(field(1)?.to_ne_bytes().into(), field(7)?.to_ne_bytes().into()).ok()
    };
    // Wider routes stand for the default route.
    let taken = Vec::from_iter(
        routes
            .lines()
            .filter_map(destination)
            .filter(|route| route.prefix_len() >= 8),
    );
    let subnets = |[a, b]: [u8; 2]| (0..=255).map(move |c| Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, 0), 24));
    let all = RANGES.into_iter().flat_map(subnets);
    all.filter(move |subnet| {
        !taken
            .iter()
            .any(|route| route.contains(subnet) || subnet.contains(route))
    })
}

/// Removes the rules in the firewall, and the interface, which the kernel would remove only some time after the supervisor's end.
pub fn remove(link: &str) {
    HostFirewall::of_subnet(link).clear();
    if let Ok(mut netlink) = Netlink::open()
        && let Ok(index) = netlink.index_of(link)
    {
        let _ = netlink.delete_link(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_avoids_the_networks_of_the_machine() {
        for (destination, mask, expected) in [
            ("00000000", "00000080", "10.233.0.0/24"),
            ("0700E90A", "FFFFFFFF", "10.233.1.0/24"),
            ("0000000A", "000000FF", "172.29.0.0/24"),
        ] {
            let routes = format!("Iface\tDestination\ntun0\t{destination}\t00000000\t0001\t0\t0\t0\t{mask}\t0\n");
            assert_eq!(free_subnets(&routes).next().unwrap().to_string(), expected);
        }
    }
}
