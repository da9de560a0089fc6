//! The threads that serve the connections of clients, at most one for each processor. Each has a runtime of its own and keeps
//! its connections. In one runtime for all they would share the poller and the timers, and move tasks between processors.
use crate::process;
use parking_lot::Mutex;
use std::{io, sync::mpsc, thread};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::sync::CancellationToken;

pub struct Threads {
    running: Mutex<Vec<Handle>>,
    limit: usize,
    /// Ends the threads with their tasks.
    stopping: CancellationToken,
}

impl Threads {
    pub fn new(stopping: CancellationToken) -> Self {
        Threads {
            running: Mutex::default(),
            limit: thread::available_parallelism().map_or(1, usize::from),
            stopping,
        }
    }

    /// Returns the runtime with the fewest tasks. Another thread starts only if each has one.
    pub fn least_busy(&self) -> Handle {
        let tasks = |runtime: &Handle| runtime.metrics().num_alive_tasks();
        let mut running = self.running.lock();
        if running.len() < self.limit && running.iter().all(|runtime| tasks(runtime) > 0) {
            match self.start() {
                Ok(runtime) => running.push(runtime),
                Err(error) => tracing::debug!(%error, "cannot start another thread for the proxy"),
            }
        }
        let least_busy = running.iter().min_by_key(|runtime| tasks(runtime));
        least_busy.cloned().unwrap_or_else(Handle::current)
    }

    fn start(&self) -> io::Result<Handle> {
        // The runtime is made once its thread exists, since dropping it in a task would panic.
        let (sender, receiver) = mpsc::channel::<Runtime>();
        let stopping = self.stopping.clone();
        thread::Builder::new().name("proxy".to_owned()).spawn(move || {
            process::reset_priority();
            if let Ok(runtime) = receiver.recv() {
                runtime.block_on(stopping.cancelled());
            }
        })?;
        let mut builder = Builder::new_current_thread();
        let runtime = builder.on_thread_park(sampan_heap::trim_if_due).enable_all().build()?;
        let handle = runtime.handle().clone();
        sender.send(runtime).map_err(io::Error::other)?;
        Ok(handle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test]
    async fn threads_start_on_demand_share_the_tasks_and_end_them() {
        let mut threads = Threads::new(CancellationToken::new());
        threads.limit = 2;
        let counts = || Vec::from_iter(threads.running.lock().iter().map(|one| one.metrics().num_alive_tasks()));
        threads.least_busy();
        threads.least_busy();
        assert_eq!(counts(), [0]);
        let tasks = [(); 6].map(|()| threads.least_busy().spawn(pending::<()>()));
        assert_eq!(counts(), [3, 3]);
        threads.stopping.cancel();
        for task in tasks {
            assert!(task.await.unwrap_err().is_cancelled());
        }
    }
}
