//! Releases memory that only the start or a burst of work needed: pages of code, and free memory of the allocator.
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Delays before the first and the second release: by then a first start has compiled its plugins on an idle machine,
/// and on a busy one.
const DELAYS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(50)];

/// Processor time in an interval of a minute from which the process is busy.
const BUSY: Duration = Duration::from_secs(3);

/// Intervals from the end of a burst to the release of its code: by then the server has dropped its history and written its
/// checkpoints. Code is not released more often, since the next request must map it again.
const QUIET_INTERVALS: u32 = 9;

/// Releases memory after the start, and after each burst of work. Never returns. It must run on the thread of the start,
/// whose free memory no other thread can return.
pub async fn keep_releasing() {
    for delay in DELAYS {
        tokio::time::sleep(delay).await;
        release_or_log();
    }
    // The number of intervals since the last busy one, if there was one.
    let mut used = processor_time();
    let mut quiet = None::<u32>;
    loop {
        tokio::time::sleep(sampan_heap::INTERVAL).await;
        let before = std::mem::replace(&mut used, processor_time());
        quiet = if used.saturating_sub(before) >= BUSY {
            Some(0)
        } else {
            quiet.map(|intervals| intervals.saturating_add(1))
        };
        if quiet == Some(QUIET_INTERVALS) {
            release_or_log();
        } else {
            sampan_heap::trim();
        }
    }
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

fn release_or_log() {
    sampan_heap::trim();
    if let Err(error) = sampan_heap::release_code() {
        tracing::debug!(%error, "cannot release pages of the binary");
    }
}
