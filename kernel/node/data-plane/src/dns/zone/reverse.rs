//! Reverse lookups: the names of the addresses of Services, endpoints of headless Services, records and nodes.
use super::{AddressOwner, DnsAnswer, LookupResult, TTL, Zone};
use hickory_proto::rr::{Name, RData, Record, RecordType, rdata::PTR};
use ipnet::IpNet;
use std::net::IpAddr;

/// Number of labels of a complete address.
const V4: usize = 4;
const V6: usize = 32;

impl Zone {
    /// None if the name is not a reverse name, or its address is unknown and outside the cluster's ranges.
    pub(super) fn reverse_lookup(&self, name: &Name, kind: RecordType) -> Option<DnsAnswer> {
        let labels = match name.iter().rev().nth(1) {
            Some(label) if label.eq_ignore_ascii_case(b"in-addr") => V4,
            Some(label) if label.eq_ignore_ascii_case(b"ip6") => V6,
            _ => return None,
        };

        // There are no names below that of a complete address.
        let given = name.iter().len() - 2;
        let beyond = given > labels;
        let of_address = tail(name, given.min(labels) + 2)?;
        let network = of_address.parse_arpa_name().ok()?;
        let whole = network.prefix_len() == network.max_prefix_len();
        let names = if whole { self.names_of(network.addr()) } else { None };

        let range = self.settings.ranges.iter().find(|range| range.contains(&network));
        let zone = match range {
            Some(range) => tail(&of_address, range_labels(range) + 2)?,
            None if names.is_some() => of_address,
            None => return None,
        };

        let found = match names {
            _ if beyond => LookupResult::NoName,
            Some(names) if matches!(kind, RecordType::PTR | RecordType::ANY) => {
                let record = |target| Record::from_rdata(name.clone(), TTL, RData::PTR(PTR(target)));
                LookupResult::some(names.into_iter().map(record).collect())
            }
            Some(_) => LookupResult::NoData,
            None if whole => LookupResult::NoName,
            None => self.part(&network),
        };
        Some(self.concluded(name, zone, found))
    }

    /// The name of a partial address exists while there is a name below it.
    fn part(&self, network: &IpNet) -> LookupResult {
        if self.owners.keys().any(|address: &IpAddr| network.contains(address)) {
            LookupResult::NoData
        } else {
            LookupResult::NoName
        }
    }

    /// The names in the cluster's domain go before those of records and nodes.
    fn names_of(&self, address: IpAddr) -> Option<Vec<Name>> {
        match self.owners.get(&address) {
            Some(owners) => Some(owners.iter().filter_map(|owner| self.name_of(owner)).collect()),
            None => self.others.name_of(address).map(|name| vec![name.clone()]),
        }
    }

    fn name_of(&self, owner: &AddressOwner) -> Option<Name> {
        let own = [owner.service.as_str(), owner.namespace.as_str(), "svc"];
        let labels: Vec<&str> = owner.label.as_deref().into_iter().chain(own).collect();
        self.below(&labels)
    }
}

/// Returns the number of labels of the largest zone that lies within a range.
fn range_labels(range: &IpNet) -> usize {
    usize::from(match range {
        IpNet::V4(range) => range.prefix_len().div_ceil(8),
        IpNet::V6(range) => range.prefix_len().div_ceil(4),
    })
}

/// Returns the last labels of a name.
fn tail(name: &Name, labels: usize) -> Option<Name> {
    Name::from_labels(name.iter().skip(name.iter().len().saturating_sub(labels))).ok()
}
