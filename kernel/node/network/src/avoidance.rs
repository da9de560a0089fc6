//! Leaves the endpoints on silent nodes, and those that start after a boot, out of the kernel's frontends, as long as others
//! are left. Each node decides this alone, from what its overlay hears, long before the servers know it.
//!
//! Silence alone ends no connection, since it may last only seconds. That needs the servers to remove the endpoint as well.
//!
//! Keeps the invariant N17 of `docs/internals/networking.md`.
use crate::datapath::LostBackend;
use sampan_data_plane::{AvoidedAddresses, Reachability};
use sampan_node_plugins::network::{Backend, Datapath, Entry, EntryKey, Frontend, FrontendKey, Op, Pool};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

#[derive(Default)]
pub struct Avoidance {
    avoided: AvoidedAddresses,
    /// The backends on silent nodes that the plugins' frontends still have.
    silent: BTreeMap<FrontendKey, BTreeSet<LostBackend>>,
}

impl Avoidance {
    /// Sets the addresses, and returns those of the plugins' entries that this changes.
    pub fn set<'a>(&mut self, avoided: AvoidedAddresses, entries: impl Iterator<Item = &'a Entry>) -> Vec<Op> {
        if avoided == self.avoided {
            return Vec::new();
        }
        let before = std::mem::take(self);
        self.avoided = avoided;

        let mut changed = Vec::new();
        for entry in entries {
            if let Entry::Frontend(frontend) = entry {
                self.note_silent(frontend);
            }
            if before.of(entry) != self.of(entry) {
                changed.push(Op::Set(entry.clone()));
            }
        }
        changed
    }

    /// Returns the backends on silent nodes that the plugins remove with these operations.
    pub fn lost_by(&mut self, ops: &[Op]) -> Vec<LostBackend> {
        let mut lost = Vec::new();
        for op in ops {
            match op {
                Op::Set(Entry::Frontend(frontend)) => {
                    let before = self.silent.remove(&frontend.key).unwrap_or_default();
                    self.note_silent(frontend);
                    let kept = self.silent.get(&frontend.key);
                    lost.extend(before.difference(kept.unwrap_or(&BTreeSet::new())).copied());
                }
                Op::Remove(EntryKey::Frontend(key)) => lost.extend(self.silent.remove(key).unwrap_or_default()),
                _ => {}
            }
        }
        lost
    }

    fn note_silent(&mut self, frontend: &Frontend) {
        let pools = frontend.outside.iter().chain([&frontend.inside]);
        for backend in pools.flat_map(|pool| &pool.backends) {
            if self.reachability(backend) == Reachability::Silent {
                self.silent.entry(frontend.key).or_default().insert(LostBackend {
                    frontend: frontend.key,
                    address: backend.address,
                    port: backend.port,
                });
            }
        }
    }

    /// Returns the operations for the kernel.
    pub fn of_ops<'a>(&self, ops: &'a [Op]) -> Cow<'a, [Op]> {
        if self.avoided.is_empty() {
            return Cow::Borrowed(ops);
        }
        let one = |op: &Op| match op {
            Op::Set(entry) => Op::Set(self.of(entry).into_owned()),
            Op::Remove(_) => op.clone(),
        };
        ops.iter().map(one).collect()
    }

    /// Returns the datapath for the kernel.
    pub fn of_datapath(&self, datapath: Datapath) -> Datapath {
        if self.avoided.is_empty() {
            return datapath;
        }
        Datapath::with(datapath.entries().map(|entry| self.of(entry).into_owned()))
    }

    fn of<'a>(&self, entry: &'a Entry) -> Cow<'a, Entry> {
        let Entry::Frontend(frontend) = entry else {
            return Cow::Borrowed(entry);
        };
        let mut pools = frontend.outside.iter().chain([&frontend.inside]);
        let is_avoided = |backend: &Backend| self.reachability(backend) != Reachability::Reachable;
        if !pools.any(|pool| pool.backends.iter().any(is_avoided)) {
            return Cow::Borrowed(entry);
        }
        Cow::Owned(Entry::Frontend(Frontend {
            inside: self.of_pool(&frontend.inside),
            outside: frontend.outside.as_ref().map(|pool| self.of_pool(pool)),
            ..frontend.clone()
        }))
    }

    fn of_pool(&self, pool: &Pool) -> Pool {
        let usable = pool.backends.iter().filter(|backend| backend.weight > 0);
        let Some(best) = usable.map(|backend| self.reachability(backend)).min() else {
            return pool.clone();
        };
        let kept = pool
            .backends
            .iter()
            .filter(|backend| self.reachability(backend) <= best);
        let backends = Vec::from_iter(kept.copied());
        let otherwise = pool.otherwise;
        Pool { backends, otherwise }
    }

    fn reachability(&self, backend: &Backend) -> Reachability {
        self.avoided.of(backend.address.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_overlay::Peer;
    use std::net::IpAddr;

    /// Returns a frontend with a backend of some weight on each of these nodes.
    fn frontend(nodes: &[(u8, u16)]) -> Entry {
        let Entry::Frontend(mut frontend) = crate::testing::frontend(nodes.len()) else {
            unreachable!()
        };
        for (backend, (node, weight)) in frontend.inside.backends.iter_mut().zip(nodes) {
            (backend.address, backend.weight) = (IpAddr::from([10, 42, *node, 2]).into(), *weight);
        }
        Entry::Frontend(frontend)
    }

    fn second_node() -> AvoidedAddresses {
        let peer = Peer {
            name: "second".to_owned(),
            address: "192.0.2.2:7444".parse().unwrap(),
            ranges: vec!["10.42.2.0/24".parse().unwrap()],
        };
        AvoidedAddresses::new(&[peer], &[])
    }

    #[test]
    fn a_silent_node_gets_no_connections_until_it_is_heard() {
        let (both, mut avoidance) = (frontend(&[(1, 1), (2, 1)]), Avoidance::default());
        let entries = [both.clone(), frontend(&[(1, 1)])];
        let ops = avoidance.set(second_node(), entries.iter());
        assert_eq!(*avoidance.of_ops(&ops), [Op::Set(frontend(&[(1, 1)]))]);
        let ops = avoidance.set(AvoidedAddresses::default(), entries.iter());
        assert_eq!(*avoidance.of_ops(&ops), [Op::Set(both)]);
    }

    #[test]
    fn a_starting_pod_is_preferred_to_a_silent_node() {
        let mut avoidance = Avoidance::default();
        avoidance.set(second_node().with_starting(&[[10, 42, 3, 2].into()]), [].iter());
        assert_eq!(*avoidance.of(&frontend(&[(2, 1), (3, 1)])), frontend(&[(3, 1)]));
        assert_eq!(*avoidance.of(&frontend(&[(1, 1), (3, 1)])), frontend(&[(1, 1)]));
    }

    #[test]
    fn a_backend_is_lost_only_if_it_is_removed_while_its_node_is_silent() {
        let (all, mut avoidance) = ([frontend(&[(1, 1), (2, 1)])], Avoidance::default());
        let lost_by = |avoidance: &mut Avoidance, nodes: &[(u8, u16)]| {
            let lost = avoidance.lost_by(&[Op::Set(frontend(nodes))]);
            Vec::from_iter(lost.iter().map(|backend| backend.address.to_string()))
        };
        avoidance.set(second_node(), all.iter());
        assert!(lost_by(&mut avoidance, &[(2, 1)]).is_empty());
        assert_eq!(lost_by(&mut avoidance, &[(3, 1)]), ["10.42.2.2"]);

        assert!(lost_by(&mut avoidance, &[(1, 1), (2, 1)]).is_empty());
        avoidance.set(AvoidedAddresses::default(), all.iter());
        assert!(lost_by(&mut avoidance, &[(1, 1)]).is_empty());
    }

    #[test]
    fn the_last_usable_endpoints_stay() {
        let entries = [frontend(&[(2, 1)]), frontend(&[(1, 0), (2, 1)])];
        assert_eq!(Avoidance::default().set(second_node(), entries.iter()), []);
    }
}
