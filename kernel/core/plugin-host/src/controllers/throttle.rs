//! Limits how much a controller writes: one that fights another, or that never stops creating objects, would take the
//! disk from all others.
//!
//! Each written object has a bucket, which its writes fill and which empties with time. All creations share one, from
//! which deletions take. While a bucket is full, the keys that need it wait. If it has stayed full for ten minutes, the
//! controller must stop: on that object, or as a whole. A write costs one or two look-ups in a hash map.
use sampan_api::{Key, Operation, Write, plugin::WriteLimits};
use std::{
    collections::HashMap,
    fmt,
    time::{Duration, Instant},
};

/// The time that a full bucket takes to drain, for writes and for creations.
const WRITES_PERIOD: Duration = Duration::from_secs(60);
const CREATIONS_PERIOD: Duration = Duration::from_secs(600);

/// How long a bucket may stay full.
const MAX_FULL: Duration = Duration::from_secs(600);

/// Number of buckets at which empty ones are dropped for the first time.
const MIN_SWEEP: usize = 1024;

/// A leaky bucket.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// When it was last empty, and what has been added since.
    since: Instant,
    added: u64,
    /// When it is empty again.
    empty_at: Instant,
    /// When the bucket became full. It is reset once the bucket is half empty.
    full_since: Option<Instant>,
}

/// A limit that a controller has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excess {
    /// The object that it writes too often; `None` if it creates too many.
    pub object: Option<Key>,
    /// How many writes or creations, and within which time.
    pub count: u64,
    pub within: Duration,
    /// How long to wait at least.
    pub wait: Duration,
    /// True if the limit was not reached before.
    pub is_new: bool,
    /// True if it has been at the limit for too long.
    pub must_stop: bool,
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.count;
        let seconds = self.within.as_secs().max(1);
        match &self.object {
            Some(object) => write!(f, "it wrote {object} {count} times within {seconds} s"),
            None => write!(f, "it created {count} objects within {seconds} s"),
        }
    }
}

impl Bucket {
    fn new(now: Instant) -> Self {
        Bucket {
            since: now,
            added: 0,
            empty_at: now,
            full_since: None,
        }
    }

    /// Adds an amount that takes `each` to leave the bucket.
    fn add(&mut self, amount: u32, each: Duration, now: Instant) {
        if self.empty_at <= now {
            *self = Bucket::new(now);
        }
        self.empty_at += each.saturating_mul(amount);
        self.added += u64::from(amount);
    }

    fn remove(&mut self, amount: u32, each: Duration, now: Instant) {
        let earlier = self.empty_at.checked_sub(each.saturating_mul(amount));
        self.empty_at = earlier.map_or(now, |earlier| earlier.max(now));
        self.added = self.added.saturating_sub(u64::from(amount));
    }

    /// Returns the excess if the bucket, which empties within `period`, is full.
    fn excess(&mut self, period: Duration, now: Instant) -> Option<Excess> {
        let left = self.empty_at.saturating_duration_since(now);
        if left < period / 2 {
            self.full_since = None;
        }
        let wait = left.checked_sub(period).filter(|wait| !wait.is_zero())?;
        let since = *self.full_since.get_or_insert(now);
        Some(Excess {
            object: None,
            count: self.added,
            within: now.saturating_duration_since(self.since),
            wait,
            is_new: since == now,
            must_stop: now.saturating_duration_since(since) >= MAX_FULL,
        })
    }
}

/// The buckets of one controller.
#[derive(Debug, Default)]
pub struct Throttle {
    /// `None` for a controller without limits.
    limits: Option<WriteLimits>,
    objects: HashMap<Key, Bucket>,
    creations: Option<Bucket>,
    sweep_at: usize,
}

impl Throttle {
    pub fn new(limits: Option<WriteLimits>) -> Self {
        Throttle {
            limits,
            ..Throttle::default()
        }
    }

    pub fn set_limits(&mut self, limits: Option<WriteLimits>) {
        self.limits = limits;
    }

    /// Counts the writes of a plan. [`Throttle::settle`] must follow.
    ///
    /// # Errors
    /// The limit that the controller has reached. The plan must not be committed then, and is not counted.
    pub fn take(&mut self, writes: &[Write], now: Instant) -> Result<(), Excess> {
        let Some(limits) = self.limits else { return Ok(()) };
        for write in writes {
            let bucket = self.objects.get_mut(&write.key);
            if let Some(excess) = bucket.and_then(|bucket| bucket.excess(WRITES_PERIOD, now)) {
                let object = Some(write.key.clone());
                return Err(Excess { object, ..excess });
            }
        }
        let (created, deleted) = created_and_deleted(writes);
        if created > deleted {
            let creations = self.creations.get_or_insert_with(|| Bucket::new(now));
            creations.excess(CREATIONS_PERIOD, now).map_or(Ok(()), Err)?;
            creations.add(created - deleted, time_per_creation(limits), now);
        }
        self.count(writes, WRITES_PERIOD / limits.writes_per_object.max(1), now);
        Ok(())
    }

    /// Corrects the number of creations once it is known whether a plan was committed: refused creations do not count,
    /// and deletions count only if they happened.
    pub fn settle(&mut self, writes: &[Write], is_committed: bool, now: Instant) {
        let (Some(limits), Some(creations)) = (self.limits, &mut self.creations) else {
            return;
        };
        let (created, deleted) = created_and_deleted(writes);
        let gone = if is_committed {
            deleted.saturating_sub(created)
        } else {
            created.saturating_sub(deleted)
        };
        creations.remove(gone, time_per_creation(limits), now);
    }

    /// Adds writes to the buckets of their objects. Objects without a name yet are new, and have none.
    fn count(&mut self, writes: &[Write], each: Duration, now: Instant) {
        for write in writes.iter().filter(|write| !write.key.name.is_empty()) {
            let bucket = self.objects.entry(write.key.clone());
            bucket.or_insert_with(|| Bucket::new(now)).add(1, each, now);
        }
        if self.objects.len() >= self.sweep_at.max(MIN_SWEEP) {
            self.objects.retain(|_, bucket| bucket.empty_at > now);
            self.sweep_at = 2 * self.objects.len();
        }
    }
}

/// Returns how many objects a plan creates and deletes.
fn created_and_deleted(writes: &[Write]) -> (u32, u32) {
    let mut created = 0;
    let mut deleted = 0;
    for write in writes {
        match write.operation {
            Operation::Create(_) => created += 1,
            Operation::Delete(_) => deleted += 1,
            _ => {}
        }
    }
    (created, deleted)
}

fn time_per_creation(limits: WriteLimits) -> Duration {
    CREATIONS_PERIOD / limits.creations.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Object, plan::Deletion};
    use serde_json::json;

    fn status(name: &str) -> Write {
        let patch = Operation::MergeStatus(json!({"status": {"seen": true}}));
        Write::new(Key::new("configmaps", "default", name), patch)
    }

    fn creations(count: usize) -> Vec<Write> {
        let create = || Write::new(Key::new("pods", "default", ""), Operation::Create(Object::default()));
        std::iter::repeat_with(create).take(count).collect()
    }

    fn deletions(prefix: &str, count: usize) -> Vec<Write> {
        let delete = |number| {
            let key = Key::new("pods", "default", &format!("{prefix}-{number}"));
            Write::new(key, Operation::Delete(Deletion::default()))
        };
        (0..count).map(delete).collect()
    }

    fn limited() -> Throttle {
        Throttle::new(Some(WriteLimits::default()))
    }

    /// Two controllers that undo each other's writes of one object, 700 times a second.
    #[test]
    fn a_fight_over_an_object_is_slowed_down_and_then_stopped() {
        let (mut throttle, start) = (limited(), Instant::now());
        let (mut written, mut reached, mut now) = (0_u64, None, start);
        let stopped = loop {
            match throttle.take(&[status("contested")], now) {
                Ok(()) => {
                    written += 1;
                    now += Duration::from_micros(1_430);
                }
                Err(excess) if excess.must_stop => break excess,
                Err(excess) => {
                    assert_eq!(excess.is_new, reached.is_none());
                    reached.get_or_insert((written, now));
                    now += excess.wait;
                }
            }
        };
        let (burst, at) = reached.unwrap();
        assert!((1_000..1_050).contains(&burst), "{burst}");
        assert!(at.duration_since(start) < Duration::from_secs(2));
        assert_eq!(now.duration_since(at).as_secs() / 10, 60);
        assert!((10_000..12_000).contains(&written), "{written}");
        assert_eq!(
            stopped.to_string(),
            format!(
                "it wrote configmaps \"contested\" {written} times within {} s",
                now.duration_since(start).as_secs()
            )
        );
        // Other objects can be written, and this one again after a while.
        throttle.take(&[status("other")], now).unwrap();
        throttle.take(&[status("contested")], now + WRITES_PERIOD).unwrap();
    }

    #[test]
    fn a_controller_that_never_stops_creating_is_stopped() {
        let (mut throttle, mut now) = (limited(), Instant::now());
        let (mut created, mut reached) = (0, 0);
        let stopped = loop {
            match throttle.take(&creations(10), now) {
                Ok(()) => {
                    created += 10;
                    now += Duration::from_micros(600);
                }
                Err(excess) if excess.must_stop => break excess,
                Err(excess) => {
                    if excess.is_new {
                        reached = created;
                    }
                    now += excess.wait;
                }
            }
        };
        assert!((20_000..20_100).contains(&reached), "{reached}");
        assert!((39_000..41_000).contains(&created), "{created}");
        assert!(
            stopped
                .to_string()
                .starts_with(&format!("it created {created} objects")),
            "{stopped}"
        );
    }

    /// A copy of the built-in controller has the usual limits.
    #[test]
    fn ten_thousand_replicas_are_created_at_full_speed() {
        let (mut throttle, mut now) = (limited(), Instant::now());
        for _ in 0..20 {
            let mut plan = creations(500);
            plan.push(status("set"));
            throttle.take(&plan, now).unwrap();
            now += Duration::from_millis(5);
        }
    }

    #[test]
    fn deletions_count_against_creations_and_some_controllers_have_no_limits() {
        let (mut throttle, now) = (limited(), Instant::now());
        for number in 0..100 {
            for writes in [creations(1_000), deletions(&number.to_string(), 1_000)] {
                throttle.take(&writes, now).unwrap();
                throttle.settle(&writes, true, now);
            }
        }
        let mut free = Throttle::new(None);
        (0..100).for_each(|_| free.take(&creations(10_000), now).unwrap());
        throttle.set_limits(Some(WriteLimits {
            creations: 5,
            ..WriteLimits::default()
        }));
        throttle.take(&creations(10), now).unwrap();
        assert!(throttle.take(&creations(1), now).is_err());
    }

    /// A controller whose pods are refused has created nothing, and one that deletes what does not exist has not made up
    /// for its creations.
    #[test]
    fn a_refused_plan_changes_no_count() {
        let (mut throttle, now) = (limited(), Instant::now());
        let mut take = |writes: &[Write], is_committed: bool| {
            throttle.take(writes, now)?;
            throttle.settle(writes, is_committed, now);
            Ok::<_, Excess>(())
        };
        (0..100).for_each(|_| take(&creations(1_000), false).unwrap());
        take(&creations(20_001), true).unwrap();
        take(&deletions("missing", 20_001), false).unwrap();
        assert!(take(&creations(1), true).is_err());
    }
}
