//! The counters of a server's requests, and the file through which the agent reads them.
//!
//! The file has the counters and then their sum, each in eight bytes, little-endian. A server outlives the agent that
//! started it, so another layout needs another length.
use http::StatusCode;
use std::{
    fs::{File, OpenOptions},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};
use tokio::sync::{Mutex, oneshot};

/// Upper bounds of the buckets of durations, in seconds. A last bucket has no bound.
pub const DURATION_BOUNDS: [f64; 9] = [0.001, 0.0025, 0.01, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0];

/// Positions of the counters. Those of the five classes of status codes come first.
const ERRORS: usize = 5;
const MICROS: usize = 6;
const BUCKETS: usize = 7;
const COUNTERS: usize = BUCKETS + DURATION_BOUNDS.len() + 1;

const FILE_BYTES: usize = (COUNTERS + 1) * 8;

/// The counters of a running server.
#[derive(Default)]
pub(crate) struct Counters([AtomicU64; COUNTERS]);

impl Counters {
    pub fn answered(&self, status: StatusCode, took: Duration) {
        let class = usize::from(status.as_u16() / 100).clamp(1, 5) - 1;
        let bucket = DURATION_BOUNDS.partition_point(|bound| *bound < took.as_secs_f64());
        self.0[class].fetch_add(1, Relaxed);
        self.0[BUCKETS + bucket].fetch_add(1, Relaxed);
        self.0[MICROS].fetch_add(u64::try_from(took.as_micros()).unwrap_or(0), Relaxed);
    }

    /// Returns the number of all responses.
    pub fn responses(&self) -> u64 {
        self.0[..ERRORS].iter().map(|counter| counter.load(Relaxed)).sum()
    }

    pub fn failed(&self) {
        self.0[ERRORS].fetch_add(1, Relaxed);
    }
}

/// The file of a running server.
pub(crate) struct CountsFile {
    /// The counts of the container's earlier processes.
    earlier: [u64; COUNTERS],
    file: Arc<File>,
    /// Locked during a write.
    written: Mutex<Option<[u64; COUNTERS]>>,
}

impl CountsFile {
    /// Creates the file with counts of zero. Returns `None` if that fails: the server runs without it.
    pub fn create(path: &Path) -> Option<Self> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(true).mode(0o600).open(path);
        let file = Arc::new(file.ok()?);
        let counts = [0; COUNTERS];
        let written = Mutex::new(write(&file, counts).then_some(counts));
        Some(CountsFile {
            earlier: counts,
            file,
            written,
        })
    }

    /// As `create`, but the counts of an existing file go on.
    pub fn resume(path: &Path) -> Option<Self> {
        let existing = || {
            let file = Arc::new(OpenOptions::new().read(true).write(true).open(path).ok()?);
            let RequestCounts(earlier) = RequestCounts::of(&file)?;
            let written = Mutex::new(Some(earlier));
            Some(CountsFile { earlier, file, written })
        };
        existing().or_else(|| Self::create(path))
    }

    fn total(&self, counters: &Counters) -> [u64; COUNTERS] {
        std::array::from_fn(|at| self.earlier[at].wrapping_add(counters.0[at].load(Relaxed)))
    }

    /// Writes the counters of a server that ends in the calling thread, unless `update` has written them.
    pub fn finish(&self, counters: &Counters) {
        let counts = self.total(counters);
        if !self.written.try_lock().is_ok_and(|written| *written == Some(counts)) {
            write(&self.file, counts);
        }
    }

    /// Writes the counters if they have changed. After a failure, as on a full disk, the next call tries again.
    pub async fn update(&self, counters: &Counters) {
        let mut written = self.written.lock().await;
        let counts = self.total(counters);
        if *written != Some(counts) {
            // A stalled disk must not stop the thread that serves. `spawn_blocking` would panic at the pod's limit of processes.
            let (file, (done, is_written)) = (self.file.clone(), oneshot::channel());
            let _ = thread::Builder::new().spawn(move || done.send(write(&file, counts)));
            *written = (is_written.await == Ok(true)).then_some(counts);
        }
    }
}

fn write(file: &File, counts: [u64; COUNTERS]) -> bool {
    let words = counts.into_iter().chain([sum(&counts)]);
    let bytes: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    file.write_all_at(&bytes, 0).is_ok()
}

fn sum(counts: &[u64]) -> u64 {
    counts.iter().fold(0_u64, |sum, count| sum.wrapping_add(*count))
}

/// What a server has counted since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestCounts([u64; COUNTERS]);

impl RequestCounts {
    /// Reads the file of a server. Returns `None` if there is none.
    pub fn read(path: &Path) -> Option<Self> {
        Self::of(&File::open(path).ok()?)
    }

    fn of(file: &File) -> Option<Self> {
        // A read at the moment of a write may get a part of it, which the sum shows.
        (0..3).find_map(|_| {
            let mut bytes = [0; FILE_BYTES];
            file.read_exact_at(&mut bytes, 0).ok()?;
            let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| bytes[at * 8 + byte]));
            let counts: [u64; COUNTERS] = std::array::from_fn(word);
            (sum(&counts) == word(COUNTERS)).then_some(RequestCounts(counts))
        })
    }

    /// Returns the responses by class, from 1xx to 5xx.
    pub fn responses(&self) -> &[u64] {
        &self.0[..ERRORS]
    }

    /// Returns how many instances failed: they trapped, ran out of memory or time, or could not start.
    pub fn errors(&self) -> u64 {
        self.0[ERRORS]
    }

    /// Returns the responses in each bucket of [`DURATION_BOUNDS`], and the sum of their durations.
    pub fn durations(&self) -> (&[u64], Duration) {
        (&self.0[BUCKETS..], Duration::from_micros(self.0[MICROS]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn counts_pass_through_the_file_unless_it_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let (path, counters) = (dir.path().join("requests"), Counters::default());
        let file = CountsFile::create(&path).unwrap();
        assert_eq!(RequestCounts::read(&path).unwrap().responses(), [0; 5]);
        counters.answered(StatusCode::OK, Duration::from_millis(2));
        counters.answered(StatusCode::from_u16(999).unwrap(), Duration::from_secs(60));
        counters.failed();
        file.update(&counters).await;
        let counts = RequestCounts::read(&path).unwrap();
        assert_eq!((counts.responses(), counts.errors()), (&[0, 1, 0, 0, 1][..], 1));
        let buckets = [0, 1, 0, 0, 0, 0, 0, 0, 0, 1];
        assert_eq!(counts.durations(), (&buckets[..], Duration::from_millis(60_002)));
        file.file.write_all_at(&[9], 0).unwrap();
        assert_eq!(RequestCounts::read(&path), None);
    }

    #[tokio::test]
    async fn a_server_that_ends_writes_only_new_counts() {
        let dir = tempfile::tempdir().unwrap();
        let (path, counters) = (dir.path().join("requests"), Counters::default());
        let file = CountsFile::create(&path).unwrap();
        counters.failed();
        file.update(&counters).await;
        file.file.set_len(0).unwrap();
        file.finish(&counters);
        assert_eq!(RequestCounts::read(&path), None);
        counters.failed();
        file.finish(&counters);
        assert_eq!(RequestCounts::read(&path).unwrap().errors(), 2);
    }
}
