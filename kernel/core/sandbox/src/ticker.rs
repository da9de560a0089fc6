//! Timer of deadlines: a thread that increments an engine's epoch while calls are timed, and sleeps otherwise.
use parking_lot::{Condvar, Mutex};
use std::{sync::Arc, time::Duration};
use wasmtime::Engine;

#[derive(Default)]
struct Shared {
    calls: Mutex<Option<usize>>,
    wake: Condvar,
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
        let shared = Arc::new(Shared {
            calls: Mutex::new(Some(0)),
            wake: Condvar::new(),
        });
        let (for_thread, engine) = (shared.clone(), engine.weak());
        std::thread::Builder::new().name("epochs".to_owned()).spawn(move || {
            loop {
                let mut calls = for_thread.calls.lock();
                match *calls {
                    None => return,
                    Some(0) => {
                        for_thread.wake.wait(&mut calls);
                        continue;
                    }
                    Some(_) => drop(calls),
                }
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
        if let Some(calls) = self.shared.calls.lock().as_mut() {
            *calls += 1;
        }
        self.shared.wake.notify_one();
        Timed { ticker: self }
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        *self.shared.calls.lock() = None;
        self.shared.wake.notify_one();
    }
}

impl Drop for Timed<'_> {
    fn drop(&mut self) {
        if let Some(calls) = self.ticker.shared.calls.lock().as_mut() {
            *calls -= 1;
        }
    }
}
