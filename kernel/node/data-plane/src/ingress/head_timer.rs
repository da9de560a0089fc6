//! Limits the time for the head of a request of HTTP/1.1, from its first byte.
//!
//! hyper starts its timeout when the previous response ends, and so would close an idle connection before a load balancer
//! expects it. The idle timeout of `server` closes such a connection.
use super::activity::ActivityTimer;
use hyper::rt::{Sleep, Timer};
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

/// The timer of one connection. hyper uses it for nothing but heads.
pub struct HeadTimer {
    activity: Arc<ActivityTimer>,
    timeout: Duration,
    created: Instant,
}

impl HeadTimer {
    pub fn new(activity: Arc<ActivityTimer>, timeout: Duration) -> Self {
        HeadTimer {
            activity,
            timeout,
            created: Instant::now(),
        }
    }
}

impl Timer for HeadTimer {
    /// Returns the timeout of the first head. A new connection has no time to be idle.
    fn sleep(&self, timeout: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(HeadTimeout {
            idle_reads: None,
            activity: self.activity.clone(),
            timeout,
            running: None,
        })
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(self.timeout)
    }

    /// Prepares the timeout for the next head.
    fn reset(&self, sleep: &mut Pin<Box<dyn Sleep>>, _: Instant) {
        if let Some(mut timeout) = sleep.as_mut().downcast_mut_pin::<HeadTimeout>() {
            timeout.idle_reads = Some(self.activity.reads());
            timeout.running = None;
        }
    }

    /// hyper only computes the deadlines from this, which are ignored.
    fn now(&self) -> Instant {
        self.created
    }
}

struct HeadTimeout {
    activity: Arc<ActivityTimer>,
    /// The connection is idle while it has had this number of reads.
    idle_reads: Option<u32>,
    timeout: Duration,
    running: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Sleep for HeadTimeout {}

impl Future for HeadTimeout {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        // No waker is needed, because hyper polls this after each read that leaves the head incomplete.
        if this.idle_reads == Some(this.activity.reads()) {
            return Poll::Pending;
        }
        let start = || Box::pin(tokio::time::sleep(this.timeout));
        this.running.get_or_insert_with(start).as_mut().poll(context)
    }
}
