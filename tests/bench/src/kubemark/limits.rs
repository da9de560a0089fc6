//! Ends a phase that takes too long or fills the machine, and one that the user interrupts.
use anyhow::{Context, Result, bail, ensure};
use std::time::{Duration, Instant};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Bytes of memory, and of the disk, that stay free.
const RESERVE: u64 = 1536 << 20;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub struct Limits {
    time: Duration,
    interrupt: Signal,
    terminate: Signal,
}

impl Limits {
    pub fn new(time: Duration) -> Result<Self> {
        Ok(Limits {
            time,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Awaits the work within the limits, and prints its progress to stderr.
    pub async fn run<T>(&mut self, work: impl Future<Output = Result<T>>, progress: impl Fn() -> String) -> Result<T> {
        let (mut work, began, mut due) = (std::pin::pin!(work), Instant::now(), Duration::ZERO);
        loop {
            let (memory, took) = (available_memory()?, began.elapsed());
            let disk = rustix::fs::statvfs(std::env::temp_dir())?;
            ensure!(
                memory > RESERVE,
                "the machine's memory is nearly full: use fewer --nodes"
            );
            ensure!(
                disk.f_bavail * disk.f_frsize > RESERVE,
                "the disk is nearly full: set TMPDIR"
            );
            ensure!(
                took < self.time,
                "timed out at {}: use fewer --nodes or --service-namespaces, or more --phase-seconds",
                progress()
            );
            if took >= due {
                eprintln!(
                    "{:4} s  {}; {} MB available",
                    took.as_secs(),
                    progress(),
                    memory / 1_000_000
                );
                due = took + PROGRESS_INTERVAL;
            }
            tokio::select! {
                done = &mut work => return done,
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                _ = self.interrupt.recv() => bail!("interrupted"),
                _ = self.terminate.recv() => bail!("terminated"),
            }
        }
    }
}

fn available_memory() -> Result<u64> {
    let text = std::fs::read_to_string("/proc/meminfo")?;
    let kilobytes = text
        .split_once("MemAvailable:")
        .and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(kilobytes.context("/proc/meminfo has no MemAvailable")?.parse::<u64>()? << 10)
}
