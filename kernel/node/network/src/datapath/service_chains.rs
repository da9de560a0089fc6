//! Chains that frontends of one shape share: they draw a place, look up its backend, and translate the destination.
use super::{
    changes::Changes,
    layout::{COUNTED, PASS},
    nft::{Element, Expression, Verdict},
    registers::{PacketRegisters, mark, named, no_priority, number, rule, verdict},
    silent,
};
use imbl::OrdMap;
use sampan_node_plugins::network::Family;
use std::collections::BTreeSet;

/// Backends that are drawn for a packet before it is dropped because all are silent. With a third of them silent, one connection
/// in 81 waits for its retransmission.
const DRAWS: usize = 4;

/// Origin of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ConnectionOrigin {
    Inside,
    Outside,
}

impl ConnectionOrigin {
    pub(super) fn name(self) -> &'static str {
        match self {
            ConnectionOrigin::Inside => "inside",
            ConnectionOrigin::Outside => "outside",
        }
    }
}

/// Common properties of frontends that are served by the same rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    pub(super) family: Family,
    /// Origin whose backends are used.
    pub(super) side: ConnectionOrigin,
    /// The frontend is at every address of the node.
    pub(super) at_node: bool,
    pub(super) places: u32,
    /// Session affinity in seconds; 0: none.
    pub(super) affinity: u32,
    /// Connections leave with the node's address.
    pub(super) masquerade: bool,
}

impl Shape {
    /// `node-inside4-masquerade-3-10800s`
    fn chain(&self) -> String {
        let node = if self.at_node { "node-" } else { "" };
        let side = named(self.side.name(), self.family);
        let masquerade = if self.masquerade { "-masquerade" } else { "" };
        let affinity = match self.affinity {
            0 => String::new(),
            seconds => format!("-{seconds}s"),
        };
        format!("{node}{side}{masquerade}-{}{affinity}", self.places)
    }

    fn rules(&self) -> Vec<Vec<Expression>> {
        let registers = PacketRegisters(self.family);
        let set = |name: &str| named(&format!("{}-{name}", self.side.name()), self.family);
        let go = || {
            vec![Expression::Destination {
                v6: self.family == Family::V6,
                address: registers.backend(),
                port: registers.backend_port(),
            }]
        };

        let is_heard = silent::is_heard(self.family).filter(|_| self.places > 1);
        let draws = if is_heard.is_some() { DRAWS } else { 1 };
        let is_heard = || is_heard.clone().unwrap_or_default();
        let draw = || {
            let place = if self.places == 1 {
                Expression::Value(registers.backend(), number(0))
            } else {
                Expression::Random(registers.backend(), self.places)
            };
            let find = Expression::Map(set("places"), registers.destination(), registers.backend());
            rule([registers.load_frontend(self.at_node), vec![place, find], is_heard()])
        };

        let counted = Expression::In(named(COUNTED, self.family), registers.destination());
        let mut rules = vec![
            no_priority(),
            rule([registers.load_frontend(self.at_node), vec![counted]]),
        ];
        if self.masquerade {
            rules.push(mark());
        }

        if self.affinity > 0 {
            let map = named("affinity", self.family);
            let note = || Expression::Note {
                map: map.clone(),
                key: registers.source(),
                data: Some(registers.backend()),
                seconds: self.affinity,
            };
            let forget = Expression::Forget {
                map: map.clone(),
                key: registers.source(),
                data: registers.backend(),
            };
            let known = vec![
                Expression::Map(map.clone(), registers.source(), registers.backend()),
                Expression::In(set("members"), registers.destination()),
            ];

            rules.push(rule([
                vec![registers.load_source()],
                registers.load_frontend(self.at_node),
                known,
                is_heard(),
                vec![note()],
                go(),
            ]));
            rules.push(rule([
                vec![registers.load_source()],
                draw(),
                vec![forget, note()],
                go(),
            ]));
        }

        // With session affinity: the map is full.
        rules.extend(std::iter::repeat_n(rule([draw(), go()]), draws));
        // The number of places is being changed, or each draw was silent. The client retransmits.
        rules.push(rule([vec![Expression::Counter], verdict(Verdict::Drop)]));
        rules
    }
}

/// Allocates numbers to keys for as long as they are used.
///
/// A key whose use count is 0 stays in `known` until `settle`. All numbers are below `next`, and none is reused.
#[derive(Clone)]
pub(super) struct IdAllocator<K: Ord + Clone> {
    /// Number and use count of each key.
    known: OrdMap<K, (u32, usize)>,
    next: u32,
}

impl<K: Ord + Clone> Default for IdAllocator<K> {
    fn default() -> Self {
        IdAllocator {
            known: OrdMap::new(),
            // Lower numbers have fixed meanings.
            next: PASS + 1,
        }
    }
}

/// Keys that are newly used, and keys that are no longer used, with their numbers.
pub(super) type IdChanges<K> = (Vec<(K, u32)>, Vec<(K, u32)>);

/// Keys whose use count has changed.
pub(super) type TouchedIds<K> = BTreeSet<K>;

impl<K: Ord + Clone> IdAllocator<K> {
    pub(super) fn take(&mut self, key: &K, touched: &mut TouchedIds<K>) -> u32 {
        touched.insert(key.clone());
        let (number, users) = self.known.get(key).copied().unwrap_or_else(|| {
            let number = self.next;
            self.next += 1;
            (number, 0)
        });
        self.known.insert(key.clone(), (number, users + 1));
        number
    }

    pub(super) fn release(&mut self, key: &K, touched: &mut TouchedIds<K>) {
        touched.insert(key.clone());
        if let Some((_, users)) = self.known.get_mut(key) {
            *users = users.saturating_sub(1);
        }
    }

    pub(super) fn number(&self, key: &K) -> Option<u32> {
        self.known.get(key).map(|(number, _)| *number)
    }

    /// Returns the touched keys that are newly used, and those that are no longer used, whose numbers are released.
    pub(super) fn settle(&mut self, before: &Self, touched: TouchedIds<K>) -> IdChanges<K> {
        let mut fresh = Vec::new();
        let mut gone = Vec::new();
        for key in touched {
            let Some((number, users)) = self.known.get(&key).copied() else {
                continue;
            };
            let was = before.known.contains_key(&key);
            if users == 0 {
                self.known.remove(&key);
                if was {
                    gone.push((key, number));
                }
            } else if !was {
                fresh.push((key, number));
            }
        }
        (fresh, gone)
    }
}

/// Creates and removes the chains of shapes.
pub(super) fn settle((fresh, gone): IdChanges<Shape>, changes: &mut Changes) {
    for (shape, id) in fresh {
        let chain = shape.chain();
        changes.chain(&chain, None, shape.rules());
        changes.add("shapes", Element::verdict(number(id), Verdict::Goto(chain)));
    }
    for (shape, id) in gone {
        changes.remove("shapes", Element::key(number(id)));
        changes.delete_chain(shape.chain());
    }
}
