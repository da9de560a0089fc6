//! The pods of this node: the source addresses of each, and the rules for each address.
use super::{
    changes::Changes,
    enforcing::UNRESTRICTED,
    nft::{Element, Verdict},
    policies::Policies,
    registers::named,
    settings::{interface, octets},
};
use imbl::{OrdMap, OrdSet};
use sampan_node_plugins::network::{Address, PodKey};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Interface and addresses of a pod on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodLink {
    /// The node's end of the veth pair.
    pub interface: String,
    pub addresses: Vec<IpAddr>,
}

/// A part of a link. Pods that share one also share elements.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum LinkPart {
    /// The interface of a pod with IPv6.
    Speaker(String),
    Address(IpAddr),
}

impl PodLink {
    fn parts(&self) -> impl Iterator<Item = LinkPart> {
        let addresses = self.addresses.iter().copied().map(LinkPart::Address);
        let has_v6 = self.addresses.iter().any(IpAddr::is_ipv6);
        addresses.chain(has_v6.then(|| LinkPart::Speaker(self.interface.clone())))
    }
}

/// The pods with an index; cloning them is cheap.
#[derive(Clone, Default)]
pub(super) struct Pods {
    links: OrdMap<PodKey, PodLink>,
    by_part: OrdSet<(LinkPart, PodKey)>,
}

impl Pods {
    pub(super) fn keys(&self) -> impl Iterator<Item = &PodKey> {
        self.links.keys()
    }

    pub(super) fn get(&self, key: &PodKey) -> Option<&PodLink> {
        self.links.get(key)
    }

    /// Sets or removes the link of a pod.
    pub(super) fn set(&mut self, key: &PodKey, link: Option<&PodLink>) {
        for part in self.links.remove(key).iter().flat_map(PodLink::parts) {
            self.by_part.remove(&(part, key.clone()));
        }
        if let Some(link) = link {
            self.by_part.extend(link.parts().map(|part| (part, key.clone())));
            self.links.insert(key.clone(), link.clone());
        }
    }

    fn with_part(&self, part: LinkPart) -> impl Iterator<Item = &PodKey> {
        let first = PodKey {
            namespace: String::new(),
            name: String::new(),
        };
        let found = self.by_part.range((part.clone(), first)..);
        found.take_while(move |(other, _)| *other == part).map(|(_, key)| key)
    }
}

/// Elements of pods, by set and key.
type Elements = BTreeMap<(String, Vec<u8>), Element>;

/// Returns the set elements that depend on the changed links.
fn elements(pods: &Pods, changed: &[&PodLink], policies: &Policies) -> Result<Elements, (PodKey, String)> {
    let mut found = Elements::new();
    let mut open = Vec::new();
    let mut put = |name: String, element: Element| {
        found.insert((name, element.key.clone()), element);
    };

    for (key, link) in affected(pods, changed) {
        let name = interface_of(key, link)?;
        let (ingress, egress) = policies.chains(key);
        let addresses: BTreeSet<IpAddr> = link.addresses.iter().copied().collect();
        for address in addresses {
            let family = Address::from(address).family();
            let bytes = octets(address.into());
            put(
                named("senders", family),
                Element::key([name.as_slice(), &bytes].concat()),
            );
            put(
                named("hairpins", family),
                Element::key([bytes.as_slice(), &bytes].concat()),
            );
            open.push((family, bytes.clone()));
            for (set, chain) in [("rules-in", &ingress), ("rules-out", &egress)] {
                if let Some(chain) = chain {
                    let jump = Verdict::Jump(chain.clone());
                    put(named(set, family), Element::verdict(bytes.clone(), jump));
                }
            }
        }
    }

    // One pod stands for all of an interface, which thousands may share.
    for link in changed {
        if let Some(key) = pods.with_part(LinkPart::Speaker(link.interface.clone())).next() {
            put("speakers".to_owned(), Element::key(interface_of(key, link)?));
        }
    }

    // An address is open unless one of its pods has rules.
    for (family, bytes) in open {
        let key = |set| (named(set, family), bytes.clone());
        let accept = Element::verdict(bytes.clone(), Verdict::Accept);
        found.entry(key("rules-in")).or_insert(accept);
        if !found.contains_key(&key("rules-out")) {
            found.insert(key(UNRESTRICTED), Element::key(bytes.clone()));
        }
    }

    Ok(found)
}

fn interface_of(key: &PodKey, link: &PodLink) -> Result<Vec<u8>, (PodKey, String)> {
    interface(&link.interface).map_err(|error| (key.clone(), error.to_string()))
}

/// Returns the pods that have an address of a changed pod.
fn affected<'a>(pods: &'a Pods, changed: &[&PodLink]) -> Vec<(&'a PodKey, &'a PodLink)> {
    let parts = changed
        .iter()
        .flat_map(|link| &link.addresses)
        .copied()
        .map(LinkPart::Address);
    let keys: BTreeSet<&PodKey> = parts.flat_map(|part| pods.with_part(part)).collect();
    keys.into_iter().filter_map(|key| Some((key, pods.get(key)?))).collect()
}

/// Records the differences between old and new pods and their rules, of which only `keys` have changed. On failure,
/// returns the invalid pod and the reason.
pub(super) fn change(
    keys: &[PodKey],
    (old, old_policies): (&Pods, &Policies),
    (new, new_policies): (&Pods, &Policies),
    changes: &mut Changes,
) -> Result<(), (PodKey, String)> {
    let changed: Vec<&PodLink> = keys
        .iter()
        .flat_map(|key| [old.get(key), new.get(key)])
        .flatten()
        .collect();
    let had = elements(old, &changed, old_policies)?;
    let has = elements(new, &changed, new_policies)?;
    changes.clear_origin();
    for ((set, _), element) in had.iter().filter(|(at, element)| has.get(*at) != Some(*element)) {
        changes.remove(set, Element::key(element.key.clone()));
    }
    for ((set, _), element) in has.iter().filter(|(at, element)| had.get(*at) != Some(*element)) {
        changes.add(set, element.clone());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_visits_the_pod_and_those_that_share_its_address() {
        let pod = |name: u8, address: u8| {
            let key = PodKey {
                namespace: "default".to_owned(),
                name: name.to_string(),
            };
            let link = PodLink {
                interface: "shared".to_owned(),
                addresses: vec![IpAddr::from([10, 0, 0, address])],
            };
            (key, link)
        };
        let mut pods = Pods::default();
        for (key, link) in (0..100)
            .map(|number| pod(number, number))
            .chain([pod(200, 7), pod(201, 7), pod(201, 8)])
        {
            pods.set(&key, Some(&link));
        }
        let visited = affected(&pods, &[&pod(7, 7).1]);
        let names: Vec<&str> = visited.iter().map(|(key, _)| key.name.as_str()).collect();
        assert_eq!(names, ["200", "7"]);
    }
}
