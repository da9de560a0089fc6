//! Limits connections without letting slow ones keep others out: at the limit a new connection evicts an open one, of the
//! client that has the most, and of those the one that was silent longest.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
use super::{
    activity::ActivityTimer,
    metrics::{IngressCounter, IngressMetrics},
};
use parking_lot::Mutex;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};
use tokio_util::sync::CancellationToken;

/// An eviction chooses among so many random connections, so that its cost does not grow with the limit.
const SAMPLE: usize = 32;

pub struct Slots {
    limit: usize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    /// By random numbers.
    holders: BTreeMap<u64, Holder>,
    /// The number of holders of each client, above 0.
    counts: HashMap<IpAddr, usize>,
}

#[derive(Clone)]
pub struct Holder {
    client: IpAddr,
    pub activity: Arc<ActivityTimer>,
    /// The connection must end at once.
    pub aborted: CancellationToken,
}

/// Counts towards the limit until it is dropped or evicted.
pub struct Slot {
    slots: Arc<Slots>,
    key: u64,
    pub holder: Holder,
}

impl Holder {
    pub fn new(address: IpAddr, stopping: &CancellationToken) -> Self {
        let client = match address.to_canonical() {
            // One machine can use all addresses of a /64.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
            address => address,
        };
        Holder {
            client,
            activity: ActivityTimer::now(),
            aborted: stopping.child_token(),
        }
    }
}

impl Slots {
    pub fn new(limit: usize) -> Arc<Self> {
        let taken = Mutex::default();
        Arc::new(Slots { limit, taken })
    }

    pub fn take(self: &Arc<Self>, holder: Holder, metrics: &IngressMetrics) -> Slot {
        let (slots, key) = (self.clone(), rand::random());
        let mut taken = self.taken.lock();
        if taken.holders.len() >= self.limit
            && let Some(victim) = taken.evict()
        {
            metrics.count(IngressCounter::Evicted);
            victim.aborted.cancel();
        }
        *taken.counts.entry(holder.client).or_default() += 1;
        taken.holders.insert(key, holder.clone());
        Slot { slots, key, holder }
    }
}

impl Taken {
    fn evict(&mut self) -> Option<Holder> {
        let sample = self
            .holders
            .range(rand::random::<u64>()..)
            .chain(&self.holders)
            .take(SAMPLE);
        let (&key, _) = sample.max_by_key(|(_, one)| (self.counts.get(&one.client), Reverse(one.activity.last())))?;
        self.remove(key)
    }

    fn remove(&mut self, key: u64) -> Option<Holder> {
        let holder = self.holders.remove(&key)?;
        match self.counts.get_mut(&holder.client) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.counts.remove(&holder.client)),
        }
        Some(holder)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.taken.lock().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_with_the_most_connections_loses_its_most_silent_one() {
        let (slots, metrics, stopping) = (Slots::new(4), IngressMetrics::default(), CancellationToken::new());
        let take = |address: &str| {
            // Progress is recorded in milliseconds.
            std::thread::sleep(std::time::Duration::from_millis(2));
            slots.take(Holder::new(address.parse().unwrap(), &stopping), &metrics)
        };
        let open = ["192.0.2.1", "2001:db8::1", "2001:db8::2", "2001:db8::3"].map(take);
        open[1].holder.activity.moved();
        drop(take("192.0.2.2"));
        drop(take("192.0.2.3"));
        assert_eq!(
            open.map(|slot| slot.holder.aborted.is_cancelled()),
            [false, false, true, false]
        );
        assert!(slots.taken.lock().counts.is_empty());
    }
}
