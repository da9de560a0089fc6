//! The agent's clock. Timers run on it, and nobody can set it. It also knows how it relates to the wall clock, for the times in
//! a status, and to the server's clock, for the age of tokens.
use crate::reconcile::{Millis, WallTime};
use jiff::SignedDuration;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use sampan_client::unix_millis;
use std::time::Duration;

/// Interval at which the wall clock is checked.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Smaller steps of the wall clock are ignored, since each one rewrites the status of all pods.
const MIN_STEP_MS: u64 = 1_000;

/// A comparison of the two clocks is discarded if the thread was interrupted for longer.
const MAX_READING_MS: Millis = 100;

/// Smaller differences to the server's clock may be the delay of a heartbeat.
const MAX_SKEW_MS: u64 = 10_000;

/// What must be added to the agent's time, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    pub wall: WallTime,
    /// For the clock of the server, once that has differed from this machine's.
    server_ms: Option<i64>,
}

impl Offsets {
    fn of_server(self) -> i64 {
        self.server_ms.unwrap_or(self.wall.offset_ms)
    }
}

/// Unix time that starts at the wall clock and advances steadily, also while the machine sleeps.
#[derive(Debug)]
pub struct Clock {
    /// The agent's time at the machine's boot, modulo 2^64.
    booted: Millis,
    offsets: Mutex<Offsets>,
}

fn since_boot() -> Millis {
    let since = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    Millis::try_from(since.as_millis()).unwrap_or(0)
}

/// Returns a duration in whole seconds, without its sign.
fn rounded(millis: i64) -> SignedDuration {
    SignedDuration::from_secs((millis.abs() + 500) / 1000)
}

impl Clock {
    pub fn new() -> Self {
        let begun = unix_millis();
        let wall = WallTime { begun, offset_ms: 0 };
        Clock {
            booted: begun.wrapping_sub(since_boot()),
            offsets: Mutex::new(Offsets { wall, server_ms: None }),
        }
    }

    pub fn now(&self) -> Millis {
        self.booted.wrapping_add(since_boot())
    }

    /// Compares this clock with the wall clock, and returns the current offsets.
    pub fn offsets(&self) -> Offsets {
        let mut offsets = self.offsets.lock();
        let now = self.now();
        let offset_ms = unix_millis().wrapping_sub(now).cast_signed();
        let step_ms = offset_ms - offsets.wall.offset_ms;
        if step_ms.unsigned_abs() > MIN_STEP_MS && self.now() - now <= MAX_READING_MS {
            offsets.wall.offset_ms = offset_ms;
            let direction = if step_ms < 0 { "back" } else { "ahead" };
            tracing::warn!("this machine's clock was set {direction} by {:#}", rounded(step_ms));
        }
        *offsets
    }

    /// Waits until the wall clock differs from a known relation.
    pub async fn stepped(&self, known: WallTime) {
        while self.offsets().wall == known {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Records the time that the server has just sent.
    pub fn set_server_time(&self, server_ms: Millis) {
        let offset_ms = server_ms.wrapping_sub(self.now()).cast_signed();
        let mut offsets = self.offsets.lock();
        if offsets.of_server().abs_diff(offset_ms) <= MAX_SKEW_MS {
            return;
        }
        offsets.server_ms = Some(offset_ms);
        let skew_ms = unix_millis().wrapping_sub(server_ms).cast_signed();
        if skew_ms.unsigned_abs() > MAX_SKEW_MS {
            let by = rounded(skew_ms);
            let side = if skew_ms < 0 { "behind" } else { "ahead of" };
            tracing::warn!("this machine's clock is {by:#} {side} the server's: synchronise the clocks");
        }
    }

    /// Returns the time of the server's clock, or of this machine's if that is unknown.
    pub fn server_time(&self) -> Millis {
        self.now().saturating_add_signed(self.offsets().of_server())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Millis = 3_600_000;

    #[test]
    fn the_offsets_follow_the_other_clocks() {
        // As if the wall clock had been an hour ahead at the start.
        let mut clock = Clock::new();
        clock.booted += HOUR;
        let hours = |millis: Millis| (millis as f64 - unix_millis() as f64) / HOUR as f64;
        while clock.offsets().wall.offset_ms == 0 {}
        let times = [clock.now(), clock.offsets().wall.of(clock.now()), clock.server_time()];
        assert_eq!(times.map(|time| hours(time).round()), [1.0, 0.0, 0.0]);
        let known = clock.offsets();
        clock.set_server_time(unix_millis() + 3 * HOUR);
        assert_eq!(hours(clock.server_time()).round(), 3.0);
        assert_ne!(clock.offsets(), known);
    }
}
