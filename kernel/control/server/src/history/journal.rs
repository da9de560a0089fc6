//! Writes the changes of the state to the journal's folders, and makes room for the log on a full disk.
use super::{
    batch::Batch,
    folder::{FILE_PERIOD_MS, Files, Folder},
    retention::LIFETIME_MS,
};
use sampan_api::{
    Revision,
    rpc::{HistoryRecord, history_record::Action},
};
use sampan_replica::EncryptionKeys;
use sampan_state::Snapshot;
use std::{io, mem::take, path::Path};

/// The bounds of the folders. Deleted objects have their own, so that frequent changes cannot push them out.
const RECORDS_BYTES: u64 = 32 << 20;
const CHANGED_BYTES: u64 = 32 << 20;
const DELETED_BYTES: u64 = 128 << 20;

/// With less free space the journal pauses, so that the log has all of it.
pub const MIN_FREE_BYTES: u64 = 128 << 20;

/// If the log has found no room for this long, the journal removes files until the disk has that much.
const LOG_TIMEOUT_MS: u64 = 30_000;
const LOG_ROOM_BYTES: u64 = 16 << 20;

/// The log grows in steps of megabytes, so less than this is of no use to it.
const USEFUL_BYTES: u64 = 2 << 20;

/// A batch ends with the first revision that takes it beyond this size.
const BATCH_BYTES: usize = 64 << 10;

/// A power cut costs the changes of this time, unless the log still has them.
const SYNC_INTERVAL_MS: u64 = 10_000;

/// What the journal knows of its server, besides the state.
#[derive(Clone, Copy, Default)]
pub struct Circumstances {
    pub now_ms: u64,
    pub is_log_stuck: bool,
    pub must_sync: bool,
}

pub struct Journal {
    records: Folder,
    changed: Folder,
    deleted: Folder,
    keys: EncryptionKeys,
    free_bytes: fn(&Path) -> io::Result<u64>,
    useful_bytes: u64,
    is_loaded: bool,
    /// The last revision that was recorded or given up.
    revision: Revision,
    synced_ms: u64,
    /// The time since which the log lacks room.
    stuck_ms: Option<u64>,
    /// Why nothing is recorded now.
    pub problem: Option<String>,
}

fn free_bytes(dir: &Path) -> io::Result<u64> {
    let system = rustix::fs::statvfs(dir)?;
    Ok(system.f_bavail.saturating_mul(system.f_frsize))
}

impl Journal {
    pub fn new(dir: &Path, keys: &EncryptionKeys) -> Self {
        Journal {
            records: Folder::new(dir.to_owned(), keys, RECORDS_BYTES, None),
            changed: Folder::new(dir.join("changed"), keys, CHANGED_BYTES, Some(LIFETIME_MS)),
            deleted: Folder::new(dir.join("deleted"), keys, DELETED_BYTES, Some(LIFETIME_MS)),
            keys: keys.clone(),
            free_bytes,
            useful_bytes: USEFUL_BYTES,
            is_loaded: false,
            revision: 0,
            synced_ms: 0,
            stuck_ms: None,
            problem: None,
        }
    }

    /// Returns the folders, each before the one that it lies in.
    fn folders(&mut self) -> [&mut Folder; 3] {
        [&mut self.changed, &mut self.deleted, &mut self.records]
    }

    /// Records the changes that a state has beyond the journal. After an error they are tried again while the state keeps them.
    pub fn catch_up(&mut self, state: &Snapshot, now: Circumstances) {
        let written = self.maintain(now).and_then(|()| self.write(state, now));
        let problem = written.err().map(|error| error.to_string());
        if let Some(problem) = problem.as_ref().filter(|_| self.problem.is_none()) {
            tracing::warn!(dir = %self.records.dir.display(), "the history of objects is not recorded: {problem}");
        }
        self.problem = problem;
    }

    /// Does what must also happen during a pause, and fails if the journal has to pause.
    fn maintain(&mut self, now: Circumstances) -> io::Result<()> {
        if !self.is_loaded {
            self.folders().into_iter().rev().try_for_each(Folder::load)?;
            self.revision = self.records.last_batch()?.map_or(0, |last| last.revision);
            self.is_loaded = true;
        }
        for folder in self.folders() {
            folder.expire(now.now_ms)?;
        }

        let has_room = (self.free_bytes)(&self.records.dir)? >= MIN_FREE_BYTES;
        self.stuck_ms = (now.is_log_stuck && !has_room).then(|| self.stuck_ms.unwrap_or(now.now_ms));
        if self.stuck_ms.is_some_and(|since| now.now_ms >= since + LOG_TIMEOUT_MS) {
            self.give_way()?;
        }

        self.folders().into_iter().try_for_each(Folder::follow_key)?;
        if has_room {
            return Ok(());
        }
        let least = MIN_FREE_BYTES >> 20;
        Err(io::Error::other(format!("the disk has less than {least} MiB free")))
    }

    /// Removes the oldest files until the log has room, or the rest is of no use to it.
    fn give_way(&mut self) -> io::Result<()> {
        loop {
            let held: u64 = self.folders().iter().map(|folder| folder.bytes()).sum();
            if held < self.useful_bytes || (self.free_bytes)(&self.records.dir)? >= LOG_ROOM_BYTES {
                return Ok(());
            }
            let largest = self.folders().into_iter().rev().max_by_key(|folder| folder.bytes());
            largest.map_or(Ok(()), Folder::remove_oldest)?;
        }
    }

    fn write(&mut self, state: &Snapshot, now: Circumstances) -> io::Result<()> {
        // The batches name their revisions, so a reader sees what the state had dropped already.
        let mut after = self.revision.max(state.compacted());
        let events = state.since(after).unwrap_or_default();
        let mut batch = Batch::new(self.keys.current().is_some());
        let mut revisions = events.chunk_by(|one, next| one.revision == next.revision).peekable();
        while let Some(events) = revisions.next() {
            for event in events {
                batch.add(event)?;
                if batch.kept_bytes >= BATCH_BYTES {
                    self.keep(&mut batch, now.now_ms)?;
                }
            }
            if batch.records.len() >= BATCH_BYTES || revisions.peek().is_none() {
                self.keep(&mut batch, now.now_ms)?;
                batch.head.after = std::mem::replace(&mut after, batch.head.revision);
                self.records
                    .append(&take(&mut batch.head), &batch.records, now.now_ms)?;
                self.revision = after;
                batch.records.clear();
            }
        }

        if now.must_sync || now.now_ms.abs_diff(self.synced_ms) >= SYNC_INTERVAL_MS {
            self.synced_ms = now.now_ms;
            self.folders().into_iter().try_for_each(Folder::sync)?;
        }
        Ok(())
    }

    /// Writes the objects of a batch. They precede their records, so a crash leaves no record without its object.
    fn keep(&mut self, batch: &mut Batch, now_ms: u64) -> io::Result<()> {
        batch.kept_bytes = 0;
        let changed = (&mut self.changed, take(&mut batch.changed));
        let deleted = (&mut self.deleted, take(&mut batch.deleted));
        for (folder, kept) in [changed, deleted] {
            if !kept.objects.is_empty() {
                folder.append(&kept, &[], now_ms)?;
            }
        }
        Ok(())
    }

    pub fn open_records(&self) -> Files {
        self.records.open_files(0)
    }

    /// Opens the files that may have the object of a record, and those of later records of its sort.
    pub fn open_kept(&self, record: &HistoryRecord) -> Files {
        let is_change = record.action() == Action::Changed;
        let folder = if is_change { &self.changed } else { &self.deleted };
        // The second period allows for the difference between the leader's clock and this server's.
        folder.open_files(record.time_ms.saturating_sub(2 * FILE_PERIOD_MS))
    }
}

#[cfg(test)]
mod tests;
