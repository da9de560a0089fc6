//! Firewalls of the host that drop packets by default, as those of Docker, ufw and firewalld do: pods would reach
//! neither each other, nor their DNS, nor a Service whose endpoint is on the host.
//!
//! Programs share the table `filter` of iptables, so the node adds rules for its own interfaces there. They come after
//! the administrator's rules and overrule only the default. Every other table has one owner, and is only reported.
//!
//! The rules admit no new connection of another machine. The administrator opens the ports of Services, unless the only firewall is
//! Docker's, which leaves all other ports of the machine open too.
mod iptables;

use crate::datapath::{DroppingChain, dropping_chains};
use ipnet::Ipv4Net;
use iptables::Chain;
use std::{collections::BTreeSet, io};

/// A firewall that drops packets by default.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Firewall {
    /// Its chain, as in `iptables-nft FORWARD`.
    pub chain: String,
    /// The family of its table, as `nft` names it: `ip`, `ip6`, or `inet` for both.
    pub family: &'static str,
    /// It filters the packets for this machine, not the forwarded ones.
    pub is_input: bool,
    /// What the administrator must do. None: a node adds its rules itself.
    pub remedy: Option<String>,
    /// The command that opens the TCP port `PORT` of a load balancer, a Gateway, a node port or a host port to other machines.
    /// None: the firewall does not close them.
    pub opening: Option<String>,
}

/// Returns the firewalls for IPv4 in the thread's network namespace. Changes nothing.
pub fn find() -> Vec<Firewall> {
    let (shared, owned) = detect(false);
    let dropping = shared.iter().filter(|chain| chain.drops());
    let mut found = Vec::from_iter(dropping.map(|chain| chain.firewall(None, closes_services(chain, &shared, &owned))));
    found.extend(owned);
    found
}

/// Returns whether a chain that drops by default is meant to keep other machines out. Docker sets that policy by itself, so its
/// chain counts only if the machine also filters the packets for its own ports.
fn closes_services(chain: &Chain, shared: &[Chain], owned: &[Firewall]) -> bool {
    let filters_input = shared.iter().any(|other| other.is_input() && other.drops());
    !chain.is_dockers() || filters_input || owned.iter().any(|firewall| firewall.is_input)
}

/// Returns the chains of iptables that may drop by default, and the other firewalls. Starts no program on a host
/// without a firewall.
fn detect(with_v6: bool) -> (Vec<Chain>, Vec<Firewall>) {
    let mut shared = Chain::legacy(with_v6);
    let mut owned = Vec::new();
    let chains = dropping_chains().inspect_err(|error| tracing::debug!(%error, "cannot list the host's firewall"));
    for chain in chains.iter().flatten().filter(|chain| with_v6 || chain.family != "ip6") {
        match Chain::of_nftables(chain) {
            Some(chain) => shared.push(chain),
            None => owned.push(with_remedy(chain)),
        }
    }
    (shared, owned)
}

fn with_remedy(found: &DroppingChain) -> Firewall {
    let DroppingChain {
        family,
        table,
        name,
        is_input,
    } = found;
    let command = match table.as_str() {
        "firewalld" => "firewall-cmd --permanent --zone=trusted --add-source=CIDR; firewall-cmd --reload".to_owned(),
        _ => format!(
            "nft 'insert rule {family} {table} {name} {0} saddr CIDR accept; insert rule {family} {table} {name} {0} daddr CIDR ct state established,related accept'",
            if *family == "ip6" { "ip6" } else { "ip" }
        ),
    };
    // firewalld accepts all connections whose destination was translated.
    let opening = (table != "firewalld").then(|| {
        format!("nft 'insert rule {family} {table} {name} ct status dnat meta l4proto tcp ct original proto-dst PORT accept'")
    });
    Firewall {
        opening,
        chain: format!("nftables {family} {table} {name}"),
        family,
        is_input: *is_input,
        remedy: Some(format!(
            "unless it admits the range of pods (--cluster-cidr) already: {command}"
        )),
    }
}

/// The packets of open connections, and with them the first packets of connections to Services and host ports.
const OPEN: &str = "-m conntrack --ctstate RELATED,ESTABLISHED";
const OPEN_OR_TO_SERVICE: &str = "-m conntrack --ctstate RELATED,ESTABLISHED,DNAT";

fn forwarding(interface: &str) -> Vec<(&'static str, String)> {
    vec![
        ("FORWARD", format!("-i {interface} -j ACCEPT")),
        ("FORWARD", format!("-o {interface} {OPEN} -j ACCEPT")),
    ]
}

/// Returns the variant of a rule for replies that also admits other machines to Services.
fn admitting_to_services(rule: &str) -> Option<String> {
    rule.contains(OPEN).then(|| rule.replace(OPEN, OPEN_OR_TO_SERVICE))
}

/// A node's rules in the host's firewall.
pub struct HostFirewall {
    /// The rules with their chains, as `iptables -S` prints them.
    rules: Vec<(&'static str, String)>,
    /// The comment of the rules, if they vary between starts. It is how those of an earlier start are found.
    comment: Option<String>,
    with_v6: bool,
    /// The chains that have the rules.
    opened: BTreeSet<iptables::ChainName>,
    /// The firewalls of the last check. Those with a remedy are in the log.
    found: Vec<Firewall>,
}

impl HostFirewall {
    /// `pod_prefix` begins the names of the pods' interfaces, and `overlay` is the interface to other nodes.
    pub fn new(pod_prefix: &str, overlay: &str, with_v6: bool) -> Self {
        let mut rules = [forwarding(&format!("{pod_prefix}+")), forwarding(overlay)].concat();
        for by in ["udp", "tcp"] {
            rules.push((
                "INPUT",
                format!("-i {pod_prefix}+ -p {by} -m {by} --dport 53 -j ACCEPT"),
            ));
        }
        // Pods reach the endpoints of Services on the host, such as the Kubernetes API, and no other port of it.
        rules.push((
            "INPUT",
            format!("-i {pod_prefix}+ -m conntrack --ctstate DNAT -j ACCEPT"),
        ));
        Self::with_rules(rules, with_v6)
    }

    /// Returns the rules for the interface to a subnet whose router is this machine.
    pub fn of_subnet(interface: &str) -> Self {
        Self::with_rules(forwarding(interface), false)
    }

    /// Returns the rules for the packets of `pods` on interfaces with direct routes, and for the probes at a UDP port. They
    /// are named after the interface `overlay`, whose packets they admit.
    pub fn of_direct_routes(overlay: &str, interfaces: &[String], pods: Ipv4Net, port: u16) -> Self {
        let comment = format!("-m comment --comment {overlay}");
        let rules = interfaces.iter().flat_map(|name| {
            [
                ("FORWARD", format!("-s {pods} -d {pods} -i {name} {comment} -j ACCEPT")),
                ("FORWARD", format!("-d {pods} -o {name} {OPEN} {comment} -j ACCEPT")),
                (
                    "INPUT",
                    format!("-s {pods} -i {name} -p udp -m udp --dport {port} {comment} -j ACCEPT"),
                ),
            ]
        });
        let rules = rules.collect();
        HostFirewall {
            comment: Some(comment),
            ..Self::with_rules(rules, false)
        }
    }

    fn with_rules(rules: Vec<(&'static str, String)>, with_v6: bool) -> Self {
        HostFirewall {
            rules,
            comment: None,
            with_v6,
            opened: BTreeSet::new(),
            found: Vec::new(),
        }
    }

    fn rules_of(&self, chain: &Chain) -> Vec<&str> {
        let rules = self.rules.iter().filter(|(name, _)| *name == chain.name.chain);
        rules.map(|(_, rule)| rule.as_str()).collect()
    }

    fn service_rules_of(&self, chain: &Chain) -> Vec<String> {
        self.rules_of(chain)
            .into_iter()
            .filter_map(admitting_to_services)
            .collect()
    }

    /// Brings the rules in a chain up to date. Returns the number of added ones.
    fn update(&self, chain: &Chain, closes_services: bool) -> io::Result<usize> {
        let of_services = self.service_rules_of(chain);
        let of_services = Vec::from_iter(of_services.iter().map(String::as_str));
        if !closes_services {
            return chain.add(&[self.rules_of(chain), of_services].concat());
        }

        // Open connections need one of the two variants at each moment.
        let added = chain.add(&self.rules_of(chain));
        chain.remove(&of_services, None)?;
        added
    }

    /// Adds the rules that are missing, and logs each firewall once that it cannot open. Returns all firewalls.
    pub fn allow(&mut self) -> &[Firewall] {
        let (shared, owned) = detect(self.with_v6);
        let mut found = owned.clone();
        for chain in shared.iter().filter(|chain| chain.drops()) {
            self.opened.insert(chain.name);
            let closes_services = closes_services(chain, &shared, &owned);
            let added = self.update(chain, closes_services);
            if matches!(added, Ok(1..)) {
                tracing::info!(%chain, "the host's firewall drops packets by default: added rules for pods");
            }
            let remedy = |error| format!("admit the range of pods there, since the node cannot: {error}");
            found.push(chain.firewall(added.err().map(remedy), closes_services));
        }
        let is_new_problem = |firewall: &&Firewall| firewall.remedy.is_some() && !self.found.contains(firewall);
        for Firewall { chain, remedy, .. } in found.iter().filter(is_new_problem) {
            tracing::warn!(
                chain,
                remedy,
                "the host's firewall drops packets by default, which may cut pods off"
            );
        }
        self.found = found;
        &self.found
    }

    /// Removes the rules, also those of an earlier start.
    pub fn clear(&mut self) {
        let mut names = std::mem::take(&mut self.opened);
        names.extend(detect(self.with_v6).0.iter().map(|chain| chain.name));
        for chain in names.into_iter().filter_map(Chain::read) {
            let mut rules = self.rules_of(&chain);
            let of_services = self.service_rules_of(&chain);
            rules.extend(of_services.iter().map(String::as_str));
            if let Err(error) = chain.remove(&rules, self.comment.as_deref()) {
                tracing::warn!(%chain, %error, "cannot remove the node's rules from the host's firewall");
            }
        }
    }
}
