//! Circuit breaker that opens after three failures within a minute.
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

const MAX_FAILURES: usize = 3;
const FAILURE_WINDOW: Duration = Duration::from_secs(60);

/// Recent failures of one plugin.
#[derive(Clone, Debug, Default)]
pub struct CircuitBreaker {
    failures: VecDeque<Instant>,
}

impl CircuitBreaker {
    /// Records a failure. Returns true if the breaker opens.
    pub fn failed(&mut self, now: Instant) -> bool {
        self.failures.push_back(now);
        while self
            .failures
            .front()
            .is_some_and(|first| now.duration_since(*first) > FAILURE_WINDOW)
        {
            self.failures.pop_front();
        }
        self.failures.len() >= MAX_FAILURES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_in_a_minute_open_it() {
        let (mut breaker, start) = (CircuitBreaker::default(), Instant::now());
        assert!(!breaker.failed(start));
        assert!(!breaker.failed(start + Duration::from_secs(1)));
        assert!(breaker.failed(start + Duration::from_secs(59)));
        let mut slow = CircuitBreaker::default();
        assert!((0..10).all(|n| !slow.failed(start + Duration::from_secs(40 * n))));
    }
}
