//! Limits the rate of switches between servers. While there is no leader each server fails, and the handshakes of thousands
//! of nodes delay those between the servers, and so the election. The time is an input.
use std::time::{Duration, Instant};

const FIRST_INTERVAL: Duration = Duration::from_secs(2);

/// The interval between switches doubles while they follow each other.
#[derive(Default)]
pub struct Switches {
    /// The time of the last switch, and the interval after it.
    last: Option<(Instant, Duration)>,
    /// Limits the interval, so that a node tries several servers within its grace period.
    pub heartbeat_interval: Duration,
}

impl Switches {
    /// Records a switch, or returns false if it is too early for one.
    pub fn admit(&mut self, now: Instant) -> bool {
        let interval = match self.last {
            Some((at, interval)) if now < at + interval => return false,
            Some((at, interval)) if now < at + interval * 3 => self.heartbeat_interval.min(interval * 2),
            _ => FIRST_INTERVAL,
        };
        self.last = Some((now, interval.max(FIRST_INTERVAL)));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns those of the seconds at which a failure leads to a switch.
    fn admitted(heartbeat_seconds: u64, failures: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut switches = Switches {
            last: None,
            heartbeat_interval: Duration::from_secs(heartbeat_seconds),
        };
        let start = Instant::now();
        failures
            .filter(|at| switches.admit(start + Duration::from_secs(*at)))
            .collect()
    }

    #[test]
    fn switches_become_rare_while_all_servers_fail() {
        assert_eq!(admitted(10, (0..40).chain(100..104)), [0, 2, 6, 14, 24, 34, 100, 102]);
        assert_eq!(admitted(1, 0..7), [0, 2, 4, 6], "the grace period is short");
    }
}
