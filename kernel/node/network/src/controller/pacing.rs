//! Gathers changes of objects into fewer rounds while these take much processor time.
//!
//! Some work of a round grows with all objects: a plugin returns the rules of all policies of a pod at once. With a round
//! for each change, a burst of changes would cost the square of its length.
use super::ControllerEvent;
use crate::plugins::events::PluginEvent;
use rustix::time::{ClockId, clock_gettime};
use std::{
    sync::mpsc::Receiver,
    time::{Duration, Instant},
};

/// Rounds may take one part in this many of the time.
const PARTS: u32 = 10;

/// The time whose part may be used at once, so that single changes do not wait.
const BURST: Duration = Duration::from_secs(1);

/// The longest time for which a change waits.
const MAX_DELAY: Duration = Duration::from_millis(500);

/// A token bucket of processor time.
pub struct Pacing {
    /// The time at which the bucket is full again.
    full: Instant,
}

/// Returns the processor time that this thread has used.
pub fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Returns whether an event may wait for others: only changes of objects do.
pub fn may_wait(event: &ControllerEvent) -> bool {
    matches!(
        event,
        ControllerEvent::Plugin(PluginEvent::Revision { .. } | PluginEvent::AwaitsPeers(_) | PluginEvent::Assigned(_))
            | ControllerEvent::Tampered(crate::tampering::Suspect::Pods)
    )
}

impl Pacing {
    pub fn new(now: Instant) -> Self {
        Pacing { full: now }
    }

    /// Records the processor time of a round.
    pub fn charge(&mut self, used: Duration, now: Instant) {
        self.full = (self.full.max(now) + used * PARTS).min(now + BURST + MAX_DELAY);
    }

    fn delay(&self, now: Instant) -> Duration {
        self.full.saturating_duration_since(now + BURST)
    }

    /// Receives further events until the next round is due, or one of them may not wait.
    pub fn gather(&self, inputs: &Receiver<ControllerEvent>, queued: &mut Vec<ControllerEvent>) {
        let mut waits = !queued.is_empty() && queued.iter().all(may_wait);
        while waits && !self.delay(Instant::now()).is_zero() {
            let Ok(event) = inputs.recv_timeout(self.delay(Instant::now())) else {
                return;
            };
            waits = may_wait(&event);
            queued.push(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the processor time for changes that arrive one in a millisecond, if a round takes 50 µs for each object.
    fn cost(changes: u32) -> Duration {
        let start = Instant::now();
        let (mut pacing, mut free, mut total) = (Pacing::new(start), start, Duration::ZERO);
        for number in 1..=changes {
            let now = start + Duration::from_millis(number.into());
            if number == changes || (now >= free && pacing.delay(now).is_zero()) {
                let used = Duration::from_micros(50) * number;
                (free, total) = (now + used, total + used);
                pacing.charge(used, free);
            }
        }
        total
    }

    #[test]
    fn a_burst_of_changes_shares_rounds() {
        // Without pacing the thread is always busy, and the factor is ten.
        assert!(cost(2000) <= cost(200) * 6, "{:?} and {:?}", cost(200), cost(2000));
    }

    #[test]
    fn a_change_waits_only_after_costly_rounds_and_not_for_long() {
        let now = Instant::now();
        let mut pacing = Pacing::new(now);
        pacing.charge(BURST / PARTS, now);
        assert_eq!(pacing.delay(now), Duration::ZERO);
        pacing.charge(Duration::from_secs(60), now);
        assert_eq!(pacing.delay(now), MAX_DELAY);
        assert_eq!(pacing.delay(now + MAX_DELAY), Duration::ZERO);
    }
}
