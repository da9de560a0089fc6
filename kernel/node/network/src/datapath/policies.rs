//! Network policies: a chain for each pod and direction, over sets of peer addresses.
//!
//! A changed chain is written anew, and Linux searches all sets for each of its rules. So many ingress rules are hashed into
//! buckets, each with its own chain.
use super::{
    changes::Changes,
    enforcing::ALLOWING,
    intervals::{self, Intervals},
    layout::ranges,
    nft::{
        Expression, Verdict,
        expression::{Layer, Meta},
    },
    registers::{FAMILIES, PacketRegisters, SCRATCH, named, rule, verdict},
    services::protocol,
};
use imbl::OrdMap;
use sampan_node_plugins::network::{EntryKey, Family, PeerSet, PodKey, PodRules, Ports, Rule};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

/// Maximum number of rules in the kernel for the rules of one pod.
pub const MOST_RULES: usize = 50_000;

/// A pod with more ingress rules has them in buckets.
const MAX_DIRECT_RULES: usize = 16;
const BUCKETS: u64 = 64;

/// A set of peer addresses, by family.
struct Peers {
    id: u32,
    v4: Intervals,
    v6: Intervals,
}

impl Peers {
    fn of(&self, family: Family) -> &Intervals {
        match family {
            Family::V4 => &self.v4,
            Family::V6 => &self.v6,
        }
    }
}

fn set_name(id: u32, family: Family) -> String {
    format!("{}-{id}", named("peers", family))
}

struct PodPolicies {
    id: u32,
    ingress: Option<Vec<Rule>>,
    egress: Option<Vec<Rule>>,
}

impl PodPolicies {
    fn directions(&self) -> [(&'static str, Option<&Vec<Rule>>); 2] {
        [("in", self.ingress.as_ref()), ("out", self.egress.as_ref())]
    }

    /// Returns the pod's chains by name.
    fn chains(&self) -> BTreeMap<String, Chain<'_>> {
        let mut chains = BTreeMap::new();
        if let Some(rules) = &self.egress {
            chains.insert(format!("out-{}", self.id), Chain::Egress(rules));
        }
        let Some(rules) = &self.ingress else { return chains };
        let name = format!("in-{}", self.id);
        if rules.len() <= MAX_DIRECT_RULES {
            chains.insert(name, Chain::Ingress(rules));
            return chains;
        }
        let mut buckets: BTreeMap<u64, Vec<&Rule>> = BTreeMap::new();
        for rule in rules {
            // A rule with peers keeps its bucket when its ports change.
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(rule.peers.as_ref().ok_or(&rule.ports));
            buckets.entry(hash % BUCKETS).or_default().push(rule);
        }
        let names: Vec<String> = buckets.keys().map(|number| format!("{name}-{number}")).collect();
        chains.extend(names.iter().cloned().zip(buckets.into_values().map(Chain::Bucket)));
        chains.insert(name, Chain::Buckets(names));
        chains
    }

    fn check_size(&self) -> Result<(), RulesError> {
        let mut directions = self.ingress.iter().chain(&self.egress);
        if directions.any(|rules| kernel_rules(rules) > MOST_RULES) {
            return Err(RulesError::TooMany);
        }
        Ok(())
    }
}

/// Returns the number of rules that the kernel gets for these.
pub fn kernel_rules(rules: &[Rule]) -> usize {
    let size = |rule: &Rule| {
        rule.peers.as_ref().map_or(1, |_| FAMILIES.len()) * rule.ports.as_ref().map_or(1, |ports| merged(ports).len())
    };
    rules.iter().map(size).sum()
}

/// The content of a chain. All but a bucket drop the packets that reach their end.
#[derive(PartialEq)]
enum Chain<'a> {
    Egress(&'a [Rule]),
    Ingress(&'a [Rule]),
    /// Jumps to the buckets with these names.
    Buckets(Vec<String>),
    /// Some ingress rules. They accept a packet, which skips the other buckets.
    Bucket(Vec<&'a Rule>),
}

/// An invalid entry, and the reason.
pub(super) type InvalidRules = (EntryKey, String);

/// Why a pod's rules cannot be compiled.
#[derive(Debug, thiserror::Error)]
enum RulesError {
    #[error("there is no peer set {}", .0.escape_debug())]
    NoPeerSet(String),
    #[error("its rules need more than {MOST_RULES} rules in the kernel: use fewer port ranges")]
    TooMany,
}

#[derive(Clone, Default)]
pub(super) struct Policies {
    peers: OrdMap<String, Arc<Peers>>,
    rules: OrdMap<PodKey, Arc<PodPolicies>>,
    next: u32,
}

impl Policies {
    /// Returns the chains of a pod, for ingress and egress.
    pub(super) fn chains(&self, pod: &PodKey) -> (Option<String>, Option<String>) {
        let Some(ruled) = self.rules.get(pod) else {
            return (None, None);
        };
        let [ingress, egress] = ruled
            .directions()
            .map(|(name, rules)| rules.map(|_| format!("{name}-{}", ruled.id)));
        (ingress, egress)
    }

    fn number(&mut self) -> u32 {
        self.next += 1;
        self.next
    }

    /// Applies changed peer sets. Once all changes are applied, no rule may refer to a removed set.
    pub(super) fn change_peers<'a>(
        &mut self,
        changed: impl IntoIterator<Item = (&'a String, Option<&'a PeerSet>)>,
        changes: &mut Changes,
    ) {
        for (name, set) in changed {
            let old = self.peers.get(name).cloned();
            let new = set.map(|set| {
                Arc::new(Peers {
                    id: old.as_ref().map_or_else(|| self.number(), |old| old.id),
                    v4: intervals::joined(&set.members, Family::V4),
                    v6: intervals::joined(&set.members, Family::V6),
                })
            });
            self.one_set(name, old, new, changes);
        }
    }

    fn one_set(&mut self, name: &str, old: Option<Arc<Peers>>, new: Option<Arc<Peers>>, changes: &mut Changes) {
        changes.comes_from(EntryKey::Peers(name.to_owned()));
        let none = Vec::new();
        for family in FAMILIES {
            let set = |peers: &Arc<Peers>| set_name(peers.id, family);
            match (&old, &new) {
                (Some(old), None) => changes.delete_set(set(old)),
                (old, Some(new)) => {
                    if old.is_none() {
                        changes.set(ranges(set(new), family));
                    }
                    let had = old.as_ref().map_or(&none, |old| old.of(family));
                    let (gone, fresh) = intervals::changes(had, new.of(family), family);
                    changes.remove_all(&set(new), gone);
                    changes.add_all(&set(new), fresh);
                }
                (None, None) => {}
            }
        }
        match new {
            Some(new) => drop(self.peers.insert(name.to_owned(), new)),
            None => drop(self.peers.remove(name)),
        }
    }

    /// Applies changed rules of pods.
    pub(super) fn change_rules<'a>(
        &mut self,
        changed: impl IntoIterator<Item = (&'a PodKey, Option<&'a PodRules>)>,
        changes: &mut Changes,
    ) -> Result<(), InvalidRules> {
        for (pod, rules) in changed {
            let old = self.rules.get(pod).cloned();
            let new = rules.map(|rules| {
                Arc::new(PodPolicies {
                    id: old.as_ref().map_or_else(|| self.number(), |old| old.id),
                    ingress: rules.ingress.clone(),
                    egress: rules.egress.clone(),
                })
            });
            self.one_pod(pod, old, new, changes)?;
        }
        Ok(())
    }

    fn one_pod(
        &mut self,
        pod: &PodKey,
        old: Option<Arc<PodPolicies>>,
        new: Option<Arc<PodPolicies>>,
        changes: &mut Changes,
    ) -> Result<(), InvalidRules> {
        let key = EntryKey::Rules(pod.clone());
        changes.comes_from(key.clone());
        let invalid = |error: RulesError| (key.clone(), error.to_string());
        new.iter().try_for_each(|new| new.check_size()).map_err(invalid)?;
        let mut had = old.as_deref().map(PodPolicies::chains).unwrap_or_default();
        for (name, chain) in new.iter().flat_map(|new| new.chains()) {
            match had.remove(&name) {
                Some(before) if before == chain => {}
                Some(_) => changes.refill(&name, self.compile_chain(chain).map_err(invalid)?),
                None => changes.chain(&name, None, self.compile_chain(chain).map_err(invalid)?),
            }
        }
        had.into_keys().for_each(|name| changes.delete_chain(name));
        match new {
            Some(new) => drop(self.rules.insert(pod.clone(), new)),
            None => drop(self.rules.remove(pod)),
        }
        Ok(())
    }

    /// Adds all sets and rules of `other`.
    pub(super) fn take_over(&mut self, other: &Policies, changes: &mut Changes) -> Result<(), InvalidRules> {
        self.next = other.next;
        for (name, peers) in &other.peers {
            self.one_set(name, None, Some(peers.clone()), changes);
        }
        for (pod, ruled) in &other.rules {
            self.one_pod(pod, None, Some(ruled.clone()), changes)?;
        }
        Ok(())
    }

    fn compile_chain(&self, chain: Chain<'_>) -> Result<Vec<Vec<Expression>>, RulesError> {
        let mut compiled = match chain {
            Chain::Egress(rules) => self.compile(rules, false, &Verdict::Goto(ALLOWING.to_owned()))?,
            Chain::Ingress(rules) => self.compile(rules, true, &Verdict::Accept)?,
            Chain::Buckets(names) => names.into_iter().map(Verdict::Jump).map(verdict).collect(),
            Chain::Bucket(rules) => return self.compile(rules, true, &Verdict::Accept),
        };
        compiled.push(rule([vec![Expression::Counter], verdict(Verdict::Drop)]));
        Ok(compiled)
    }

    /// Compiles rules into those of the kernel, which give allowed packets the verdict `allow`.
    fn compile<'a>(
        &self,
        rules: impl IntoIterator<Item = &'a Rule>,
        is_ingress: bool,
        allow: &Verdict,
    ) -> Result<Vec<Vec<Expression>>, RulesError> {
        let mut compiled = Vec::new();
        for allowed in rules {
            let peers = match &allowed.peers {
                None => vec![Vec::new()],
                Some(name) => {
                    let peers = self
                        .peers
                        .get(name)
                        .ok_or_else(|| RulesError::NoPeerSet(name.to_string()))?;
                    FAMILIES.map(|family| among(peers.id, family, is_ingress)).into()
                }
            };

            let ports = match &allowed.ports {
                None => vec![Vec::new()],
                Some(ports) => merged(ports).into_iter().map(within).collect(),
            };

            for of_peers in &peers {
                for of_ports in &ports {
                    compiled.push(rule([of_peers.clone(), of_ports.clone(), verdict(allow.clone())]));
                }
            }
        }

        Ok(compiled)
    }
}

/// Matches packets whose peer is in the set.
fn among(id: u32, family: Family, is_ingress: bool) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let (load, at) = if is_ingress {
        (registers.load_source(), registers.source())
    } else {
        (registers.load_destination(), registers.destination())
    };
    rule([
        registers.is_family(),
        vec![load, Expression::In(set_name(id, family), at)],
    ])
}

/// Merges overlapping port ranges.
fn merged(ports: &[Ports]) -> Vec<(u8, u16, u16)> {
    let mut by_protocol: BTreeMap<u8, Vec<(u16, u16)>> = BTreeMap::new();
    for range in ports {
        let of_protocol = by_protocol.entry(protocol(range.protocol)).or_default();
        of_protocol.push((range.first, range.last));
    }
    let mut all = Vec::new();
    for (protocol, mut ranges) in by_protocol {
        ranges.sort_unstable();
        let mut joined: Vec<(u16, u16)> = Vec::new();
        for (first, last) in ranges {
            match joined.last_mut() {
                Some((_, end)) if end.checked_add(1).is_none_or(|next| first <= next) => *end = last.max(*end),
                _ => joined.push((first, last)),
            }
        }
        all.extend(joined.into_iter().map(|(first, last)| (protocol, first, last)));
    }
    all
}

fn within((protocol, first, last): (u8, u16, u16)) -> Vec<Expression> {
    let mut expressions = vec![
        Expression::Meta(Meta::Protocol, SCRATCH),
        Expression::Equal(SCRATCH, vec![protocol]),
    ];
    if (first, last) != (0, u16::MAX) {
        expressions.push(Expression::Payload(Layer::Transport, 2, 2, SCRATCH));
        let first = first.to_be_bytes().to_vec();
        let last = last.to_be_bytes().to_vec();
        expressions.push(Expression::Within(SCRATCH, first, last));
    }
    expressions
}
