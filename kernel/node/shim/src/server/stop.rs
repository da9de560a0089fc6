//! Stops the pod when the shim gets SIGTERM, as at a shutdown of the host during which no agent has stopped it.
use super::ShimServer;
use crate::{container::Container, protocol::Phase};
use std::time::{Duration, Instant};

/// Time between signal and kill of a sidecar that gets its signal only at the end of the grace period.
const MIN_GRACE: Duration = Duration::from_secs(2);

/// Bound of a timeout, since a grace period may be longer than epoll can wait.
const MAX_WAIT: Duration = Duration::from_secs(3600);

fn is_alive(container: &Container) -> bool {
    container.state.phase != Phase::Exited
}

impl ShimServer {
    pub(super) fn begin_stop(&mut self) {
        self.stopping.get_or_insert_with(Instant::now);
        for container in self.containers.values_mut().filter(|container| is_alive(container)) {
            container.state.interrupted = true;
        }
    }

    /// Sends the signals that are due, and shuts down once the containers have ended or their time is over. Returns
    /// the time until the next deadline.
    pub(super) fn continue_stop(&mut self) -> Option<Duration> {
        let elapsed = self.stopping.filter(|_| self.closing.is_none())?.elapsed();
        let grace = Duration::from_millis(self.context.pod.grace_period);
        let end = if grace.is_zero() { grace } else { grace + MIN_GRACE };
        let alive = self.containers.values().filter(|container| is_alive(container));
        let Some(first) = alive.map(Container::stop_order).min().filter(|_| elapsed < end) else {
            self.shut_down(None);
            return None;
        };
        let is_overdue = elapsed >= grace;
        for container in self.containers.values_mut() {
            match container.signalled_after {
                None if is_overdue || container.stop_order() == first => container.stop(elapsed),
                Some(after) if is_overdue && after < grace => drop(container.signal(libc::SIGKILL)),
                _ => {}
            }
        }
        let next = if is_overdue { end } else { grace };
        Some((next - elapsed).min(MAX_WAIT))
    }
}
