//! Address ranges in one or two families: the cluster's ranges of pods and Services, and the ranges of a node's pods.
//! IPv4 is required and primary. With IPv6 beside it a cluster is dual-stack.
use crate::{
    Object,
    json::FieldValue,
    ranges::{self, IpNet, Ipv4Net, Ipv6Net},
    views::NodeSpec,
};
use serde_json::Value;
use std::{
    fmt,
    net::{Ipv4Addr, Ipv6Addr},
    ops::RangeInclusive,
};

/// Prefixes of the ranges that nodes are assigned, unless their pods need a larger one of IPv4.
const OF_NODE: (u8, u8) = (24, 64);

/// Limit of the nodes with assigned ranges.
const MAX_NODES: u32 = 1 << 16;

/// Addresses of a node's range that no pod gets: the first one, the node's, and the last one.
const RESERVED: u32 = 3;

/// Most pods on a node without `--max-pods`.
pub const DEFAULT_MAX_PODS: u32 = 250;

/// Returns the prefix of the IPv4 range that a node for this many pods is assigned.
pub fn prefix_for(pods: u32) -> u8 {
    let fits = |prefix: &u8| room(*prefix) >= pods;
    (1..=OF_NODE.0).rev().find(fits).unwrap_or(0)
}

fn room(prefix: u8) -> u32 {
    let last = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
    last.saturating_sub(RESERVED - 1)
}

/// A range of IPv4, and in dual-stack clusters one of IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DualStackRange {
    pub v4: Ipv4Net,
    pub v6: Option<Ipv6Net>,
}

/// The ranges of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterRanges {
    /// The range from which nodes are assigned the ranges of their pods.
    pub pods: DualStackRange,
    /// The range of the Services' cluster IPs.
    pub services: DualStackRange,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RangeError {
    /// A range that cannot serve its purpose, such as `pod CIDR`.
    #[error("the {purpose} \"{text}\" {problem}")]
    Unfit {
        purpose: &'static str,
        text: String,
        problem: String,
    },
    #[error(
        "the {with} has a range of IPv6 and the {without} has none: give both or neither one ({flag}, as in {example})"
    )]
    Families {
        with: &'static str,
        without: &'static str,
        flag: &'static str,
        example: &'static str,
    },
    #[error("the cluster CIDR {0} overlaps with the service CIDR {1}: choose two that do not overlap")]
    Overlap(IpNet, IpNet),
}

impl Default for ClusterRanges {
    /// The default ranges of an IPv4 cluster.
    fn default() -> Self {
        ClusterRanges {
            pods: DualStackRange::of_v4(ranges::PODS),
            services: DualStackRange::of_v4(ranges::SERVICES),
        }
    }
}

impl DualStackRange {
    pub const fn of_v4(v4: Ipv4Net) -> Self {
        DualStackRange { v4, v6: None }
    }

    pub fn is_dual(self) -> bool {
        self.v6.is_some()
    }

    /// Returns the number of pods that a node with this range has addresses for.
    pub fn room(self) -> u32 {
        room(self.v4.prefix_len())
    }

    /// Returns the ranges, IPv4 first.
    pub fn iter(self) -> impl Iterator<Item = IpNet> {
        std::iter::once(self.v4.into()).chain(self.v6.map(IpNet::V6))
    }

    /// Returns the ranges as text.
    pub fn texts(self) -> Vec<String> {
        self.iter().map(|range| range.to_string()).collect()
    }

    /// Returns an overlapping pair of ranges, if there is one.
    pub fn clash(self, other: DualStackRange) -> Option<(IpNet, IpNet)> {
        let pairs = self.iter().flat_map(|one| other.iter().map(move |other| (one, other)));
        pairs.into_iter().find(|(one, other)| ranges::overlap(*one, *other))
    }
}

impl fmt::Display for DualStackRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.texts().join(","))
    }
}

/// The purpose of a range, with the allowed prefixes.
struct Kind {
    name: &'static str,
    v4: RangeInclusive<u8>,
    v6: RangeInclusive<u8>,
    example: &'static str,
}

const NODE: Kind = Kind {
    name: "pod CIDR",
    v4: 8..=29,
    v6: 48..=112,
    example: "10.42.0.0/24 or 10.42.0.0/24,fd42::/64",
};

const PODS: Kind = Kind {
    name: "cluster CIDR",
    v4: 8..=OF_NODE.0,
    v6: 48..=OF_NODE.1,
    example: "10.42.0.0/16 or 10.42.0.0/16,fd42::/56",
};

const SERVICES: Kind = Kind {
    name: "service CIDR",
    v4: 8..=28,
    v6: 108..=124,
    example: "10.96.0.0/12 or 10.96.0.0/12,fd96::/112",
};

impl Kind {
    fn unfit(&self, text: impl fmt::Display, problem: String) -> RangeError {
        RangeError::Unfit {
            purpose: self.name,
            text: text.to_string(),
            problem,
        }
    }

    /// Parses one range, or one of each family.
    fn read(&self, text: &str) -> Result<DualStackRange, RangeError> {
        let example = self.example;
        let wrong = |what: &str| self.unfit(text, format!("{what}, as in {example}"));
        let mut found = Vec::new();
        for one in text.split(',') {
            found.push(self.one(one.trim())?);
        }
        match found[..] {
            [IpNet::V4(v4)] => Ok(DualStackRange::of_v4(v4)),
            [IpNet::V4(v4), IpNet::V6(v6)] => Ok(DualStackRange { v4, v6: Some(v6) }),
            [IpNet::V6(_)] => Err(wrong("has only a range of IPv6: put a range of IPv4 before it")),
            [IpNet::V6(_), IpNet::V4(_)] => Err(wrong("begins with IPv6: put the range of IPv4 first")),
            [one, _] => {
                let family = if one.addr().is_ipv4() { "IPv4" } else { "IPv6" };
                Err(wrong(&format!(
                    "has two ranges of {family}: expected one of each family at the most"
                )))
            }
            _ => Err(wrong(
                "has more than two ranges: expected one of each family at the most",
            )),
        }
    }

    fn one(&self, text: &str) -> Result<IpNet, RangeError> {
        let example = self.example;
        let range = ranges::any(text).ok_or_else(|| {
            self.unfit(
                text,
                format!("is invalid: expected a range of addresses, as in {example}"),
            )
        })?;
        let (family, prefixes) = match range {
            IpNet::V4(_) => ("IPv4", &self.v4),
            IpNet::V6(_) => ("IPv6", &self.v6),
        };

        if !prefixes.contains(&range.prefix_len()) {
            let least = prefixes.start();
            let most = prefixes.end();
            let what = if range.prefix_len() > *most { "small" } else { "large" };
            return Err(self.unfit(
                text,
                format!("is too {what}: expected a range of {family} of /{least} to /{most}, as in {example}"),
            ));
        }

        let right = range.trunc();
        if right != range {
            return Err(self.unfit(text, format!("has bits after its prefix: did you mean {right}?")));
        }
        Ok(range)
    }
}

/// Parses the ranges of a node's pods, such as `10.42.0.0/24` or `10.42.0.0/24,fd42::/64`.
///
/// # Errors
/// What is wrong, and what is expected.
pub fn of_node(text: &str) -> Result<DualStackRange, RangeError> {
    let range = NODE.read(text)?;
    match range.v6 {
        Some(v6) if 128 - v6.prefix_len() < 32 - range.v4.prefix_len() => Err(NODE.unfit(
            text,
            format!(
                "has fewer addresses of IPv6 than of IPv4, and each pod has one of both: choose a larger \
             range of IPv6, as in {}",
                NODE.example
            ),
        )),
        _ => Ok(range),
    }
}

/// Returns the pod ranges in the spec of a Node or a Member, separated by commas. Empty if it has none.
pub fn text_of_node(spec: &Value) -> String {
    let spec = NodeSpec::new(spec);
    let all = Vec::from_iter(spec.pod_cidrs().json().strings());
    if all.is_empty() {
        spec.pod_cidr().to_owned()
    } else {
        all.join(",")
    }
}

/// Returns the pod ranges of a Node or a Member, if it has any.
pub fn of_machine(machine: &Object) -> Option<DualStackRange> {
    of_node(&text_of_node(&machine.field_value("spec"))).ok()
}

impl ClusterRanges {
    /// Parses the cluster's ranges. An empty text stands for the default.
    ///
    /// # Errors
    /// If a range is invalid, or if the two do not fit together.
    pub fn read(pods: &str, services: &str) -> Result<Self, RangeError> {
        let usual = ClusterRanges::default();
        let pods = match pods {
            "" => usual.pods,
            pods => PODS.read(pods)?,
        };
        let services = match services {
            "" => usual.services,
            services => SERVICES.read(services)?,
        };

        if pods.is_dual() != services.is_dual() {
            let (with, without, flag, example) = if pods.is_dual() {
                (PODS.name, SERVICES.name, "--service-cidr", SERVICES.example)
            } else {
                (SERVICES.name, PODS.name, "--cluster-cidr", PODS.example)
            };
            return Err(RangeError::Families {
                with,
                without,
                flag,
                example,
            });
        }

        if let Some((one, other)) = pods.clash(services) {
            return Err(RangeError::Overlap(one, other));
        }
        Ok(ClusterRanges { pods, services })
    }

    pub fn is_dual(self) -> bool {
        self.pods.is_dual()
    }

    /// Returns the ranges that nodes are assigned, in order.
    pub fn nodes(self) -> impl Iterator<Item = DualStackRange> {
        let DualStackRange { v4, v6 } = self.pods;
        let bits_v6 = v6.map_or(u8::MAX, |v6| OF_NODE.1.saturating_sub(v6.prefix_len()));
        let bits = OF_NODE.0.saturating_sub(v4.prefix_len()).min(bits_v6);
        (0..MAX_NODES.min(1 << bits)).map(move |number| {
            let first = Ipv4Addr::from(v4.addr().to_bits() | (number << (32 - OF_NODE.0)));
            let first_v6 = v6.map(|v6| Ipv6Addr::from(v6.addr().to_bits() | (u128::from(number) << (128 - OF_NODE.1))));
            DualStackRange {
                v4: Ipv4Net::new_assert(first, OF_NODE.0),
                v6: first_v6.map(|first| Ipv6Net::new_assert(first, OF_NODE.1)),
            }
        })
    }

    /// Returns the lowest range of each family that has room for this many pods and overlaps with none of `taken`. A /64
    /// holds any number of pods, so only the range of IPv4 grows.
    pub fn free(self, pods: u32, taken: &[DualStackRange]) -> Option<DualStackRange> {
        let mut taken = Vec::from_iter(taken.iter().flat_map(|other| other.iter()));
        taken.sort_unstable_by_key(IpNet::network);
        let mut taken = taken.into_iter().peekable();
        // The candidates ascend, too, with IPv4 first.
        let mut is_free = |range: IpNet| {
            while taken.next_if(|other| other.broadcast() < range.network()).is_some() {}
            taken.peek().is_none_or(|other| !ranges::overlap(range, *other))
        };

        let mut all = self.pods.v4.subnets(prefix_for(pods)).ok()?;
        let v4 = all.find(|range| is_free((*range).into()))?;
        let v6 = match self.pods.v6 {
            Some(v6) => Some(v6.subnets(OF_NODE.1).ok()?.find(|range| is_free((*range).into()))?),
            None => None,
        };
        Some(DualStackRange { v4, v6 })
    }

    /// Checks the ranges of a node's pods.
    ///
    /// # Errors
    /// Why the node cannot have them.
    pub fn admits(self, node: DualStackRange) -> Result<(), RangeError> {
        if let Some((own, services)) = node.clash(self.services) {
            return Err(NODE.unfit(
                own,
                format!(
                    "overlaps with {services}, the range of Services: choose another, as \
                 in {}",
                    NODE.example
                ),
            ));
        }

        match (self.is_dual(), node.is_dual()) {
            (true, false) => Err(NODE.unfit(
                node,
                format!(
                    "has no range of IPv6, and this cluster is dual-stack: give one of each family, as in \
                 {}",
                    NODE.example
                ),
            )),
            (false, true) => Err(NODE.unfit(
                node,
                "has a range of IPv6, and this cluster has none: leave it out, or create the cluster with \
                 --cluster-cidr and --service-cidr of both families"
                    .to_owned(),
            )),
            _ => self.covers(node),
        }
    }

    /// Checks that a node's ranges are within the cluster's, in the same families. Rules for all pods of the cluster
    /// use its ranges, and would not apply to pods outside of them.
    fn covers(self, node: DualStackRange) -> Result<(), RangeError> {
        match node.iter().zip(self.pods.iter()).find(|(own, all)| !all.contains(own)) {
            None => Ok(()),
            Some((own, all)) => Err(NODE.unfit(
                own,
                format!(
                    "lies outside of {all}, the cluster CIDR: choose one within, as in {}, or leave it out",
                    self.nodes().next().unwrap_or(self.pods)
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests;
