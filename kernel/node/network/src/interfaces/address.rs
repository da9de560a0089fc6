//! Addresses of pods. A pod's addresses are stored with the pod, and the pool is filled from there at each start, also
//! for pods whose sandbox is gone.
//!
//! Keeps the invariant N10 of `docs/internals/networking.md`.
use sampan_api::dual_stack::{self, DualStackRange, RangeError};
use std::{
    collections::HashMap,
    hash::{Hash, Hasher},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

/// The addresses of a pod, or of the node towards its pods: an IPv4 address, and an IPv6 address in a dual-stack
/// cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    pub v4: Ipv4Addr,
    pub v6: Option<Ipv6Addr>,
}

impl Addresses {
    /// Returns the addresses, the primary one first.
    pub fn iter(self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(IpAddr::V4(self.v4)).chain(self.v6.map(IpAddr::V6))
    }

    pub fn texts(self) -> Vec<String> {
        self.iter().map(|address| address.to_string()).collect()
    }

    /// Parses the addresses in a pod's status. None: there is no IPv4 address.
    pub fn of_texts(texts: &[String]) -> Option<Self> {
        Some(Addresses {
            v4: texts.iter().find_map(|text| text.parse().ok())?,
            v6: texts.iter().find_map(|text| text.parse().ok()),
        })
    }
}

impl From<Ipv4Addr> for Addresses {
    fn from(v4: Ipv4Addr) -> Self {
        Addresses { v4, v6: None }
    }
}

/// The addresses of a node's pods: `10.42.0.0/24`, or that and `fd42::/64`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodCidr(DualStackRange);

impl PodCidr {
    /// The node's own addresses towards its pods: the first of each range.
    pub fn gateway(self) -> Addresses {
        self.both(Ipv4Addr::from(self.base() + 1))
    }

    /// Returns its ranges, one of each family.
    pub fn ranges(self) -> DualStackRange {
        self.0
    }

    /// Returns the addresses that no pod gets: the first one, the node's, and the last one.
    pub fn reserved(self) -> [Ipv4Addr; 3] {
        [0, 1, self.size() - 1].map(|offset| Ipv4Addr::from(self.base() + offset))
    }

    /// Returns the number of addresses for pods.
    pub fn room(self) -> u32 {
        self.0.room()
    }

    fn base(self) -> u32 {
        self.0.v4.addr().into()
    }

    fn size(self) -> u32 {
        1 << (32 - self.0.v4.prefix_len())
    }

    /// Returns an IPv4 address and the IPv6 address that belongs to it, which has the same offset in its range.
    fn both(self, v4: Ipv4Addr) -> Addresses {
        let offset = u128::from(u32::from(v4).wrapping_sub(self.base()));
        let v6 = self.0.v6.map(|v6| Ipv6Addr::from(u128::from(v6.addr()) + offset));
        Addresses { v4, v6 }
    }
}

impl FromStr for PodCidr {
    type Err = RangeError;

    fn from_str(text: &str) -> Result<Self, RangeError> {
        dual_stack::of_node(text).map(PodCidr)
    }
}

impl std::fmt::Display for PodCidr {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// All addresses are taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no address is free in {0}: remove pods, or give the node a larger pod CIDR")]
pub struct AddressPoolExhausted(String);

/// Why an address that a plugin has chosen, or that a pod had before, cannot be assigned.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnusableAddress {
    #[error("{0} cannot be assigned: pods use addresses of the loopback")]
    NoRange(Ipv4Addr),
    #[error("{0} is not in {1}")]
    Outside(Ipv4Addr, PodCidr),
    #[error("{0} is the node's own, or the first or last of {1}")]
    Reserved(Ipv4Addr, PodCidr),
    #[error("{0} belongs to the pod with the uid {1}")]
    Taken(Ipv4Addr, String),
}

/// Assigns addresses to pods.
#[derive(Debug)]
pub struct AddressPool {
    /// None: pods use addresses of the loopback.
    cidr: Option<PodCidr>,
    /// Offset at which to search next, so that released addresses are reused as late as possible.
    next: u32,
    by_pod: HashMap<String, Ipv4Addr>,
    used: HashMap<Ipv4Addr, String>,
}

impl AddressPool {
    /// Creates a pool of a range, or of the loopback if there is none.
    pub fn new(cidr: Option<PodCidr>) -> Self {
        AddressPool {
            cidr,
            next: 0,
            by_pod: HashMap::new(),
            used: HashMap::new(),
        }
    }

    /// Returns the pod's addresses, and assigns free ones if it has none.
    ///
    /// # Errors
    /// If no address is free.
    pub fn claim(&mut self, uid: &str) -> Result<Addresses, AddressPoolExhausted> {
        if let Some(addresses) = self.of(uid) {
            return Ok(addresses);
        }
        let address = match self.cidr {
            Some(cidr) => self.free(cidr),
            None => self.free_loopback(uid),
        };
        let range = self
            .cidr
            .map_or_else(|| "127.0.0.0/8".to_owned(), |cidr| cidr.to_string());
        let address = address.ok_or(AddressPoolExhausted(range))?;
        self.keep(uid, address);
        Ok(self.both(address))
    }

    /// Returns the addresses of a pod.
    pub fn of(&self, uid: &str) -> Option<Addresses> {
        self.by_pod.get(uid).map(|address| self.both(*address))
    }

    fn both(&self, address: Ipv4Addr) -> Addresses {
        self.cidr.map_or_else(|| address.into(), |cidr| cidr.both(address))
    }

    /// Records the IPv4 address of an existing pod. The IPv6 address follows from it.
    pub fn keep(&mut self, uid: &str, address: Ipv4Addr) {
        self.release(uid);
        self.by_pod.insert(uid.to_owned(), address);
        self.used.insert(address, uid.to_owned());
        if let Some(cidr) = self.cidr {
            self.next = self
                .next
                .max(u32::from(address).wrapping_sub(cidr.base()))
                .min(cidr.size());
        }
    }

    /// Checks whether an address that a plugin has chosen, or that a pod had before, can be assigned.
    pub fn check(&self, address: Ipv4Addr) -> Result<(), UnusableAddress> {
        let cidr = self.cidr.ok_or(UnusableAddress::NoRange(address))?;
        if !cidr.0.v4.contains(&address) {
            return Err(UnusableAddress::Outside(address, cidr));
        }
        if cidr.reserved().contains(&address) {
            return Err(UnusableAddress::Reserved(address, cidr));
        }
        match self.used.get(&address) {
            Some(uid) => Err(UnusableAddress::Taken(address, uid.clone())),
            None => Ok(()),
        }
    }

    /// Releases the addresses of a pod.
    pub fn release(&mut self, uid: &str) {
        if let Some(address) = self.by_pod.remove(uid) {
            self.used.remove(&address);
        }
    }

    /// Returns the next free address after the one that was assigned last, except reserved ones.
    fn free(&mut self, cidr: PodCidr) -> Option<Ipv4Addr> {
        let usable = cidr.room();
        for step in 0..usable {
            let offset = 2 + (self.next.saturating_sub(1) + step) % usable;
            let address = Ipv4Addr::from(cidr.base() + offset);
            if !self.used.contains_key(&address) {
                self.next = if offset + 1 >= cidr.size() - 1 { 0 } else { offset };
                return Some(address);
            }
        }
        None
    }

    /// Returns a free address in 127.0.0.0/8, but not in 127.0.0.0/16, which other programs use. A pod gets the same
    /// address each time, if possible.
    fn free_loopback(&self, uid: &str) -> Option<Ipv4Addr> {
        (0..1000_u32).find_map(|salt| {
            let mut hasher = std::hash::DefaultHasher::new();
            (uid, salt).hash(&mut hasher);
            let [a, b, c, ..] = hasher.finish().to_be_bytes();
            let address = Ipv4Addr::new(127, 1 + a % 254, b, 1 + c % 254);
            (!self.used.contains_key(&address)).then_some(address)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(cidr: &str) -> AddressPool {
        AddressPool::new(Some(cidr.parse().unwrap()))
    }

    #[test]
    fn each_pod_has_its_own_until_released_and_none_comes_back_at_once() {
        let mut pool = pool("10.42.0.0/29");
        let first: Vec<String> = (0..5)
            .map(|n| pool.claim(&n.to_string()).unwrap().v4.to_string())
            .collect();
        assert_eq!(first, ["10.42.0.2", "10.42.0.3", "10.42.0.4", "10.42.0.5", "10.42.0.6"]);
        assert_eq!(pool.claim("3").unwrap().texts(), ["10.42.0.5"]);
        assert!(pool.claim("x").unwrap_err().to_string().contains("10.42.0.0/29"));
        pool.release("1");
        assert_eq!(pool.claim("x").unwrap().texts(), ["10.42.0.3"]);
    }

    #[test]
    fn the_last_given_is_the_last_to_be_given_again() {
        let mut pool = pool("10.42.0.0/24");
        let a = pool.claim("a").unwrap();
        pool.release("a");
        assert_ne!(pool.claim("b").unwrap(), a);
    }

    #[test]
    fn both_families_go_together() {
        let mut pool = pool("10.42.3.0/24,fd42:0:0:3::/64");
        assert_eq!(pool.claim("a").unwrap().texts(), ["10.42.3.2", "fd42:0:0:3::2"]);
        pool.keep("old", Ipv4Addr::new(10, 42, 3, 200));
        assert_eq!(pool.of("old").unwrap().texts(), ["10.42.3.200", "fd42:0:0:3::c8"]);
        let texts = pool.claim("b").unwrap().texts();
        assert_eq!(Addresses::of_texts(&texts), pool.of("b"));
        assert_eq!(Addresses::of_texts(&["fd42::1".to_owned()]), None);
    }

    #[test]
    fn a_kept_address_is_not_assigned() {
        let mut pool = pool("10.42.0.0/24");
        pool.keep("old", Ipv4Addr::new(10, 42, 0, 2));
        assert_ne!(pool.claim("new").unwrap().v4, Ipv4Addr::new(10, 42, 0, 2));
        assert_eq!(pool.claim("old").unwrap().v4, Ipv4Addr::new(10, 42, 0, 2));
    }

    #[test]
    fn an_address_that_a_plugin_chooses_is_checked() {
        let mut pool = pool("10.42.0.0/24");
        pool.keep("old", Ipv4Addr::new(10, 42, 0, 9));
        let check = |pool: &AddressPool, text: &str| pool.check(text.parse().unwrap());
        for (wrong, why) in [
            ("10.42.1.9", "not in 10.42.0.0/24"),
            ("10.41.255.255", "not in"),
            ("10.42.0.0", "the node's own"),
            ("10.42.0.1", "the node's own"),
            ("10.42.0.255", "the node's own"),
            ("10.42.0.9", "the pod with the uid old"),
        ] {
            let error = check(&pool, wrong).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
        for good in ["10.42.0.2", "10.42.0.254"] {
            assert_eq!(check(&pool, good), Ok(()), "{good}");
        }
        pool.release("old");
        assert_eq!(check(&pool, "10.42.0.9"), Ok(()));
        assert!(check(&AddressPool::new(None), "127.5.0.1").is_err());
    }

    #[test]
    fn loopback_addresses_are_stable_and_apart() {
        let mut pool = AddressPool::new(None);
        let a = pool.claim("a").unwrap();
        assert!(a.v4.is_loopback() && a.v4.octets()[1] != 0 && a.v6.is_none());
        assert_eq!(AddressPool::new(None).claim("a").unwrap(), a);
        let many: std::collections::HashSet<_> = (0..500).map(|n| pool.claim(&n.to_string()).unwrap().v4).collect();
        assert_eq!(many.len(), 500);
    }

    #[test]
    fn a_wrong_range_says_what_is_right() {
        assert!(
            "10.42.0.1/24"
                .parse::<PodCidr>()
                .unwrap_err()
                .to_string()
                .contains("did you mean 10.42.0.0/24?")
        );
        for wrong in ["10.42.0.0", "10.42.0.0/31", "fd00::/64", "x/24", ""] {
            assert!(
                wrong
                    .parse::<PodCidr>()
                    .unwrap_err()
                    .to_string()
                    .contains("as in 10.42.0.0/24"),
                "{wrong}"
            );
        }
        let cidr: PodCidr = "10.42.0.0/16".parse().unwrap();
        assert_eq!(
            (cidr.gateway().texts(), cidr.to_string()),
            (vec!["10.42.0.1".into()], "10.42.0.0/16".into())
        );
        let both: PodCidr = "10.42.0.0/24,fd42::/64".parse().unwrap();
        assert_eq!(both.gateway().texts(), ["10.42.0.1", "fd42::1"]);
    }
}
