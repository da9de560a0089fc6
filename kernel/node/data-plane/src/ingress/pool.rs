//! The backends of a pool, and the order in which to try them. A backend that stays in its pool keeps its connections.
//!
//! Keeps the invariants I2 and I3 of `docs/internals/networking.md`.
use super::{upstream::Upstream, weights::Turn};
use crate::{AvoidedAddresses, Reachability, dns::Resolver};
use parking_lot::RwLock;
use sampan_node_plugins::ingress::{BackendTls, DnsBackend, Pool, Protocol, ServiceName};
use std::{
    collections::{HashMap, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum number of backends tried for one request.
const MAX_ATTEMPTS: usize = 4;

/// Time after which a request asks the resolver again, whose cache honours the records' own times.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(1);

pub struct BackendPool {
    pub protocol: Protocol,
    pub tls: Option<Arc<BackendTls>>,
    pub dns: Option<DnsBackend>,
    /// The backends of the entry, with their weights.
    listed: Vec<(SocketAddr, u16)>,
    current: RwLock<Arc<Backends>>,
    /// The time of the last resolution. Locked during one.
    resolved: tokio::sync::Mutex<Option<Instant>>,
}

#[derive(Default)]
pub struct Backends {
    /// Each backend with the sum of the weights up to it.
    list: Vec<(u64, Arc<Upstream>)>,
    turn: Turn,
    /// The pool's name has an address that no backend may have.
    pub has_forbidden: bool,
    /// They are the addresses of a name that is not a Service's, so no plugin knows whose they are.
    pub is_outside_name: bool,
}

impl BackendPool {
    pub fn new(entry: Pool, before: Option<&BackendPool>) -> Self {
        let tls = entry.tls.map(Arc::new);
        let before = before.filter(|before| before.protocol == entry.protocol && before.tls == tls);
        let listed = entry.backends.iter().filter(|backend| backend.weight > 0);
        let pool = BackendPool {
            protocol: entry.protocol,
            tls,
            dns: entry.dns,
            listed: Vec::from_iter(listed.map(|one| (SocketAddr::new(one.address.into(), one.port), one.weight))),
            current: RwLock::new(before.map(BackendPool::backends).unwrap_or_default()),
            resolved: tokio::sync::Mutex::default(),
        };
        pool.set_backends([], false);
        pool
    }

    pub fn backends(&self) -> Arc<Backends> {
        self.current.read().clone()
    }

    fn set_backends(&self, resolved: impl IntoIterator<Item = (SocketAddr, u16)>, has_forbidden: bool) {
        let before = self.backends();
        let mut known: HashMap<_, _> = before.all().map(|one| (one.address, one.clone())).collect();
        let mut sum = 0;
        let mut list = Vec::new();
        for (address, weight) in self.listed.iter().copied().chain(resolved) {
            let new = || Upstream::new(address, self.protocol, self.tls.clone());
            sum += u64::from(weight);
            list.push((sum, known.remove(&address).unwrap_or_else(new)));
        }
        *self.current.write() = Arc::new(Backends {
            list,
            turn: Turn::default(),
            has_forbidden,
            is_outside_name: self
                .dns
                .as_ref()
                .is_some_and(|dns| ServiceName::parse(&dns.name).is_none()),
        });
    }

    /// Updates the backends that the pool has by a name. They stay while the name servers fail. Connections go only to the
    /// addresses that are checked here, so a later answer cannot redirect them.
    pub async fn resolve(&self, resolver: &Resolver, may_be_backend: fn(IpAddr) -> bool) {
        let Some(DnsBackend { name, port }) = &self.dns else {
            return;
        };
        let mut resolved = match self.resolved.try_lock() {
            Ok(resolved) => resolved,
            Err(_) if self.backends().is_empty() => self.resolved.lock().await,
            Err(_) => return,
        };
        if resolved.is_some_and(|at| at.elapsed() < RESOLVE_INTERVAL) {
            return;
        }
        let answer = match name.parse::<IpAddr>() {
            Ok(address) => Some(vec![address]),
            Err(_) => resolver(name).await,
        };
        *resolved = Some(Instant::now());
        let Some(answer) = answer else {
            return tracing::debug!(name, "cannot resolve the name of a backend");
        };
        let (allowed, forbidden): (Vec<_>, Vec<_>) = answer.into_iter().partition(|one| may_be_backend(*one));
        // Many nodes have no route for IPv6. An address without weight is tried only after another.
        let has_v4 = allowed.iter().any(IpAddr::is_ipv4);
        let weighted = |one: IpAddr| (SocketAddr::new(one, *port), u16::from(one.is_ipv4() == has_v4));
        self.set_backends(allowed.into_iter().map(weighted), !forbidden.is_empty());
    }
}

impl Backends {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Upstream>> {
        self.list.iter().map(|(_, upstream)| upstream)
    }

    /// Returns backends in the order in which to try them. Unless one is preferred, each comes first as often as its weight
    /// specifies. Those that were unreachable recently come later, and the avoided ones last. Only the allowed ones count.
    pub fn in_order(
        &self,
        avoided: &AvoidedAddresses,
        preferred: Option<SocketAddr>,
        is_allowed: &dyn Fn(&Upstream) -> bool,
    ) -> VecDeque<&Upstream> {
        if self.list.len() < 2 {
            return self.all().map(Arc::as_ref).filter(|one| is_allowed(one)).collect();
        }
        let preferred = preferred.and_then(|address| self.all().position(|one| one.address == address));
        let first = preferred.unwrap_or_else(|| self.turn.choose(&self.list));
        let (before, from) = self.list.split_at(first);
        let order = || from.iter().chain(before).map(|(_, upstream)| &**upstream);
        let rank = |upstream: &Upstream| match avoided.of(upstream.address.ip()) {
            Reachability::Reachable => u8::from(upstream.is_unreachable()),
            Reachability::Starting => 2,
            Reachability::Silent => 3,
        };
        let ranked = (0..4).flat_map(|wanted| order().filter(move |upstream| rank(upstream) == wanted));
        ranked
            .filter(|one| is_allowed(one))
            .take(MAX_ATTEMPTS.min(self.list.len()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_node_plugins::{ingress::Backend, network::Address};

    fn pool(weights: &[u16], before: Option<&BackendPool>) -> BackendPool {
        let backend = |(port, &weight)| Backend {
            address: Address::V4(0x7f00_0001),
            port,
            weight,
        };
        BackendPool::new(
            Pool::new("web", Vec::from_iter((0..).zip(weights).map(backend))),
            before,
        )
    }

    /// Returns how often each backend comes first.
    fn firsts(pool: &BackendPool, turns: usize) -> [usize; 4] {
        let mut counts = [0; 4];
        for _ in 0..turns {
            let first = pool.backends().in_order(&AvoidedAddresses::default(), None, &|_| true)[0].address;
            counts[usize::from(first.port())] += 1;
        }
        counts
    }

    #[test]
    fn weights_are_kept_and_turns_are_even() {
        let counts = firsts(&pool(&[9, 1, 0], None), 1000);
        assert!(matches!(counts, [_, 95..=105, 0, 0]), "{counts:?}");
        // With four equal backends, any eight successive requests reach each of them at least once.
        let even = pool(&[1, 1, 1, 1], None);
        assert!((0..50).all(|_| !firsts(&even, 8).contains(&0)));
        assert!(pool(&[0], None).backends().is_empty());
    }

    #[test]
    fn an_allowed_backend_is_found_among_many_others() {
        let backends = pool(&[1; 20], None).backends();
        for _ in 0..20 {
            let order = backends.in_order(&AvoidedAddresses::default(), None, &|one| one.address.port() == 7);
            assert_eq!(order.len(), 1);
        }
    }

    #[test]
    fn backends_that_stay_keep_their_connections() {
        let before = pool(&[1, 1], None);
        let old = before.backends();
        let new = pool(&[1, 1, 1], Some(&before)).backends();
        assert_eq!(
            old.all()
                .zip(new.all())
                .filter(|(old, new)| Arc::ptr_eq(old, new))
                .count(),
            2
        );
    }
}
