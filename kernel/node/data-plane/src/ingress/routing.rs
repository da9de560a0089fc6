//! A routing table with its backends. Backends that the previous table had, too, keep their connections.
//!
//! Keeps the invariant I3 of `docs/internals/networking.md`.
use super::{
    table::{BackendPool, Table},
    upstream::Upstream,
};
use crate::{AvoidedAddresses, Reachability};
use imbl::{HashMap, OrdMap};
use sampan_node_plugins::ingress::Protocol;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// The state for new requests. A request uses the same state until it ends.
#[derive(Default)]
pub struct RoutingState {
    pub table: Arc<Table>,
    pub avoided: Arc<AvoidedAddresses>,
    pools: OrdMap<usize, Arc<Pool>>,
    /// Each with the number of its uses in pools.
    upstreams: HashMap<(SocketAddr, Protocol), (usize, Arc<Upstream>)>,
}

struct Pool {
    /// Each backend with the sum of the weights up to it.
    backends: Vec<(u64, Arc<Upstream>)>,
    turn: AtomicU64,
}

/// 2⁶⁴ divided by the golden ratio: successive multiples of it, modulo 2⁶⁴, are spread evenly.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

impl RoutingState {
    /// Returns the state for a table in which only the pools with these distinct numbers differ.
    pub fn with_changes(&self, table: Arc<Table>, changed: &[usize]) -> Self {
        let mut next = RoutingState {
            table: table.clone(),
            avoided: self.avoided.clone(),
            pools: self.pools.clone(),
            upstreams: self.upstreams.clone(),
        };
        for number in changed {
            match table.pools().get(number) {
                Some(pool) => next.set_pool(*number, pool),
                None => drop(next.pools.remove(number)),
            }
        }
        let replaced = changed.iter().filter_map(|number| self.pools.get(number));
        for (_, upstream) in replaced.flat_map(|pool| &pool.backends) {
            let key = (upstream.address, upstream.protocol);
            match next.upstreams.get_mut(&key) {
                Some((uses, _)) if *uses > 1 => *uses -= 1,
                _ => drop(next.upstreams.remove(&key)),
            }
        }
        next
    }

    fn set_pool(&mut self, number: usize, pool: &BackendPool) {
        let (mut sum, mut backends) = (0, Vec::new());
        for (address, weight) in &pool.backends {
            let known = self.upstreams.entry((*address, pool.protocol));
            let (uses, upstream) = known.or_insert_with(|| (0, Upstream::new(*address, pool.protocol)));
            *uses += 1;
            sum += u64::from(*weight);
            backends.push((sum, upstream.clone()));
        }
        let turn = AtomicU64::new(rand::random());
        self.pools.insert(number, Arc::new(Pool { backends, turn }));
    }

    /// Returns the backends of a pool in the order in which to try them. Each comes first as often as its weight
    /// specifies; those that were unreachable recently come later, and the avoided ones last.
    pub fn backends(&self, pool: usize) -> Vec<Arc<Upstream>> {
        let Some(pool) = self.pools.get(&pool) else {
            return Vec::new();
        };
        let Some((sum, _)) = pool.backends.last() else {
            return Vec::new();
        };
        let turn = pool.turn.fetch_add(STRIDE, Ordering::Relaxed);
        let place = ((u128::from(turn) * u128::from(*sum)) >> 64) as u64;
        let first = pool.backends.partition_point(|(up_to, _)| *up_to <= place);
        let (before, from) = pool.backends.split_at(first);
        let order = || from.iter().chain(before).map(|(_, upstream)| upstream);
        let rank = |upstream: &Upstream| match self.avoided.of(upstream.address.ip()) {
            Reachability::Reachable => u8::from(upstream.is_unreachable()),
            Reachability::Starting => 2,
            Reachability::Silent => 3,
        };
        let ranked = (0..4).flat_map(|wanted| order().filter(move |upstream| rank(upstream) == wanted));
        ranked.take(MAX_ATTEMPTS).cloned().collect()
    }

    /// Closes unused connections.
    pub fn sweep(&self) {
        self.upstreams.values().for_each(|(_, upstream)| upstream.sweep());
    }
}

/// Maximum number of backends tried for one request.
const MAX_ATTEMPTS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingress::TableChange;
    use sampan_node_plugins::{
        ingress::{Backend, Pool},
        network::Address,
    };
    use std::collections::HashMap;

    fn routing(weights: &[u16], before: &RoutingState) -> RoutingState {
        let backend = |(last, weight): (u32, &u16)| Backend {
            address: Address::V4(0x7f00_0000 + last),
            port: 80,
            weight: *weight,
        };
        let pool = Pool {
            name: "web".to_owned(),
            protocol: Protocol::Http1,
            backends: (1..).zip(weights).map(backend).collect(),
        };
        let mut table = Table::clone(&before.table);
        let changed = table.change([TableChange::Pool(pool.name.clone(), Some(pool))]);
        before.with_changes(Arc::new(table), &changed)
    }

    fn firsts(routing: &RoutingState, turns: usize) -> HashMap<SocketAddr, usize> {
        let mut counts = HashMap::new();
        for _ in 0..turns {
            *counts.entry(routing.backends(0)[0].address).or_default() += 1;
        }
        counts
    }

    #[test]
    fn weights_are_kept_and_turns_are_even() {
        let weighted = routing(&[9, 1, 0], &RoutingState::default());
        let counts = firsts(&weighted, 1000);
        let mut counts: Vec<usize> = counts.into_values().collect();
        counts.sort();
        assert_eq!(counts.len(), 2, "without a weight none comes");
        assert!((95..=105).contains(&counts[0]), "{counts:?}");
        // With four equal backends, any eight successive requests reach each of them at least once.
        let even = routing(&[1, 1, 1, 1], &RoutingState::default());
        for _ in 0..50 {
            assert_eq!(firsts(&even, 8).len(), 4);
        }
        assert_eq!(even.backends(0).len(), 4);
        assert!(routing(&[0], &RoutingState::default()).backends(0).is_empty());
        assert!(even.backends(1).is_empty());
    }

    #[test]
    fn backends_that_stay_keep_what_they_have() {
        let before = routing(&[1, 1], &RoutingState::default());
        let after = routing(&[1, 1, 1], &before);
        let same = after.upstreams.iter().filter(|(key, upstream)| {
            let known = before.upstreams.get(*key);
            known.is_some_and(|known| Arc::ptr_eq(&known.1, &upstream.1))
        });
        assert_eq!((same.count(), after.upstreams.len()), (2, 3));
        assert_eq!(routing(&[1], &after).upstreams.len(), 1);
    }
}
