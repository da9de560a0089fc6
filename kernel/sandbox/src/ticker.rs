//! Timer of deadlines: a thread that increments an engine's epoch while calls are timed, and sleeps otherwise.
use parking_lot::{Condvar, Mutex};
use std::{sync::Arc, time::Duration};
use wasmtime::Engine;

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    /// Timed calls that are under way.
    calls: usize,
    /// A call has begun since the last tick. The thread then goes on, so that a series of short calls wakes it only once.
    has_begun: bool,
    is_stopped: bool,
}

impl Shared {
    /// Waits until a tick is needed. Returns false if the ticker is stopped.
    fn wait(&self) -> bool {
        let mut state = self.state.lock();
        while state.calls == 0 && !state.has_begun && !state.is_stopped {
            self.wake.wait(&mut state);
        }
        state.has_begun = false;
        !state.is_stopped
    }
}

/// Increments an engine's epoch until it is dropped.
pub struct Ticker {
    shared: Arc<Shared>,
}

/// A timed call. The timing ends when this is dropped.
pub struct Timed<'a> {
    ticker: &'a Ticker,
}

impl Ticker {
    /// Precision of deadlines.
    pub const TICK: Duration = Duration::from_millis(5);

    /// Starts the thread.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(engine: &Engine) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let (for_thread, engine) = (shared.clone(), engine.weak());
        std::thread::Builder::new().name("epochs".to_owned()).spawn(move || {
            while for_thread.wait() {
                std::thread::sleep(Ticker::TICK);
                match engine.upgrade() {
                    Some(engine) => engine.increment_epoch(),
                    None => return,
                }
            }
        })?;
        Ok(Ticker { shared })
    }

    /// Ticks until the returned guard is dropped.
    pub fn time(&self) -> Timed<'_> {
        let mut state = self.shared.state.lock();
        state.calls += 1;
        state.has_begun = true;
        drop(state);
        self.shared.wake.notify_one();
        Timed { ticker: self }
    }

    /// Converts a duration to ticks, rounded up, plus one since the next tick may be immediate.
    pub fn ticks(time: Duration) -> u64 {
        u64::try_from(time.as_micros().div_ceil(Self::TICK.as_micros())).unwrap_or(u64::MAX / 2) + 1
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.wake.notify_one();
    }
}

impl Drop for Timed<'_> {
    fn drop(&mut self) {
        self.ticker.shared.state.lock().calls -= 1;
    }
}
