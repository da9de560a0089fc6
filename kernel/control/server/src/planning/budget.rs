//! The limits of a plan: its time, the memory of its fork, and how far it looks ahead.
use sampan_api::{ApiError, Reason};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// The real time of a plan.
const MAX_DURATION: Duration = Duration::from_secs(30);

/// The size of the objects that a fork has written.
const MAX_BYTES: usize = 256 << 20;

/// The simulated time. Timers such as those of CronJobs never rest.
pub const HORIZON: Duration = Duration::from_secs(15 * 60);

#[derive(Clone)]
pub struct Budget {
    deadline: Instant,
    cancelled: CancellationToken,
}

impl Budget {
    pub fn new(cancelled: CancellationToken) -> Self {
        Budget {
            deadline: Instant::now() + MAX_DURATION,
            cancelled,
        }
    }

    /// Returns the limit that a plan with this many written bytes has reached.
    pub fn check(&self, bytes: usize) -> Result<(), String> {
        if self.cancelled.is_cancelled() {
            Err("the server is stopping".to_owned())
        } else if Instant::now() >= self.deadline {
            Err(format!("it has used its time of {} s", MAX_DURATION.as_secs()))
        } else if bytes > MAX_BYTES {
            Err(format!("it has used its memory of {} MiB", MAX_BYTES >> 20))
        } else {
            Ok(())
        }
    }

    /// Runs a future for the time that is left, on a thread of the runtime that may block.
    pub fn block_on<T>(&self, work: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
        Handle::current().block_on(async {
            tokio::select! {
                result = work => result,
                () = self.clone().spent() => Err(ApiError::new(Reason::Timeout, "the plan has no time left")),
            }
        })
    }

    /// Ends when the plan has no time left.
    pub async fn spent(self) {
        let _ = tokio::time::timeout_at(self.deadline.into(), self.cancelled.cancelled()).await;
    }
}
