//! Names below `svc`: Services, their ports, and their endpoints.
use super::{
    AddressOwner, LookupResult, ServiceAddressing, ServiceEntry, TTL, Zone, address_records,
    facts::{Endpoint, Port, ServiceFacts, SliceFacts},
};
use hickory_proto::rr::{Name, RData, Record, RecordType, rdata::SRV};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The name and namespace of the DNS server's Service in other clusters, which programs have as their resolver. Without such a
/// Service the name has the addresses of this server.
const KUBE_DNS: (&str, &str) = ("kube-dns", "kube-system");

impl ServiceEntry {
    /// Returns the endpoints that have names.
    fn endpoints<'a>(&'a self, service: &'a ServiceFacts) -> impl Iterator<Item = (&'a SliceFacts, &'a Endpoint)> {
        let all = self
            .slices
            .values()
            .flat_map(|slice| slice.endpoints.iter().map(move |endpoint| (slice, endpoint)));
        all.filter(|(_, endpoint)| endpoint.ready || service.all_ready)
    }

    /// Returns the addresses that have names, with their owners.
    pub(super) fn owned(&self, namespace: &str, name: &str) -> BTreeSet<(IpAddr, AddressOwner)> {
        let owner = |label: Option<&str>| AddressOwner {
            namespace: namespace.to_owned(),
            service: name.to_owned(),
            label: label.map(str::to_owned),
        };
        match &self.service {
            None => BTreeSet::new(),
            Some(service) => match &service.face {
                ServiceAddressing::Alias(_) => BTreeSet::new(),
                ServiceAddressing::Addresses(addresses) => {
                    addresses.iter().map(|address| (*address, owner(None))).collect()
                }
                ServiceAddressing::Headless => {
                    let each = self.endpoints(service).flat_map(|(_, endpoint)| {
                        let addresses = endpoint.addresses.iter();
                        addresses.map(|address| (*address, owner(Some(&endpoint.label))))
                    });
                    each.collect()
                }
            },
        }
    }
}

/// Returns the distinct addresses in order.
fn addresses<'a>(endpoints: impl Iterator<Item = &'a Endpoint>) -> Vec<IpAddr> {
    let all: BTreeSet<IpAddr> = endpoints
        .flat_map(|endpoint| endpoint.addresses.iter().copied())
        .collect();
    all.into_iter().collect()
}

impl Zone {
    /// `within` are the labels before `svc`.
    pub(super) fn find_service(&self, name: &Name, within: &[&str], kind: RecordType) -> LookupResult {
        let (path, service, namespace) = match within {
            [] => return LookupResult::NoData,
            [namespace] => {
                let known = self.entries.get(*namespace);
                let known = known.is_some_and(|entries| entries.values().any(|entry| entry.service.is_some()));
                return if known || *namespace == KUBE_DNS.1 {
                    LookupResult::NoData
                } else {
                    LookupResult::NoName
                };
            }
            [path @ .., service, namespace] => (path, *service, *namespace),
        };

        let entry = self.entries.get(namespace).and_then(|entries| entries.get(service));
        let Some((entry, facts)) = entry.and_then(|entry| Some((entry, entry.service.as_ref()?))) else {
            if path.is_empty() && (service, namespace) == KUBE_DNS {
                return LookupResult::some(address_records(name, kind, &self.settings.servers));
            }
            return LookupResult::NoName;
        };

        match path {
            [] => self.service_itself(name, entry, facts, (service, namespace), kind),
            [protocol] if protocol.starts_with('_') => {
                let ports = self.ports(entry, facts);
                let named = |port: &Port| !port.name.is_empty() && format!("_{}", port.protocol) == *protocol;
                if ports.iter().any(named) {
                    LookupResult::NoData
                } else {
                    LookupResult::NoName
                }
            }
            [port, protocol] => {
                let named = |own: &Port| {
                    port.strip_prefix('_') == Some(&own.name)
                        && !own.name.is_empty()
                        && protocol.strip_prefix('_') == Some(&own.protocol)
                };
                if !self.ports(entry, facts).iter().any(named) {
                    return LookupResult::NoName;
                }
                match kind {
                    RecordType::SRV | RecordType::ANY => {
                        self.port_records(name, entry, facts, (service, namespace), named)
                    }
                    _ => LookupResult::NoData,
                }
            }
            [label] if !matches!(facts.face, ServiceAddressing::Alias(_)) => {
                let named = entry
                    .endpoints(facts)
                    .map(|(_, endpoint)| endpoint)
                    .filter(|endpoint| endpoint.label == **label);
                match addresses(named) {
                    none if none.is_empty() => LookupResult::NoName,
                    addresses => LookupResult::some(address_records(name, kind, &addresses)),
                }
            }
            _ => LookupResult::NoName,
        }
    }

    fn service_itself(
        &self,
        name: &Name,
        entry: &ServiceEntry,
        facts: &ServiceFacts,
        at: (&str, &str),
        kind: RecordType,
    ) -> LookupResult {
        match &facts.face {
            ServiceAddressing::Alias(target) => match Name::from_ascii(format!("{}.", target.trim_end_matches('.'))) {
                Ok(target) if !target.is_root() => LookupResult::Alias(target),
                _ => LookupResult::NoData,
            },
            ServiceAddressing::Headless if entry.endpoints(facts).next().is_none() => LookupResult::NoName,
            _ if kind == RecordType::SRV => self.port_records(name, entry, facts, at, |_| true),
            ServiceAddressing::Addresses(addresses) => LookupResult::some(address_records(name, kind, addresses)),
            ServiceAddressing::Headless => {
                let all = addresses(entry.endpoints(facts).map(|(_, endpoint)| endpoint));
                LookupResult::some(address_records(name, kind, &all))
            }
        }
    }

    /// Returns the ports that have names. Those of a headless Service are the ports of its endpoints.
    fn ports(&self, entry: &ServiceEntry, facts: &ServiceFacts) -> BTreeSet<Port> {
        match facts.face {
            ServiceAddressing::Alias(_) => BTreeSet::new(),
            ServiceAddressing::Addresses(_) => facts.ports.iter().cloned().collect(),
            ServiceAddressing::Headless => entry
                .slices
                .values()
                .filter(|slice| slice.endpoints.iter().any(|endpoint| endpoint.ready || facts.all_ready))
                .flat_map(|slice| slice.ports.iter().cloned())
                .collect(),
        }
    }

    /// Returns the SRV records of the ports selected by `wanted`, and the addresses of their targets.
    fn port_records(
        &self,
        name: &Name,
        entry: &ServiceEntry,
        facts: &ServiceFacts,
        (service, namespace): (&str, &str),
        wanted: impl Fn(&Port) -> bool,
    ) -> LookupResult {
        // By label of the target; None: the Service itself.
        let mut targets: BTreeMap<Option<&str>, (BTreeSet<u16>, BTreeSet<IpAddr>)> = BTreeMap::new();
        let numbers = |ports: &[Port]| -> BTreeSet<u16> {
            let wanted = ports.iter().filter(|port| wanted(port));
            wanted.map(|port| port.number).collect()
        };
        match &facts.face {
            ServiceAddressing::Alias(_) => {}
            ServiceAddressing::Addresses(addresses) => {
                let ports = numbers(&facts.ports);
                targets.insert(None, (ports, addresses.iter().copied().collect()));
            }
            ServiceAddressing::Headless => {
                for (slice, endpoint) in entry.endpoints(facts) {
                    let target = targets.entry(Some(&endpoint.label)).or_default();
                    target.0.extend(numbers(&slice.ports));
                    target.1.extend(&endpoint.addresses);
                }
            }
        }

        let mut answers = Vec::new();
        let mut additionals = Vec::new();
        // All have the same priority and weight. The weights add up to about 100.
        let weight = u16::try_from(100 / targets.len().max(1)).unwrap_or(1).max(1);
        for (label, (ports, addresses)) in targets.into_iter().filter(|(_, (ports, _))| !ports.is_empty()) {
            let own = [service, namespace, "svc"];
            let labels: Vec<&str> = label.into_iter().chain(own).collect();
            let Some(target) = self.below(&labels) else { continue };
            let addresses: Vec<IpAddr> = addresses.into_iter().collect();
            additionals.extend(address_records(&target, RecordType::ANY, &addresses));
            let records = ports.into_iter().map(|port| {
                let data = RData::SRV(SRV::new(0, weight, port, target.clone()));
                Record::from_rdata(name.clone(), TTL, data)
            });
            answers.extend(records);
        }

        if answers.is_empty() {
            LookupResult::NoData
        } else {
            LookupResult::Records(answers, additionals)
        }
    }
}
