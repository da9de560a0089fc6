//! Makes calls wait after the server has hung, until it knows the revocations that it has missed.
//!
//! A call is authenticated before it waits for the current state. Without this wait, a server that wakes would admit a revoked
//! user, and then answer from a state that has the revocation.
//!
//! Keeps the invariant C11 of `docs/internals/security.md`.
use std::time::{Duration, Instant};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

const TICK: Duration = Duration::from_millis(500);

/// A longer time between two ticks is a hang. A revocation may take two seconds to reach a server.
const HANG: Duration = Duration::from_millis(1500);

/// A server that finds no leader in this time is cut off. It then answers what it can without one, such as `status`.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The time of the last tick, while the ticks run. Clones share it.
#[derive(Clone, Default)]
pub struct Awake(watch::Sender<Option<Instant>>);

/// Lets all calls pass once the ticks have ended.
struct Ticking<'a>(&'a Awake);

impl Drop for Ticking<'_> {
    fn drop(&mut self) {
        self.0.0.send_replace(None);
    }
}

fn has_hung(last_tick: Option<Instant>) -> bool {
    last_tick.is_some_and(|time| time.elapsed() > HANG)
}

impl Awake {
    /// Returns whether the server has hung, and has not caught up yet.
    pub fn is_behind(&self) -> bool {
        has_hung(*self.0.borrow())
    }

    /// Waits while [`Awake::is_behind`] holds.
    pub async fn wait(&self) {
        let _ = self.0.subscribe().wait_for(|last_tick| !has_hung(*last_tick)).await;
    }

    /// Ticks, and after each hang calls `catch_up` until that returns true.
    pub(super) async fn tick<F: Future<Output = bool>>(&self, catch_up: impl Fn() -> F) {
        let _ticking = Ticking(self);
        loop {
            self.0.send_replace(Some(Instant::now()));
            sleep(TICK).await;
            if self.is_behind() {
                let attempts = async {
                    while !catch_up().await {
                        sleep(RETRY_DELAY).await;
                    }
                };
                let _ = timeout(CATCH_UP_TIMEOUT, attempts).await;
            }
        }
    }
}
