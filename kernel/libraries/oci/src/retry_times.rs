//! Remembers `Retry-After` beyond one pull, since pods and plugins repeat their pulls at their own pace.

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// Limit of a delay, so that one wrong answer does not block a repository for days.
const MAX_DELAY: Duration = Duration::from_secs(600);

/// A repository's name, and whether the client has credentials: registries have lower limits for anonymous clients.
pub(crate) type Caller = (String, bool);

/// The times before which registries want no request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RetryTimes(Arc<Mutex<HashMap<Caller, Instant>>>);

impl RetryTimes {
    pub(crate) fn delay(&self, caller: Caller, delay: Duration) {
        let mut times = self.0.lock();
        let now = Instant::now();
        times.retain(|_, time| *time > now);
        let time = times.entry(caller).or_insert(now);
        *time = (now + delay.min(MAX_DELAY)).max(*time);
    }

    pub(crate) fn remaining(&self, caller: &Caller) -> Option<Duration> {
        self.0.lock().get(caller)?.checked_duration_since(Instant::now())
    }
}
