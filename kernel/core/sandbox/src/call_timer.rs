//! Decides when a call of a plugin has used up its time.
//!
//! The limit is processor time: on a busy machine, a correct plugin can wait for a processor longer than its limit, and must not
//! be rolled back for that.
#[cfg(target_os = "linux")]
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};
use wasmtime::UpdateDeadline;

/// A call also ends after this multiple of its limit has elapsed, because others wait for it.
const MAX_ELAPSED_FACTOR: u32 = 10;

/// The time of one call, which runs on one thread.
pub struct CallTimer {
    limit: Duration,
    started: Instant,
    /// The thread's processor time at the call's first tick. Reading it takes a system call, which a call that ends
    /// before its first tick avoids.
    first_reading: Option<Duration>,
}

impl CallTimer {
    pub fn start(limit: Duration) -> Self {
        CallTimer {
            limit,
            started: Instant::now(),
            first_reading: None,
        }
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns whether the call continues until the next tick.
    pub fn at_tick(&mut self) -> UpdateDeadline {
        #[cfg(target_os = "linux")]
        let reading = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        #[cfg(not(target_os = "linux"))]
        let reading = self.elapsed();
        let used = reading.saturating_sub(*self.first_reading.get_or_insert(reading));
        if used >= self.limit || self.elapsed() >= self.limit.saturating_mul(MAX_ELAPSED_FACTOR) {
            UpdateDeadline::Interrupt
        } else {
            UpdateDeadline::Continue(1)
        }
    }
}
