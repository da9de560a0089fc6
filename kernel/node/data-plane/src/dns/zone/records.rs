//! Names outside the cluster's domain that the server answers itself: the administrator's records, and the names of nodes.
use super::{LookupResult, NodeFacts, RecordFacts, address_records};
use crate::dns::domains::{Domains, absolute};
use hickory_proto::rr::{Name, RecordType};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
};

#[derive(Debug)]
enum Target {
    Addresses(Vec<IpAddr>),
    Alias(Name),
}

/// The administrator's records.
#[derive(Debug, Default)]
pub struct Records {
    exact: HashMap<Name, Target>,
    /// By the domain after the asterisk.
    wildcards: Domains<Target>,
    /// The first name of each address.
    reverse: HashMap<IpAddr, Name>,
}

impl Records {
    pub fn new(facts: &RecordFacts) -> Self {
        let mut records = Records::default();
        let mut hosts: BTreeMap<&str, BTreeSet<IpAddr>> = BTreeMap::new();
        for (name, address) in &facts.hosts {
            hosts.entry(name.as_str()).or_default().insert(*address);
            // Lists of blocked names give them such addresses.
            let is_host = !address.is_loopback() && !address.is_unspecified() && !name.starts_with('*');
            if is_host && let Some(name) = absolute(name) {
                records.reverse.entry(*address).or_insert(name);
            }
        }
        for (name, addresses) in hosts {
            records.insert(name, Target::Addresses(addresses.into_iter().collect()));
        }
        for (name, target) in &facts.aliases {
            if let Some(target) = absolute(target) {
                records.insert(name, Target::Alias(target));
            }
        }
        records
    }

    fn insert(&mut self, text: &str, target: Target) {
        let domain = text.strip_prefix("*.");
        let Some(name) = absolute(domain.unwrap_or(text)) else {
            return;
        };
        if domain.is_some() {
            self.wildcards.insert(name, target);
        } else {
            self.exact.insert(name, target);
        }
    }
}

/// The records and the nodes. A record goes before a node, and a node before a wildcard.
#[derive(Debug, Default)]
pub(super) struct OtherNames {
    pub(super) records: Records,
    nodes: HashMap<Name, Vec<IpAddr>>,
}

impl OtherNames {
    pub(super) fn put_node(&mut self, name: &str, facts: Option<NodeFacts>) {
        let Some(name) = absolute(name) else { return };
        match facts.filter(|facts| !facts.addresses.is_empty()) {
            Some(facts) => self.nodes.insert(name, facts.addresses),
            None => self.nodes.remove(&name),
        };
    }

    /// None: the upstream servers answer. They keep the other types of a name with addresses, since a node or a record
    /// may have the name of a domain with a mail server.
    pub(super) fn find(&self, name: &Name, kind: RecordType) -> Option<LookupResult> {
        let with = |addresses: &[IpAddr]| {
            let is_for_addresses = matches!(kind, RecordType::A | RecordType::AAAA | RecordType::ANY);
            is_for_addresses.then(|| LookupResult::some(address_records(name, kind, addresses)))
        };
        let exact = self.records.exact.get(name);
        if let (None, Some(addresses)) = (exact, self.nodes.get(name)) {
            return with(addresses);
        }
        match exact.or_else(|| self.records.wildcards.above(name))? {
            Target::Addresses(addresses) => with(addresses),
            // The target of a wildcard may lie below it.
            Target::Alias(target) => (target != name).then(|| LookupResult::Alias(target.clone())),
        }
    }

    pub(super) fn name_of(&self, address: IpAddr) -> Option<&Name> {
        self.records.reverse.get(&address).or_else(|| {
            let nodes = self.nodes.iter().filter(|(_, addresses)| addresses.contains(&address));
            nodes.map(|(name, _)| name).min()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::zone::{DnsAnswer, ServiceAddressing, ServiceFacts, Zone, ZoneSettings};
    use serde_json::json;

    fn zone() -> Zone {
        let settings = ZoneSettings {
            domain: "cluster.local".to_owned(),
            ranges: vec!["10.96.0.0/12".parse().unwrap()],
            servers: Vec::new(),
        };
        let mut zone = Zone::new(settings).unwrap();
        let facts = json!({
            "hosts": [["*.apps.example", "192.0.2.7"], ["nas.example", "192.0.2.7"], ["files.example", "192.0.2.7"],
                ["nas.example", "2001:db8::7"], ["shop.example", "10.96.0.9"], ["n2", "192.0.2.22"],
                ["*.local", "192.0.2.8"]],
            "aliases": {"www.example": "nas.example", "*.eu.apps.example": "lb.eu.apps.example"},
        });
        zone.set_records(Records::new(&serde_json::from_value(facts).unwrap()));
        for (name, last) in [("n1", 1_u8), ("n2", 2), ("n3.apps.example", 3)] {
            let (uid, addresses) = (name.to_owned(), vec![IpAddr::from([192, 0, 2, last])]);
            zone.put_node(name, Some(NodeFacts { uid, addresses }));
        }
        let service = ServiceFacts {
            uid: String::new(),
            face: ServiceAddressing::Addresses(vec![IpAddr::from([10, 96, 0, 9])]),
            ports: Vec::new(),
            all_ready: false,
        };
        zone.put_service("prod", "shop", Some(service));
        zone
    }

    fn ask(zone: &Zone, name: &str, kind: RecordType) -> String {
        match zone.answer(&absolute(name).unwrap(), kind) {
            DnsAnswer::Found { answers, .. } => {
                Vec::from_iter(answers.iter().map(|one| one.data.to_string())).join(" ")
            }
            DnsAnswer::Alias { target, .. } => format!("alias {target}"),
            DnsAnswer::NotOurs => "forwarded".to_owned(),
            DnsAnswer::NoData { .. } => "no data".to_owned(),
            DnsAnswer::NoName { .. } => "no name".to_owned(),
        }
    }

    #[test]
    fn records_and_nodes_have_names_outside_the_clusters_domain() {
        use RecordType::{A, AAAA, MX, PTR};
        let zone = zone();
        for (name, kind, expected) in [
            ("NAS.example", A, "192.0.2.7"),
            ("nas.example", AAAA, "2001:db8::7"),
            ("files.example", AAAA, "no data"),
            ("nas.example", MX, "forwarded"),
            ("a.nas.example", A, "forwarded"),
            ("www.example", A, "alias nas.example."),
            ("a.b.apps.example", A, "192.0.2.7"),
            ("apps.example", A, "forwarded"),
            ("a.eu.apps.example", A, "alias lb.eu.apps.example."),
            ("lb.eu.apps.example", A, "forwarded"),
            ("n1", A, "192.0.2.1"),
            ("n2", A, "192.0.2.22"),
            ("n3.apps.example", A, "192.0.2.3"),
            ("none.prod.svc.cluster.local", A, "no name"),
            ("7.2.0.192.in-addr.arpa", PTR, "nas.example."),
            ("1.2.0.192.in-addr.arpa", PTR, "n1."),
            ("9.2.0.192.in-addr.arpa", PTR, "forwarded"),
            ("9.0.96.10.in-addr.arpa", PTR, "shop.prod.svc.cluster.local."),
        ] {
            assert_eq!(ask(&zone, name, kind), expected, "{name} {kind}");
        }
    }

    #[test]
    fn removed_names_are_forwarded_again() {
        let mut zone = zone();
        zone.set_records(Records::default());
        zone.put_node("n1", None);
        assert_eq!(ask(&zone, "n2", RecordType::A), "192.0.2.2");
        for name in ["nas.example", "n1", "1.2.0.192.in-addr.arpa"] {
            assert_eq!(ask(&zone, name, RecordType::ANY), "forwarded", "{name}");
        }
    }
}
