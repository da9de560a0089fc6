//! Tells whether the node may be ahead of the servers: they record a load only when it has ended on all nodes.
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// Time after the end of a load here in which its record may still come.
const RECORD_DELAY: Duration = Duration::from_secs(30);

/// The loads of archives on this node.
#[derive(Default)]
pub struct Loads(Mutex<State>);

#[derive(Default)]
struct State {
    running: usize,
    last_end: Option<Instant>,
}

/// A load, which ends when this is dropped.
pub struct Load<'a>(&'a Loads);

impl Loads {
    pub fn begin(&self) -> Load<'_> {
        self.0.lock().running += 1;
        Load(self)
    }

    pub fn may_be_unrecorded(&self) -> bool {
        let state = self.0.lock();
        state.running > 0 || state.last_end.is_some_and(|end| end.elapsed() < RECORD_DELAY)
    }
}

impl Drop for Load<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.running -= 1;
        state.last_end = Some(Instant::now());
    }
}
