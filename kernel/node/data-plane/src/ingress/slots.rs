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
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// An eviction chooses among so many random connections, so that its cost does not grow with the limit.
const SAMPLE: usize = 32;

pub struct ConnectionSlots {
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
    since: Instant,
    pub activity: Arc<ActivityTimer>,
    /// The connection must end at once.
    pub aborted: CancellationToken,
}

/// Counts towards the limit until it is dropped or evicted.
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    key: u64,
    pub holder: Holder,
}

/// Returns the address under which a client is counted. One machine can use all addresses of a /64.
pub fn client_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

impl Holder {
    pub fn new(address: IpAddr, stopping: &CancellationToken) -> Self {
        Holder {
            client: client_of(address),
            since: Instant::now(),
            activity: ActivityTimer::now(),
            aborted: stopping.child_token(),
        }
    }

    /// Returns the holder of a request that begins now on this connection.
    pub fn for_request(&self) -> Self {
        Holder {
            since: Instant::now(),
            ..self.clone()
        }
    }
}

impl ConnectionSlots {
    pub fn new(limit: usize) -> Arc<Self> {
        let taken = Mutex::default();
        Arc::new(ConnectionSlots { limit, taken })
    }

    pub fn take(self: &Arc<Self>, holder: Holder, metrics: &IngressMetrics) -> ConnectionSlot {
        let slots = self.clone();
        let key = rand::random();
        let mut taken = self.taken.lock();
        if taken.holders.len() >= self.limit
            && let Some(victim) = taken.victim()
        {
            taken.evict(victim, metrics);
        }
        taken.insert(key, holder.clone());
        ConnectionSlot { slots, key, holder }
    }

    /// Makes room for those that wait, where only `capacity` holders are served. It evicts the oldest of those that began
    /// `before` a time, and whose client has more than an equal share. A single client keeps nobody out.
    pub fn share(&self, capacity: usize, before: Instant, metrics: &IngressMetrics) {
        let mut taken = self.taken.lock();
        let clients @ 2.. = taken.counts.len() else { return };
        let mut holders = Vec::from_iter(taken.holders.iter().map(|(key, one)| (one.since, one.client, *key)));
        holders.sort_unstable();
        for (_, client, key) in holders.into_iter().take_while(|(since, ..)| *since <= before) {
            let has_more = taken
                .counts
                .get(&client)
                .is_some_and(|count| *count > capacity.div_ceil(clients));
            if has_more && taken.holders.len() > capacity {
                taken.evict(key, metrics);
            }
        }
    }
}

impl Taken {
    fn victim(&self) -> Option<u64> {
        let sample = self
            .holders
            .range(rand::random::<u64>()..)
            .chain(&self.holders)
            .take(SAMPLE);
        let (&key, _) = sample.max_by_key(|(_, one)| (self.counts.get(&one.client), Reverse(one.activity.last())))?;
        Some(key)
    }

    fn evict(&mut self, key: u64, metrics: &IngressMetrics) {
        if let Some(holder) = self.remove(key) {
            metrics.count(IngressCounter::Evicted);
            holder.aborted.cancel();
        }
    }

    fn insert(&mut self, key: u64, holder: Holder) {
        *self.counts.entry(holder.client).or_default() += 1;
        self.holders.insert(key, holder);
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

impl ConnectionSlot {
    /// Counts the slot for another client, unless it was evicted.
    pub fn move_to(&mut self, address: IpAddr) {
        self.holder.client = client_of(address);
        let mut taken = self.slots.taken.lock();
        if taken.remove(self.key).is_some() {
            taken.insert(self.key, self.holder.clone());
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.slots.taken.lock().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_with_the_most_connections_loses_its_most_silent_one() {
        let slots = ConnectionSlots::new(4);
        let metrics = IngressMetrics::default();
        let stopping = CancellationToken::new();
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

    #[test]
    fn a_slot_counts_for_the_client_that_it_was_moved_to() {
        let slots = ConnectionSlots::new(4);
        let client = IpAddr::from([192, 0, 2, 2]);
        let holder = Holder::new([192, 0, 2, 1].into(), &CancellationToken::new());
        let mut slot = slots.take(holder, &IngressMetrics::default());
        slot.move_to(client);
        assert_eq!(slots.taken.lock().counts, HashMap::from([(client, 1)]));
        drop(slot);
        assert!(slots.taken.lock().counts.is_empty());
    }

    #[test]
    fn old_requests_beyond_a_share_make_room_for_another_client() {
        let slots = ConnectionSlots::new(usize::MAX);
        let metrics = IngressMetrics::default();
        let stopping = CancellationToken::new();
        let take = |last: u8| slots.take(Holder::new([192, 0, 2, last].into(), &stopping), &metrics);
        let earlier = Instant::now() - std::time::Duration::from_millis(1);
        let slow = [1; 5].map(take);
        let evicted = |before| {
            slots.share(4, before, &metrics);
            slow.iter().filter(|slot| slot.holder.aborted.is_cancelled()).count()
        };
        assert_eq!(evicted(Instant::now()), 0);
        let _other = take(2);
        assert_eq!([evicted(earlier), evicted(Instant::now())], [0, 2]);
    }
}
