//! Keeps the runtime responsive during a long call of a plugin.
//!
//! Most calls take less time than handing a worker to another thread. So a call begins on the worker of its request, and releases
//! the worker only once it has proved long.
use sampan_plugin_host::computing;
use std::{thread, time::Duration};

/// Time for another thread to wake up.
const HANDOVER: Duration = Duration::from_micros(50);

/// Offers this thread's worker to another thread. Tokio leaves the worker with a thread that has taken it, while the current poll
/// continues here. On a busy machine no thread may come in time, so callers repeat this.
pub fn release_worker() {
    computing(|| thread::sleep(HANDOVER));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_the_poll_continues() {
        let runs_beside = |_| {
            release_worker();
            let (answer, answered) = mpsc::channel();
            tokio::spawn(async move { answer.send(()) });
            answered.recv_timeout(Duration::from_millis(10)).is_ok()
        };
        assert!(tokio::spawn(async move { (0..5000).any(runs_beside) }).await.unwrap());
    }
}
