//! A value that is created for its first use, and dropped after a time without one.
use parking_lot::Mutex;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

pub(super) struct Expiring<T> {
    /// With the time of its last use.
    kept: Mutex<Option<(Arc<T>, Instant)>>,
    timeout: Duration,
}

impl<T> Expiring<T> {
    pub fn after(timeout: Duration) -> Self {
        Expiring {
            kept: Mutex::new(None),
            timeout,
        }
    }

    /// The value is in use until the result is dropped.
    pub fn get_or_create(&self, create: impl FnOnce() -> T) -> Arc<T> {
        let mut kept = self.kept.lock();
        let now = Instant::now();
        let (value, used) = kept.get_or_insert_with(|| (Arc::new(create()), now));
        *used = now;
        value.clone()
    }

    /// Drops the value if it has timed out. Returns false if there was none.
    pub fn expire(&self) -> bool {
        let mut kept = self.kept.lock();
        let Some((value, used)) = kept.as_mut() else {
            return false;
        };
        if Arc::strong_count(value) > 1 {
            *used = Instant::now();
        } else if used.elapsed() >= self.timeout {
            *kept = None;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_while_it_is_used_and_until_its_timeout() {
        for (timeout, last) in [(Duration::ZERO, 3), (Duration::from_secs(3600), 1)] {
            let value = Expiring::after(timeout);
            assert!(!value.expire());
            let used = value.get_or_create(|| 1);
            assert!(value.expire());
            assert_eq!(*value.get_or_create(|| 2), 1);
            drop(used);
            assert!(value.expire());
            assert_eq!(*value.get_or_create(|| 3), last);
        }
    }
}
