//! The possible direct paths to other nodes, and which of them work by their probes.
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Probes in a row that must be answered before a path is used, or be lost before it is left.
const PROBES_TO_SWITCH: u8 = 3;

/// An Ethernet interface with an address in a trusted network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// With the prefix of the link's network.
    pub address: Ipv4Net,
    pub index: u32,
    pub interface: String,
    /// The size of the largest packet that a pod sends over it.
    pub mtu: u32,
}

/// The way to the pods of a node on a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path {
    pub node: String,
    pub range: Ipv4Net,
    pub next_hop: Ipv4Addr,
    pub link: Link,
}

impl Path {
    /// Returns the other node's address towards pods, at which it answers probes.
    pub fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::from(self.range.network().to_bits().wrapping_add(1))
    }
}

/// The outcomes of a path's recent probes.
#[derive(Debug, Default)]
pub struct Outcomes {
    pub works: bool,
    /// Probes in a row whose outcome differs from `works`.
    contrary: u8,
}

impl Outcomes {
    pub fn add(&mut self, is_answered: bool) {
        self.contrary = if is_answered == self.works {
            0
        } else {
            self.contrary + 1
        };
        if self.contrary == PROBES_TO_SWITCH {
            (self.works, self.contrary) = (is_answered, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_three_probes_in_a_row_switch_the_path() {
        let mut outcomes = Outcomes::default();
        let after = |answer: char| {
            outcomes.add(answer == 'y');
            if outcomes.works { 'd' } else { 'o' }
        };
        assert_eq!(String::from_iter("yynyyynnynnny".chars().map(after)), "oooooddddddoo");
    }
}
