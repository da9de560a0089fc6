//! Frontends (addresses and ports of Services) as map elements.
use super::{
    changes::Changes,
    intervals::{self, Intervals},
    layout::{COUNTED, DROP, REJECT, ranges},
    nft::{Element, Expression, Socket, Verdict},
    places::{self, Target},
    registers::{FAMILIES, PacketRegisters, named, number, rule, verdict},
    service_chains::{self, ConnectionOrigin, IdAllocator, Shape, TouchedIds},
    settings::{Settings, octets},
};
use imbl::{OrdMap, OrdSet};
use sampan_node_plugins::network::{Destination, EntryKey, Fallback, Family, Frontend, FrontendKey, Pool, Protocol};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    sync::Arc,
};

/// A pool with the places of its backends.
#[derive(Clone, PartialEq, Eq)]
struct Placed {
    places: Vec<Target>,
    /// Backends that get no new connections.
    leaving: BTreeSet<Target>,
    otherwise: Fallback,
}

impl Placed {
    fn new(before: Option<&Placed>, pool: &Pool) -> Self {
        let places = before.map(|before| before.places.as_slice()).unwrap_or_default();
        Placed {
            places: places::places(places, &pool.backends),
            leaving: places::without_weight(&pool.backends),
            otherwise: pool.otherwise,
        }
    }
}

/// The state of a frontend.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct FrontendState {
    affinity: u32,
    sources: Option<SourceList>,
    inside: Placed,
    outside: Option<Placed>,
}

/// Elements by map and key.
pub(super) type Elements = BTreeMap<(String, Vec<u8>), Element>;

/// Sources that may connect.
type SourceList = (Family, Intervals);

#[derive(Clone, Default)]
pub(super) struct Frontends {
    pub(super) all: OrdMap<FrontendKey, Arc<FrontendState>>,
    /// Addresses and ports of the sockets whose connections are never redirected.
    pub(super) reserved: OrdSet<FrontendKey>,
    shapes: IdAllocator<Shape>,
    sources: IdAllocator<SourceList>,
}

/// Shapes and source lists that a transaction touches.
#[derive(Default)]
struct TouchedEntries {
    shapes: TouchedIds<Shape>,
    sources: TouchedIds<SourceList>,
}

pub(super) fn family(key: &FrontendKey) -> Family {
    match key.destination {
        Destination::Address(address) => address.family(),
        Destination::Node(family) => family,
    }
}

/// Returns the IP protocol number.
pub(super) const fn protocol(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Tcp => 6,
        Protocol::Udp => 17,
        Protocol::Sctp => 132,
    }
}

fn port(number: u16) -> [u8; 4] {
    let [upper, lower] = number.to_be_bytes();
    [upper, lower, 0, 0]
}

/// The key of a frontend in maps.
pub(super) fn bytes(key: &FrontendKey) -> Vec<u8> {
    let mut bytes = match key.destination {
        Destination::Address(address) => octets(address),
        Destination::Node(Family::V4) => vec![0; 4],
        Destination::Node(Family::V6) => vec![0; 16],
    };
    bytes.extend_from_slice(&[protocol(key.protocol), 0, 0, 0]);
    bytes.extend_from_slice(&port(key.port));
    bytes
}

fn target((address, number): &Target) -> Vec<u8> {
    let mut bytes = octets(*address);
    bytes.extend_from_slice(&port(*number));
    bytes
}

fn joined(one: &[u8], other: &[u8]) -> Vec<u8> {
    [one, other].concat()
}

impl FrontendState {
    fn new(key: &FrontendKey, frontend: &Frontend, before: Option<&FrontendState>) -> Self {
        let family = family(key);
        FrontendState {
            affinity: frontend.affinity_seconds,
            sources: (!frontend.sources.is_empty()).then(|| (family, intervals::joined(&frontend.sources, family))),
            inside: Placed::new(before.map(|before| &before.inside), &frontend.inside),
            outside: frontend
                .outside
                .as_ref()
                .map(|pool| Placed::new(before.and_then(|before| before.outside.as_ref()), pool)),
        }
    }

    /// Returns both origins of connections, each with the pool that serves it and that pool's origin. Without a pool of
    /// its own the outside uses that of the inside.
    fn sides(&self) -> [(ConnectionOrigin, ConnectionOrigin, &Placed); 2] {
        let outside = match &self.outside {
            Some(outside) => (ConnectionOrigin::Outside, ConnectionOrigin::Outside, outside),
            None => (ConnectionOrigin::Outside, ConnectionOrigin::Inside, &self.inside),
        };
        [
            (ConnectionOrigin::Inside, ConnectionOrigin::Inside, &self.inside),
            outside,
        ]
    }

    fn shape(
        &self,
        key: &FrontendKey,
        (side, by, placed): (ConnectionOrigin, ConnectionOrigin, &Placed),
    ) -> Option<Shape> {
        (!placed.places.is_empty()).then(|| Shape {
            family: family(key),
            side: by,
            at_node: matches!(key.destination, Destination::Node(_)),
            places: u32::try_from(placed.places.len()).unwrap_or(u32::MAX),
            affinity: self.affinity,
            masquerade: side != by,
        })
    }

    /// Returns the backends at which unanswered connections and UDP flows may stay. UDP flows also stay at backends
    /// that get no new connections.
    fn serving(&self, protocol: Protocol) -> BTreeSet<Target> {
        let mut all = BTreeSet::new();
        for placed in [Some(&self.inside), self.outside.as_ref()].into_iter().flatten() {
            all.extend(&placed.places);
            if protocol == Protocol::Udp {
                all.extend(&placed.leaving);
            }
        }
        all
    }

    fn serves(&self, protocol: Protocol, target: Target) -> bool {
        let pools = [Some(&self.inside), self.outside.as_ref()];
        let keeps = |placed: &Placed| protocol == Protocol::Udp && placed.leaving.contains(&target);
        let mut pools = pools.into_iter().flatten();
        pools.any(|placed| placed.places.contains(&target) || keeps(placed))
    }

    fn shapes(&self, key: &FrontendKey) -> impl Iterator<Item = Shape> {
        self.sides().into_iter().filter_map(|side| self.shape(key, side))
    }

    /// Returns the frontend's map elements.
    pub(super) fn elements(&self, key: &FrontendKey, of: &Frontends) -> Elements {
        let own = bytes(key);
        let family = family(key);
        let mut found = BTreeMap::new();
        let mut put = |name: String, element: Element| found.insert((name, element.key.clone()), element);

        for (side, by, placed) in self.sides() {
            let shape = self.shape(key, (side, by, placed));
            let shape = shape.and_then(|shape| of.shapes.number(&shape));
            let fallback = match placed.otherwise {
                Fallback::Reject => REJECT,
                Fallback::Drop => DROP,
            };
            let data = number(shape.unwrap_or(fallback));
            put(named(side.name(), family), Element::value(own.clone(), data));
            if side != by {
                continue;
            }

            let places = named(&format!("{}-places", side.name()), family);
            let members = named(&format!("{}-members", side.name()), family);
            for (place, to) in (0..).zip(&placed.places) {
                let at = joined(&own, &number(place));
                put(places.clone(), Element::value(at, target(to)));
                if self.affinity > 0 {
                    put(members.clone(), Element::key(joined(&own, &target(to))));
                }
            }
        }

        put(named(COUNTED, family), Element::key(own.clone()));
        let list = self.sources.as_ref().and_then(|list| of.sources.number(list));
        if let Some(list) = list {
            put(named("sourced", family), Element::value(own, number(list)));
        }

        found
    }
}

/// Returns whether existing connections may go where the frontend no longer sends them: to removed backends, or past
/// the frontend, if it is new and its address was not refused before.
fn has_lost(
    key: &FrontendKey,
    old: Option<&Arc<FrontendState>>,
    new: Option<&Arc<FrontendState>>,
    settings: &Settings,
) -> bool {
    let Some(old) = old else {
        let refused = |address| settings.service_ranges.iter().any(|range| range.contains(address));
        return !matches!(key.destination, Destination::Address(address) if refused(address));
    };
    let serving = new.map(|new| new.serving(key.protocol)).unwrap_or_default();
    !old.serving(key.protocol).is_subset(&serving)
}

impl Frontends {
    /// Applies changed frontends, and records the differences.
    pub(super) fn change<'a>(
        &mut self,
        changed: impl IntoIterator<Item = (&'a FrontendKey, Option<&'a Frontend>)>,
        settings: &Settings,
        changes: &mut Changes,
    ) {
        let before = self.clone();
        let mut used = TouchedEntries::default();
        for (key, frontend) in changed {
            let old = before.all.get(key);
            let new = frontend.map(|frontend| Arc::new(FrontendState::new(key, frontend, old.map(Arc::as_ref))));
            if old != new.as_ref() {
                if has_lost(key, old, new.as_ref(), settings) {
                    changes.left.frontends.insert(*key);
                }
                self.one(key, old, new, &mut used, changes);
            }
        }
        self.settle(&before, used, changes);
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &FrontendKey> {
        self.all.keys()
    }

    /// Returns whether a frontend sends connections to a target. None: there is no such frontend.
    pub(super) fn serves(&self, key: &FrontendKey, target: Target) -> Option<bool> {
        if self.reserved.contains(key) {
            return Some((Destination::Address(target.0), target.1) == (key.destination, key.port));
        }
        let served = self.all.get(key)?;
        Some(served.serves(key.protocol, target))
    }

    /// Returns the number of connections of each frontend, as counted by the kernel.
    pub(super) fn counted(&self, socket: &mut Socket, table: &str) -> io::Result<BTreeMap<FrontendKey, u64>> {
        let mut counted = HashMap::new();
        for family in FAMILIES {
            counted.extend(socket.counted(table, &named(COUNTED, family))?);
        }
        let of_key = |key: &FrontendKey| Some((*key, *counted.get(&bytes(key))?));
        Ok(self.all.keys().filter_map(of_key).collect())
    }

    /// Adds all frontends of `other`, with the same places.
    pub(super) fn take_over(&mut self, other: &Frontends, changes: &mut Changes) {
        self.reserve(&other.reserved, changes);
        let before = self.clone();
        let mut used = TouchedEntries::default();
        for (key, served) in &other.all {
            self.one(key, None, Some(served.clone()), &mut used, changes);
        }
        self.settle(&before, used, changes);
    }

    fn one(
        &mut self,
        key: &FrontendKey,
        old: Option<&Arc<FrontendState>>,
        new: Option<Arc<FrontendState>>,
        used: &mut TouchedEntries,
        changes: &mut Changes,
    ) {
        changes.comes_from(EntryKey::Frontend(*key));

        // New numbers are taken before old ones are released, so that shapes used by both keep theirs.
        if let Some(new) = &new {
            for shape in new.shapes(key) {
                self.shapes.take(&shape, &mut used.shapes);
            }
            if let Some(list) = &new.sources {
                self.sources.take(list, &mut used.sources);
            }
        }

        differ(&self.elements(key, old), &self.elements(key, new.as_ref()), changes);

        if let Some(old) = old {
            for shape in old.shapes(key) {
                self.shapes.release(&shape, &mut used.shapes);
            }
            if let Some(list) = &old.sources {
                self.sources.release(list, &mut used.sources);
            }
        }

        match new {
            Some(new) => self.all.insert(*key, new),
            None => self.all.remove(key),
        };
    }

    fn settle(&mut self, before: &Self, used: TouchedEntries, changes: &mut Changes) {
        service_chains::settle(self.shapes.settle(&before.shapes, used.shapes), changes);
        let (fresh, gone) = self.sources.settle(&before.sources, used.sources);
        for ((family, list), id) in fresh {
            let name = format!("{}-{id}", named("sources", family));
            changes.set(ranges(name.clone(), family));
            changes.add_all(&name, intervals::changes(&Vec::new(), &list, family).1);
            let registers = PacketRegisters(family);
            let listed = vec![
                registers.load_source(),
                Expression::In(name.clone(), registers.source()),
            ];
            let rules = vec![
                rule([listed, verdict(Verdict::Return)]),
                rule([vec![Expression::Counter], verdict(Verdict::Drop)]),
            ];
            changes.chain(&name, None, rules);
            changes.add("source-lists", Element::verdict(number(id), Verdict::Jump(name)));
        }
        for ((family, _), id) in gone {
            let name = format!("{}-{id}", named("sources", family));
            changes.remove("source-lists", Element::key(number(id)));
            changes.delete_chain(name.clone());
            changes.delete_set(name);
        }
    }
}

pub(super) fn differ(had: &Elements, has: &Elements, changes: &mut Changes) {
    for ((set, _), element) in had.iter().filter(|(at, element)| has.get(*at) != Some(*element)) {
        changes.remove(set, Element::key(element.key.clone()));
    }
    for ((set, _), element) in has.iter().filter(|(at, element)| had.get(*at) != Some(*element)) {
        changes.add(set, element.clone());
    }
}
