//! Finds the routes, backends and name servers whose requests keep failing, whatever the cause.
//!
//! Each of them has [`Outcomes`]. A first failure begins a streak, and enters it in [`Failures`]. While there is no streak, a
//! success costs one read, and the worker has nothing to check or to report.
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// A streak is reported once it has this many failures, spread over [`Subject::lasting_time`].
const MIN_FAILURES: u64 = 3;

/// A streak ends when there are more successes than this for each failure.
const SUCCESSES_PER_FAILURE: u64 = 19;

/// The same for a client that stops waiting, which the clients of healthy applications do too.
const SUCCESSES_PER_ABANDONMENT: u64 = 3;

/// A streak ends this long after its last failure: the first time applies if something has succeeded since.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
const IDLE_TIME: Duration = Duration::from_secs(60);

/// Least time between two changes of a reported cause, since each becomes a write to the cluster.
const CAUSE_INTERVAL: Duration = Duration::from_secs(30);

/// Limit of the failures in a report.
const MAX_REPORTED: usize = 1000;

/// The thing that fails.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// A route: its name, then its host and path.
    Route(String, String),
    /// A backend, after the name of its pool.
    Backend(String, SocketAddr),
    /// An upstream name server. `None`: the node has none.
    NameServer(Option<SocketAddr>),
}

impl Subject {
    fn lasting_time(&self) -> Duration {
        match self {
            // A pod without a readiness probe refuses connections while it starts, and the proxy then asks another.
            Subject::Backend(..) => Duration::from_secs(20),
            _ => Duration::from_secs(10),
        }
    }
}

/// A subject that keeps failing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LastingFailure {
    pub subject: Subject,
    /// The cause of a recent failure. It never has parts of a request.
    pub cause: String,
}

/// The recent outcomes of one subject. Its failure ends when this is dropped.
#[derive(Debug, Default)]
pub struct Outcomes {
    has_streak: AtomicBool,
    /// Counted only during a streak.
    successes: AtomicU64,
    /// A body has ended too early since the last call of [`Outcomes::take_cut`].
    is_cut: AtomicBool,
    streak: Mutex<Option<Streak>>,
}

#[derive(Debug)]
struct Streak {
    began: Instant,
    last: Instant,
    failures: u64,
    /// The number of successes that would outweigh these failures.
    weight: u64,
    /// The number of successes at the time `last`.
    successes: u64,
    cause: String,
    /// The cause in the reports, and since when.
    reported: Option<(String, Instant)>,
}

impl Outcomes {
    /// Notes a body that has ended too early. The next response records that, so that a body needs no more than this handle.
    pub fn cut(&self) {
        self.is_cut.store(true, Relaxed);
    }

    pub fn take_cut(&self) -> bool {
        self.is_cut.load(Relaxed) && self.is_cut.swap(false, Relaxed)
    }

    pub fn succeeded(&self) {
        if self.has_streak.load(Relaxed) {
            self.successes.fetch_add(1, Relaxed);
        }
    }
}

/// The subjects that have a streak.
#[derive(Debug, Default)]
pub struct Failures(Mutex<Vec<(Subject, Weak<Outcomes>)>>);

impl Failures {
    pub fn record(&self, outcomes: &Arc<Outcomes>, subject: &dyn Fn() -> Subject, cause: &str) {
        self.record_at(outcomes, subject, (cause, SUCCESSES_PER_FAILURE), Instant::now());
    }

    /// Records that a client has stopped waiting for its response.
    pub fn record_abandoned(&self, outcomes: &Arc<Outcomes>, subject: &dyn Fn() -> Subject) {
        let cause = "no answer before their clients give up";
        self.record_at(outcomes, subject, (cause, SUCCESSES_PER_ABANDONMENT), Instant::now());
    }

    fn record_at(
        &self,
        outcomes: &Arc<Outcomes>,
        subject: &dyn Fn() -> Subject,
        (cause, weight): (&str, u64),
        now: Instant,
    ) {
        let mut streak = outcomes.streak.lock();
        if let Some(streak) = &mut *streak {
            (streak.last, streak.successes) = (now, outcomes.successes.load(Relaxed));
            streak.failures += 1;
            streak.weight += weight;
            return cause.clone_into(&mut streak.cause);
        }
        outcomes.successes.store(0, Relaxed);
        outcomes.has_streak.store(true, Relaxed);
        *streak = Some(Streak {
            began: now,
            last: now,
            failures: 1,
            weight,
            successes: 0,
            cause: cause.to_owned(),
            reported: None,
        });
        // `lasting` takes the two locks in the other order.
        drop(streak);
        self.0.lock().push((subject(), Arc::downgrade(outcomes)));
    }

    /// Ends the streaks that are over, and returns those of the others that have lasted.
    pub fn lasting(&self, now: Instant) -> Vec<LastingFailure> {
        let mut lasting = Vec::new();
        self.0.lock().retain(|(subject, outcomes)| {
            let Some(outcomes) = outcomes.upgrade() else {
                return false;
            };
            let mut streak = outcomes.streak.lock();
            let successes = outcomes.successes.load(Relaxed);
            streak.take_if(|streak| streak.is_over(successes, now));
            outcomes.has_streak.store(streak.is_some(), Relaxed);
            let cause = streak.as_mut().and_then(|streak| streak.cause_to_report(subject, now));
            lasting.extend(cause.map(|cause| LastingFailure {
                subject: subject.clone(),
                cause,
            }));
            streak.is_some()
        });
        lasting.sort();
        lasting.truncate(MAX_REPORTED);
        lasting
    }
}

impl Streak {
    fn is_over(&self, successes: u64, now: Instant) -> bool {
        let limit = if successes > self.successes {
            RECOVERY_TIME
        } else {
            IDLE_TIME
        };
        now.saturating_duration_since(self.last) >= limit || successes > self.weight
    }

    fn cause_to_report(&mut self, subject: &Subject, now: Instant) -> Option<String> {
        if self.failures < MIN_FAILURES || self.last.saturating_duration_since(self.began) < subject.lasting_time() {
            return None;
        }
        self.reported
            .take_if(|(cause, since)| *cause != self.cause && now.saturating_duration_since(*since) >= CAUSE_INTERVAL);
        Some(self.reported.get_or_insert_with(|| (self.cause.clone(), now)).0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first and the last second of 200 in which a subject is reported. `requests` has each second's failures and successes.
    fn reported(requests: fn(u64) -> (u32, u32)) -> Option<(u64, u64)> {
        let (failures, outcomes, start) = (Failures::default(), Arc::<Outcomes>::default(), Instant::now());
        let mut seconds = Vec::new();
        for second in 0..200 {
            let (now, (failed, succeeded)) = (start + Duration::from_secs(second), requests(second));
            (0..succeeded).for_each(|_| outcomes.succeeded());
            (0..failed).for_each(|_| {
                failures.record_at(
                    &outcomes,
                    &|| Subject::NameServer(None),
                    ("why", SUCCESSES_PER_FAILURE),
                    now,
                )
            });
            seconds.extend((!failures.lasting(now).is_empty()).then_some(second));
        }
        Some((*seconds.first()?, *seconds.last()?))
    }

    #[test]
    fn failures_are_reported_while_they_last() {
        assert_eq!(reported(|at| if at < 50 { (1, 0) } else { (0, 1) }), Some((10, 58)));
        assert_eq!(reported(|_| (1, 2)), Some((10, 199)), "one of three backends");
        assert_eq!(
            reported(|at| (u32::from(at % 14 == 0), 0)),
            Some((28, 199)),
            "a rare client"
        );
        assert_eq!(
            reported(|at| (u32::from(at < 20), 0)),
            Some((10, 78)),
            "the clients have given up"
        );
    }

    #[test]
    fn a_burst_or_a_small_share_is_not_reported() {
        assert_eq!(reported(|at| if at % 30 < 5 { (100, 0) } else { (0, 1) }), None);
        assert_eq!(reported(|_| (1, 100)), None);
        assert_eq!(reported(|at| if at < 100 { (1, 100) } else { (9, 0) }).unwrap().0, 110);
    }

    #[test]
    fn the_cause_changes_slowly_and_ends_with_its_subject() {
        let (failures, outcomes, start) = (Failures::default(), Arc::<Outcomes>::default(), Instant::now());
        let mut causes = Vec::new();
        for second in 0..60 {
            let now = start + Duration::from_secs(second);
            failures.record_at(&outcomes, &|| Subject::NameServer(None), (&second.to_string(), 1), now);
            causes.extend(failures.lasting(now).into_iter().map(|failure| failure.cause));
        }
        causes.dedup();
        assert_eq!(causes, ["10", "40"]);
        drop(outcomes);
        assert_eq!(failures.lasting(start), []);
    }
}
