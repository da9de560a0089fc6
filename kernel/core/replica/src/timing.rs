//! The time of the state. A single server uses its clock. With several, the time goes on from the last command at the pace of
//! the monotonic clock, and is never behind the wall clock. It goes back only by [`StateClock::set_back`].
//!
//! Only the proposer reads this time. The state machine applies a command with any time, so no feature level is involved.
use crate::clock;
use jiff::SignedDuration;
use parking_lot::Mutex;
use sampan_api::rpc;
use sampan_state::{Replica, Role};
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

/// Synchronised clocks differ by less than this, in milliseconds.
pub const MAX_CLOCK_SKEW_MS: u64 = 5_000;

/// Time for which the status shows a jump.
const JUMP_SHOWN: Duration = Duration::from_secs(24 * 3600);

/// A Unix time in milliseconds, and when it was read.
#[derive(Clone, Copy)]
struct Reading {
    millis: u64,
    at: Instant,
}

impl Reading {
    fn of_wall_clock() -> Self {
        Reading {
            millis: clock::now_millis(),
            at: Instant::now(),
        }
    }

    /// Returns what a clock that nobody sets shows later.
    fn advanced_to(self, later: Instant) -> u64 {
        let elapsed = later.saturating_duration_since(self.at);
        self.millis
            .saturating_add(u64::try_from(elapsed.as_millis()).unwrap_or(0))
    }
}

/// The logic of [`StateClock`], with the wall clock as an input.
#[derive(Default)]
struct Timeline {
    is_only_voter: bool,
    /// The term in which this member leads.
    leads: Option<u64>,
    /// The time of the last command.
    last_ms: u64,
    /// Where the time goes on from while the wall clock is behind.
    origin: Option<Reading>,
    /// The last result, to detect jumps.
    previous: Option<Reading>,
    /// The last jump in milliseconds, and when it was detected.
    jump: Option<(i64, Instant)>,
}

impl Timeline {
    fn continue_from(&mut self, millis: u64, at: Instant) {
        if millis != self.last_ms {
            (self.last_ms, self.origin) = (millis, Some(Reading { millis, at }));
        }
    }

    fn now(&mut self, wall: Reading) -> u64 {
        let origin = self.origin.filter(|_| !self.is_only_voter);
        let millis = origin.map_or(0, |origin| origin.advanced_to(wall.at)).max(wall.millis);
        if millis == wall.millis {
            self.origin = Some(wall);
        }
        let previous = self.previous.replace(Reading { millis, at: wall.at });
        let expected = previous.map_or(self.last_ms.max(millis), |previous| previous.advanced_to(wall.at));
        // A follower's time also jumps when it applies a command late.
        if millis.abs_diff(expected) > MAX_CLOCK_SKEW_MS && (self.is_only_voter || self.leads.is_some()) {
            self.note_jump(millis.wrapping_sub(expected).cast_signed(), wall.at);
        }
        // After a small correction of the clock the time stands still, so that timestamps keep their order.
        if self.last_ms.saturating_sub(millis) <= MAX_CLOCK_SKEW_MS {
            millis.max(self.last_ms)
        } else {
            millis
        }
    }

    fn note_jump(&mut self, by_ms: i64, at: Instant) {
        self.jump = Some((by_ms, at));
        let by = SignedDuration::from_secs((by_ms.abs() + 500) / 1000);
        if by_ms < 0 {
            tracing::warn!(
                "the cluster's time is set back by {by:#}: a server's clock was ahead, or is behind now. Objects keep their \
                 timestamps"
            );
        } else {
            tracing::warn!(
                "the cluster's time has jumped ahead by {by:#}: the clock was set, or the machine has slept"
            );
        }
    }
}

/// The state's time on this member, in milliseconds since the Unix epoch.
#[derive(Default)]
pub struct StateClock {
    timeline: Mutex<Timeline>,
    /// The time that a fork has skipped, in microseconds.
    skipped: AtomicU64,
}

impl StateClock {
    /// Adopts the time of the last command: a new leader that of its log, a follower that of its state.
    pub(super) fn follow(&self, replica: &Replica) {
        let leads = (replica.role() == Role::Leader).then(|| replica.term());
        let mut timeline = self.timeline.lock();
        if leads.is_none() {
            timeline.continue_from(replica.store().newest_time(), Instant::now());
        } else if leads != timeline.leads {
            timeline.continue_from(replica.last_time(), Instant::now());
        }
        timeline.leads = leads;
        timeline.is_only_voter = replica.members().voters.len() <= 1;
    }

    /// Returns the time for a command that this member proposes, or stamps as the leader.
    pub(super) fn stamp(&self, replica: &Replica) -> u64 {
        self.follow(replica);
        let mut timeline = self.timeline.lock();
        let now = timeline.now(Reading::of_wall_clock());
        if timeline.leads.is_some() {
            timeline.last_ms = now;
        }
        now
    }

    pub fn now(&self) -> u64 {
        self.timeline.lock().now(Reading::of_wall_clock()) + self.skipped.load(Ordering::Relaxed) / 1000
    }

    pub(super) fn instant(&self) -> Instant {
        Instant::now() + Duration::from_micros(self.skipped.load(Ordering::Relaxed))
    }

    /// Returns the clock of a fork.
    pub(super) fn beginning_at(millis: u64) -> Self {
        let clock = StateClock::default();
        clock.timeline.lock().continue_from(millis, Instant::now());
        clock
    }

    /// Skips time in a fork. It rounds up, so that a deadline is reached in whole milliseconds, too.
    pub(super) fn advance(&self, by: Duration) {
        let micros = u64::try_from(by.as_millis() + 1).unwrap_or(0) * 1000;
        self.skipped.fetch_add(micros, Ordering::Relaxed);
    }

    /// Sets the time to `ahead_ms` after this machine's clock.
    pub fn set_back(&self, ahead_ms: u64) {
        let mut origin = Reading::of_wall_clock();
        origin.millis = origin.millis.saturating_add(ahead_ms);
        self.timeline.lock().origin = Some(origin);
    }

    /// Returns the last jump, if it is recent.
    pub fn jump(&self) -> Option<rpc::TimeJump> {
        let (by_ms, at) = self.timeline.lock().jump.filter(|(_, at)| at.elapsed() < JUMP_SHOWN)?;
        let ago_ms = u64::try_from(at.elapsed().as_millis()).ok()?;
        Some(rpc::TimeJump { by_ms, ago_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    /// Returns the stamps and the last jump of a leader whose last command has the time `last_ms`. Its clock is read once a
    /// second.
    fn stamps<const N: usize>(is_only_voter: bool, last_ms: u64, clock: [u64; N]) -> ([u64; N], Option<i64>) {
        let mut timeline = Timeline {
            is_only_voter,
            leads: Some(1),
            ..Timeline::default()
        };
        let mut at = Instant::now();
        timeline.continue_from(last_ms, at);
        let stamps = clock.map(|millis| {
            at += Duration::from_secs(1);
            timeline.last_ms = timeline.now(Reading { millis, at });
            timeline.last_ms
        });
        (stamps, timeline.jump.map(|(by_ms, _)| by_ms))
    }

    #[test]
    fn a_single_server_follows_its_clock() {
        let back = Some(-HOUR.cast_signed());
        assert_eq!(stamps(true, 0, [HOUR, 1000]), ([HOUR, 1000], back));
        assert_eq!(stamps(true, HOUR, [0, 1000]), ([0, 1000], back));
        assert_eq!(
            stamps(true, 0, [1000, HOUR + 2000]),
            ([1000, HOUR + 2000], Some(HOUR.cast_signed()))
        );
    }

    #[test]
    fn a_small_correction_stops_the_time() {
        assert_eq!(
            stamps(true, 0, [9000, 7500, 8500, 9500]),
            ([9000, 9000, 9000, 9500], None)
        );
    }

    #[test]
    fn one_of_several_servers_does_not_go_back_by_itself() {
        assert_eq!(stamps(false, 0, [HOUR, 1000]), ([HOUR, HOUR + 1000], None));
    }

    #[test]
    fn the_correction_of_a_clock_that_was_behind_is_not_added_to_the_time() {
        let expected = [HOUR + 1000, HOUR + 2000, HOUR + 3000];
        assert_eq!(stamps(false, HOUR, [0, 1000, HOUR + 3000]), (expected, None));
    }
}
