//! Reads the processor time of processes by thread: the clock ticks of `/proc/PID/stat` are too coarse for short work.
use anyhow::{Result, ensure};
use std::{collections::HashMap, fs, path::PathBuf, time::Duration};

/// The processes have finished a step when they use less than this share of a core.
const IDLE_SHARE: f64 = 0.05;

/// The bounds of the time over which that share is measured, in seconds. A costly step gets more, since a node may delay
/// its last work.
const WINDOW_SECONDS: (f64, f64) = (0.05, 0.6);
const MAX_WINDOWS: usize = 100;

pub struct Meter {
    processes: Vec<u32>,
    /// The last reading of each thread in nanoseconds, also of those that have ended.
    threads: HashMap<PathBuf, u64>,
}

impl Meter {
    pub fn of(processes: Vec<u32>) -> Self {
        let threads = HashMap::new();
        Meter { processes, threads }
    }

    /// Returns seconds.
    pub fn read(&mut self) -> Result<f64> {
        let threads = self
            .processes
            .iter()
            .map(|pid| fs::read_dir(format!("/proc/{pid}/task")));
        for thread in threads.collect::<Result<Vec<_>, _>>()?.into_iter().flatten().flatten() {
            let text = fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
            if let Some(nanoseconds) = text.split(' ').next().and_then(|first| first.parse().ok()) {
                self.threads.insert(thread.path(), nanoseconds);
            }
        }
        ensure!(!self.threads.is_empty(), "this kernel has no /proc/PID/schedstat");
        Ok(self.threads.values().sum::<u64>() as f64 / 1e9)
    }

    /// Returns the reading once the work that began at the reading `before` is done.
    pub async fn when_idle(&mut self, before: f64) -> Result<f64> {
        let mut last = self.read()?;
        for _ in 0..MAX_WINDOWS {
            let window = ((last - before) / 2.0).clamp(WINDOW_SECONDS.0, WINDOW_SECONDS.1);
            tokio::time::sleep(Duration::from_secs_f64(window)).await;
            let now = self.read()?;
            if now - last < window * IDLE_SHARE {
                return Ok(now);
            }
            last = now;
        }
        // Work that never ends shows as a high ratio.
        Ok(last)
    }
}
