//! Direct routes: Linux routes the IPv4 packets of pods to nodes on a trusted link, without the overlay and its encryption.
//!
//! A direct route lies over the route into the overlay, which stays. It exists only while probes pass the link, so whatever
//! fails leads back to the overlay.
//!
//! Keeps the invariant N30 of `docs/internals/networking.md`.
mod paths;
mod prober;
mod routes;

use crate::health::{HealthReporter, Part};
use ipnet::{IpNet, Ipv4Net};
use paths::{Link, Path};
pub use prober::PORT;
use prober::Prober;
pub use routes::clear;
use sampan_api::pod_model::cidr;
use sampan_netlink::Netlink;
use sampan_node_plugins::network::Entry;
use std::net::{IpAddr, Ipv4Addr};

/// Parses the networks that the operator trusts.
pub fn trusted_networks(listed: &[String]) -> Vec<Ipv4Net> {
    let network = |text: &String| match cidr::parse_strict(text)? {
        IpNet::V4(network) => Some(network),
        IpNet::V6(_) => None,
    };
    listed.iter().filter_map(network).collect()
}

/// The direct routes of a node. They end when this is dropped.
pub struct DirectRoutes {
    /// The node's address towards pods.
    gateway: Ipv4Addr,
    health: HealthReporter,
    trusted: Vec<Ipv4Net>,
    links: Vec<Link>,
    /// The prober lacks a change of the links or of the routes.
    is_stale: bool,
    prober: Option<Prober>,
}

impl DirectRoutes {
    pub fn new(gateway: Ipv4Addr, health: HealthReporter) -> Self {
        DirectRoutes {
            gateway,
            health,
            trusted: Vec::new(),
            links: Vec::new(),
            is_stale: false,
            prober: None,
        }
    }

    pub fn is_trusted(&self, networks: &[Ipv4Net]) -> bool {
        self.trusted == networks
    }

    /// Finds the trusted links among the machine's addresses. Returns the names of their interfaces, which the datapath must
    /// know before the next call of [`DirectRoutes::follow`].
    pub fn set_links(&mut self, trusted: Vec<Ipv4Net>, addresses: &[(IpNet, u32)]) -> Vec<String> {
        let link = |(address, index): &(IpNet, u32)| {
            let IpNet::V4(address) = *address else { return None };
            trusted.iter().find(|network| network.contains(&address.addr()))?;
            let mut node = Netlink::open().ok()?;
            node.mac_of(*index).ok()??;
            let interface = node.name_of(*index).ok()?;
            let mtu = node.mtu_of(&interface).ok()??.min(crate::interfaces::mtu());
            Some(Link {
                address,
                index: *index,
                interface,
                mtu,
            })
        };
        let links = Vec::from_iter(addresses.iter().filter_map(link));
        if (&links, &trusted) != (&self.links, &self.trusted) {
            (self.links, self.trusted, self.is_stale, self.prober) = (links, trusted, true, None);
        }
        let mut names = Vec::from_iter(self.links.iter().map(|link| link.interface.clone()));
        names.dedup();
        names
    }

    pub fn routes_changed(&mut self) {
        self.is_stale = true;
    }

    /// Probes the peers on the trusted links that these entries have routes to. `overlay` is the overlay's interface.
    pub fn follow<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>, overlay: &str) {
        if !std::mem::take(&mut self.is_stale) {
            return;
        }
        if self.links.is_empty() {
            return self.health.set(Part::DirectRoutes, None);
        }
        let interfaces = self.links.iter().map(|link| link.interface.as_str());
        let started = interfaces
            .chain([overlay])
            .try_for_each(routes::loosen_source_check)
            .and_then(|()| match self.prober.take() {
                Some(prober) => Ok(prober),
                None => Prober::start(self.gateway, self.health.clone()),
            });
        let problem = |error| {
            format!("the node cannot probe its trusted links at UDP port {PORT}, so it uses the overlay: {error}")
        };
        self.health.set(Part::DirectRoutes, started.as_ref().err().map(problem));
        self.prober = started.ok();
        self.is_stale = self.prober.is_none();
        if let Some(prober) = &self.prober {
            prober.set_paths(entries.filter_map(|entry| self.path(entry)).collect());
        }
    }

    fn path(&self, entry: &Entry) -> Option<Path> {
        let Entry::Route(route) = entry else { return None };
        let (IpAddr::V4(pods), IpAddr::V4(next_hop)) = (route.range.address.into(), route.underlay.into()) else {
            return None;
        };
        let is_trusted = self.trusted.iter().any(|network| network.contains(&next_hop));
        let is_own = self.links.iter().any(|link| link.address.addr() == next_hop);
        let link = self.links.iter().find(|link| link.address.contains(&next_hop))?;
        (route.via == route.peer && is_trusted && !is_own).then_some(Path {
            node: route.peer.clone(),
            range: Ipv4Net::new(pods, route.range.prefix).ok()?,
            next_hop,
            link: link.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_node_plugins::network::{Range, Route};

    #[test]
    fn only_a_trusted_neighbour_is_probed_for_its_own_pods() {
        let mut direct = DirectRoutes::new([10, 42, 0, 1].into(), HealthReporter::default());
        direct.trusted = vec!["192.0.2.0/25".parse().unwrap(), "198.51.100.0/24".parse().unwrap()];
        let (address, interface) = ("192.0.2.1/24".parse().unwrap(), "eth0".to_owned());
        direct.links = vec![Link {
            address,
            index: 2,
            interface,
            mtu: 1500,
        }];
        let has_path = |range: &str, via: &str, underlay: [u8; 4]| {
            let route = Route {
                range: Range::parse(range).unwrap(),
                peer: "b".into(),
                via: via.into(),
                underlay: IpAddr::from(underlay).into(),
            };
            direct.path(&Entry::Route(route)).is_some()
        };
        assert!(has_path("10.42.1.0/24", "b", [192, 0, 2, 2]));
        assert!(
            !has_path("10.42.1.0/24", "b", [192, 0, 2, 200]),
            "on the link, but not trusted"
        );
        assert!(
            !has_path("10.42.1.0/24", "b", [198, 51, 100, 2]),
            "trusted, but behind a router"
        );
        assert!(!has_path("10.42.1.0/24", "b", [192, 0, 2, 1]), "on this machine");
        assert!(!has_path("10.42.1.0/24", "hub", [192, 0, 2, 2]));
        assert!(!has_path("fd42::/64", "b", [192, 0, 2, 2]));
    }
}
