//! The log on disk: segments of records. Each batch is one record, and each record one `fdatasync`.
//!
//! Keeps the invariant S4 of `docs/internals/state.md`.
#[cfg(test)]
pub mod faults;
mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod record;
mod scan;
#[cfg(test)]
mod tests;

pub use file::is_full;
pub use scan::Scan;

use crate::{
    EncryptionKeys, OpenError,
    encryption::{Cipher, HEADER_BYTES, OVERHEAD},
    io_error,
};
use prost::Message;
use record::{FRAME, HEADER, MAGIC, aligned};
use sampan_metrics::{Distribution, SECONDS};
use sampan_state::Persisted;
use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Instant,
};

static SYNC_TIME: Distribution<0> = Distribution::new(
    "sampan_log_sync_seconds",
    "Time to sync a record of the log",
    [],
    SECONDS,
);

/// A segment larger than this is closed.
const MAX_SEGMENT_BYTES: u64 = 16 << 20;

/// Zeros behind the last record that ordinary writes leave unused. They are in the segment's file, because space that was
/// freed for the log would go to the process that has filled the disk.
pub const RESERVE_BYTES: u64 = 2 << 20;

/// A batch larger than this is split into one record for each entry.
const SPLIT_BYTES: u64 = 32 << 20;

/// A place in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub segment: u64,
    pub offset: u64,
}

struct Segment {
    path: PathBuf,
    number: u64,
    /// The index of its last entry.
    last_index: u64,
    /// The end of its last record, and the position of the next one.
    bytes: u64,
}

impl Segment {
    fn end(&self) -> Position {
        Position {
            segment: self.number,
            offset: self.bytes,
        }
    }

    fn empty(dir: &Path, number: u64) -> Self {
        Segment {
            path: dir.join(format!("{number:016x}.log")),
            number,
            last_index: 0,
            bytes: HEADER,
        }
    }
}

/// The log in a directory.
pub struct Segments {
    dir: PathBuf,
    file: File,
    keys: EncryptionKeys,
    /// That of the current segment.
    cipher: Option<Cipher>,
    /// End of the zeros written ahead.
    zeroed: u64,
    /// Number of the next record.
    next: u64,
    /// A write or a sync has failed. The content on disk is unknown then, and another sync might wrongly succeed.
    failed: bool,
    /// A record found no room on a file system that can lack it even for reserved space. Part of it may be behind the last
    /// record, so the next attempt must go to the same place.
    unfinished: bool,
    /// Entries of a large batch that are on disk while the rest has no room.
    written: usize,
    current: Segment,
    /// Size above which the current segment is closed.
    max_bytes: u64,
    /// Closed segments, oldest first.
    ended: Vec<Segment>,
}

impl Segments {
    /// Opens a log that has been read, for writing.
    ///
    /// # Errors
    /// If it is damaged, or cannot be written.
    pub fn open(dir: &Path, scan: Scan) -> Result<Self, OpenError> {
        let Scan {
            damage,
            ended,
            mut current,
            mut content,
            keys,
            mut cipher,
            is_torn,
            next,
        } = scan;
        if let Some(damage) = damage {
            return Err(damage.into());
        }
        if is_torn {
            tracing::warn!(path = %current.path.display(), offset = current.bytes, "a torn record at the end of the log was cut");
        }

        if content == MAGIC {
            (content, cipher) = record::begin(&keys).map_err(io_error(&current.path))?;
            current.bytes = content.len() as u64;
        }

        // Nothing may build on the last records before they are certainly on disk. A torn tail is cut off for good; it was
        // never acknowledged.
        let (file, zeroed) = file::rewrite(&current.path, &content, RESERVE_BYTES).map_err(io_error(&current.path))?;
        Ok(Segments {
            dir: dir.to_owned(),
            file,
            keys,
            cipher,
            zeroed,
            next: next.unwrap_or(1),
            failed: false,
            unfinished: false,
            written: 0,
            current,
            max_bytes: MAX_SEGMENT_BYTES,
            ended,
        })
    }

    /// Ensures that a record of this size can be written without allocating more disk space.
    ///
    /// # Errors
    /// If the disk is full ([`is_full`]), nothing has changed. After any other error the log must not be used.
    pub fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        if self.failed {
            return Err(io::Error::other("a write or a sync failed before"));
        }
        if self.is_reserved(bytes) {
            return Ok(());
        }
        let size = size_of_record(bytes);
        match self.grow(size) {
            // Without room for a new segment, this one goes on.
            Err(error) if is_full(&error) && self.current.bytes + size <= self.zeroed => Ok(()),
            grown => self.note_failure(grown),
        }
    }

    /// Returns whether [`Segments::reserve`] has nothing to write.
    pub fn is_reserved(&self, bytes: u64) -> bool {
        !self.is_complete() && self.current.bytes + size_of_record(bytes) <= self.zeroed
    }

    /// Returns whether the next record belongs into a new segment.
    fn is_complete(&self) -> bool {
        let has_old_key = self.cipher.as_ref().map(|cipher| cipher.id) != self.keys.current();
        (self.current.bytes > self.max_bytes || has_old_key) && !self.unfinished
    }

    /// Lets the next record begin a new segment if the current one is larger than this, so that it can be removed.
    pub fn end_segment_above(&mut self, bytes: u64) {
        if self.current.bytes > bytes {
            self.max_bytes = bytes;
        }
    }

    /// Makes room for a record in this segment, or begins a new one.
    fn grow(&mut self, size: u64) -> io::Result<()> {
        #[cfg(test)]
        faults::grow(&self.dir)?;
        if !self.is_complete() {
            self.zeroed = file::extend(&self.file, self.zeroed, self.current.bytes + size)?;
            return Ok(());
        }
        let (header, cipher) = record::begin(&self.keys)?;
        let mut segment = Segment::empty(&self.dir, self.current.number + 1);
        segment.bytes = header.len() as u64;
        let created = file::create(&segment.path, &header, size.max(RESERVE_BYTES))?;
        // Zeros that stay only waste space.
        let _ = self.file.set_len(self.current.bytes);
        (self.file, self.zeroed) = created;
        self.cipher = cipher;
        self.max_bytes = MAX_SEGMENT_BYTES;
        self.ended.push(std::mem::replace(&mut self.current, segment));
        Ok(())
    }

    /// Records a failure, after which the log accepts no writes. A full disk does not count as a failure.
    fn note_failure(&mut self, done: io::Result<()>) -> io::Result<()> {
        done.map_err(|error| {
            if is_full(&error) {
                return error;
            }
            self.failed = true;
            io::Error::other(format!("{}: {error}", self.current.path.display()))
        })
    }

    /// Writes a record and waits until it is on disk. A very large batch becomes several records.
    ///
    /// # Errors
    /// If the disk is full ([`is_full`]), nothing else may be written before the same record. After any other error the log
    /// must not be used: the content on disk is unknown.
    pub fn append(&mut self, record: &Persisted) -> io::Result<()> {
        if record.entries.len() < 2 || record.encoded_len() as u64 <= SPLIT_BYTES {
            return self.append_one(record);
        }
        // After a full disk the batch resumes at the entry that failed. A shorter record written over an unfinished one would
        // leave the tail of that one on disk, which looks like damage.
        for entry in record.entries.iter().skip(self.written) {
            // A record must not mark entries as committed that come after it.
            let mut hard_state = record.hard_state.clone();
            if let Some(state) = &mut hard_state {
                state.commit = state.commit.min(entry.index);
            }
            self.append_one(&Persisted {
                entries: vec![entry.clone()],
                hard_state,
            })?;
            self.written += 1;
        }
        if let Some(state) = &record.hard_state
            && record.entries.last().is_some_and(|last| last.index < state.commit)
        {
            self.append_one(&Persisted {
                entries: Vec::new(),
                hard_state: Some(state.clone()),
            })?;
        }
        self.written = 0;
        Ok(())
    }

    fn append_one(&mut self, record: &Persisted) -> io::Result<()> {
        self.reserve(record.encoded_len() as u64)?;
        let bytes = record::encode(self.next, record, self.cipher.as_ref())?;
        self.unfinished = true;
        let written = self.write(&bytes);
        self.note_failure(written)?;
        self.unfinished = false;
        self.next += 1;
        self.current.bytes += bytes.len() as u64;
        if let Some(entry) = record.entries.last() {
            self.current.last_index = self.current.last_index.max(entry.index);
        }
        Ok(())
    }

    /// Writes behind the last record, and syncs it.
    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.current.bytes)?;
        #[cfg(test)]
        faults::sync(&self.dir, bytes.len())?;
        let started = Instant::now();
        self.file.sync_data()?;
        SYNC_TIME.time([], started.elapsed());
        Ok(())
    }

    /// Removes segments whose entries are all in a checkpoint.
    pub fn forget(&mut self, checkpoint_index: u64) {
        // The last record has the term and the vote, which no checkpoint has.
        if self.current.bytes <= HEADER_BYTES as u64 {
            return;
        }
        while self
            .ended
            .first()
            .is_some_and(|segment| segment.last_index <= checkpoint_index)
        {
            let segment = self.ended.remove(0);
            if let Err(error) = std::fs::remove_file(&segment.path) {
                tracing::warn!(path = %segment.path.display(), %error, "an old segment of the log cannot be removed");
            }
        }
    }

    /// Returns the end of the last record that is on disk.
    pub fn end(&self) -> Position {
        self.current.end()
    }

    /// Returns the size of all segments.
    pub fn bytes(&self) -> u64 {
        self.ended
            .iter()
            .chain([&self.current])
            .map(|segment| segment.bytes)
            .sum()
    }
}

/// Returns the space that a record with a payload of this size needs, with the zeros that end the log.
fn size_of_record(payload: u64) -> u64 {
    aligned(FRAME + payload + OVERHEAD as u64) + 8
}
