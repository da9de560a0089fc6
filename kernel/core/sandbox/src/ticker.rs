//! Timer of deadlines: a thread that increments an engine's epoch while calls are timed, and sleeps or ends otherwise.
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::{io, sync::Arc, thread, time::Duration};
use wasmtime::{Engine, EngineWeak};

/// Time without a call after which a thread that was started on demand ends.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
struct State {
    calls: usize,
    /// A call has begun since the thread last found none. The thread then goes on, so that a series of short calls does not
    /// wake it for each.
    was_used: bool,
    has_thread: bool,
    is_closed: bool,
}

struct Shared {
    state: Mutex<State>,
    wake: Condvar,
    engine: EngineWeak,
    ends_when_idle: bool,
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

    /// Starts a thread that stays.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(engine: &Engine) -> io::Result<Self> {
        let ticker = Ticker::new(engine, false);
        ticker.spawn_if_missing()?;
        Ok(ticker)
    }

    /// Creates a ticker that has a thread only while it is used.
    pub fn on_demand(engine: &Engine) -> Self {
        Ticker::new(engine, true)
    }

    fn new(engine: &Engine, ends_when_idle: bool) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            wake: Condvar::new(),
            engine: engine.weak(),
            ends_when_idle,
        });
        Ticker { shared }
    }

    fn spawn_if_missing(&self) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        if !state.has_thread {
            let shared = self.shared.clone();
            let builder = thread::Builder::new().name("epochs".to_owned());
            builder.spawn(move || shared.tick())?;
            state.has_thread = true;
        }
        Ok(())
    }

    /// Ticks until the returned guard is dropped, if the ticker has a thread.
    pub(crate) fn time(&self) -> Timed<'_> {
        let mut state = self.shared.state.lock();
        state.calls += 1;
        state.was_used = true;
        drop(state);
        self.shared.wake.notify_one();
        Timed { ticker: self }
    }

    /// Ticks until the returned guard is dropped.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn try_time(&self) -> io::Result<Timed<'_>> {
        // In this order, because the thread does not end while a call is counted.
        let timed = self.time();
        self.spawn_if_missing()?;
        Ok(timed)
    }
}

impl Shared {
    fn tick(&self) {
        let mut state = self.state.lock();
        while !state.is_closed {
            if state.calls > 0 || std::mem::take(&mut state.was_used) {
                MutexGuard::unlocked(&mut state, || {
                    thread::sleep(Ticker::TICK);
                    if let Some(engine) = self.engine.upgrade() {
                        engine.increment_epoch();
                    }
                });
            } else if !self.ends_when_idle {
                self.wake.wait(&mut state);
            } else if self.wake.wait_for(&mut state, IDLE_TIMEOUT).timed_out() && !state.was_used {
                break;
            }
        }
        state.has_thread = false;
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.shared.state.lock().is_closed = true;
        self.shared.wake.notify_one();
    }
}

impl Drop for Timed<'_> {
    fn drop(&mut self) {
        self.ticker.shared.state.lock().calls -= 1;
    }
}
