//! The files of the journal: appends the changes of the state, keeps the files within their bounds, and searches them.
use super::{batch::Batch, namespaces::NamespaceStarts, segment};
use sampan_api::{
    Key, Revision,
    rpc::{HistoryBatch, HistoryRecord, HistoryResponse, Period, history_request::About},
};
use sampan_replica::{EncryptionKeys, KeyId};
use sampan_state::Snapshot;
use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Read},
    path::PathBuf,
    time::{Duration, Instant},
};

/// The bound of all files together, and the number of parts in which the oldest records are dropped.
const MAX_BYTES: u64 = 32 << 20;
const PARTS: u64 = 16;

/// Each start begins a file, so their number is bounded, too.
const MAX_FILES: usize = 256;

/// With less free space the journal removes its files, so that the log has all of it.
const MIN_FREE_BYTES: u64 = 128 << 20;

/// A batch ends with the first revision that takes it beyond this size.
const BATCH_BYTES: usize = 64 << 10;

/// A power cut costs the changes of this time, unless the log still has them.
const SYNC_INTERVAL: Duration = Duration::from_secs(10);

const EXTENSION: &str = "journal";

struct Segment {
    number: u64,
    bytes: u64,
    key: Option<KeyId>,
}

pub struct Journal {
    dir: PathBuf,
    keys: EncryptionKeys,
    max_bytes: u64,
    min_free_bytes: u64,
    /// The oldest file is first. `None` until the directory is read.
    segments: Option<VecDeque<Segment>>,
    /// It writes the last segment.
    writer: Option<segment::Writer>,
    /// The last revision that was recorded or given up.
    revision: Revision,
    /// The time of the first write since the last sync.
    unsynced: Option<Instant>,
    problem: Option<String>,
}

impl Journal {
    pub fn new(dir: PathBuf, keys: EncryptionKeys) -> Self {
        Journal {
            dir,
            keys,
            max_bytes: MAX_BYTES,
            min_free_bytes: MIN_FREE_BYTES,
            segments: None,
            writer: None,
            revision: 0,
            unsynced: None,
            problem: None,
        }
    }

    /// Records the changes that a state has beyond the journal. After an error they are tried again while the state keeps them.
    pub fn catch_up(&mut self, state: &Snapshot, must_sync: bool) {
        let problem = self.write(state, must_sync).err().map(|error| error.to_string());
        if let Some(problem) = &problem {
            self.writer = None;
            if self.problem.is_none() {
                tracing::warn!(dir = %self.dir.display(), "the history of objects is not recorded: {problem}");
            }
        }
        self.problem = problem;
    }

    fn write(&mut self, state: &Snapshot, must_sync: bool) -> io::Result<()> {
        if self.segments.is_none() {
            self.segments = Some(self.load()?);
        }
        self.give_way()?;
        self.follow_key()?;
        // The batches name their revisions, so a reader sees what the state had dropped already.
        let mut after = self.revision.max(state.compacted());
        let events = state.since(after).unwrap_or_default();
        let mut batch = Batch::default();
        let mut revisions = events.chunk_by(|one, next| one.revision == next.revision).peekable();
        while let Some(events) = revisions.next() {
            events.iter().try_for_each(|event| batch.add(event))?;
            if batch.records.len() >= BATCH_BYTES || revisions.peek().is_none() {
                batch.head.after = std::mem::replace(&mut after, batch.head.revision);
                self.append(&std::mem::take(&mut batch.head), &batch.records)?;
                batch.records.clear();
            }
        }
        let is_due = |since: &mut Instant| must_sync || since.elapsed() >= SYNC_INTERVAL;
        match (self.unsynced.take_if(is_due), &self.writer) {
            (Some(_), Some(writer)) => writer.sync(),
            _ => Ok(()),
        }
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:016x}.{EXTENSION}"))
    }

    /// Lists the files, and finds the revision at which the newest ends.
    fn load(&mut self) -> io::Result<VecDeque<Segment>> {
        sampan_tls::files::private_dir(&self.dir)?;
        let mut segments = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let number = path
                .file_stem()
                .and_then(|stem| u64::from_str_radix(stem.to_str()?, 16).ok());
            if let Some(number) = number.filter(|number| path == self.path(*number)) {
                let bytes = fs::metadata(&path)?.len();
                let key = KeyId::of_file(&path);
                segments.push(Segment { number, bytes, key });
            } else if number.is_some() {
                // A rewrite under a new key was interrupted.
                fs::remove_file(path)?;
            }
        }
        segments.sort_by_key(|segment| segment.number);
        for segment in segments.iter().rev() {
            if let Some(last) = segment::batches(fs::read(self.path(segment.number))?, &self.keys).pop() {
                self.revision = last.revision;
                break;
            }
        }
        Ok(segments.into())
    }

    /// Removes the oldest files while the disk is nearly full.
    fn give_way(&mut self) -> io::Result<()> {
        loop {
            let system = rustix::fs::statvfs(&self.dir)?;
            if system.f_bavail.saturating_mul(system.f_frsize) >= self.min_free_bytes {
                return Ok(());
            }
            if !self.remove_oldest()? {
                let least = self.min_free_bytes >> 20;
                return Err(io::Error::other(format!("the disk has less than {least} MiB free")));
            }
        }
    }

    /// Returns whether there was a file.
    fn remove_oldest(&mut self) -> io::Result<bool> {
        let segments = self.segments.get_or_insert_default();
        let Some(oldest) = segments.pop_front() else {
            return Ok(false);
        };
        if segments.is_empty() {
            self.writer = None;
        }
        match fs::remove_file(self.path(oldest.number)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(true),
        }
    }

    /// Rewrites the files that are plain or have an older key: a rotation must leave nothing that the old key opens.
    fn follow_key(&mut self) -> io::Result<()> {
        let key = self.keys.current();
        let is_outdated = |segment: &Segment| segment.key != key;
        while let Some(at) = self.segments.iter().flatten().position(is_outdated) {
            self.writer = None;
            let number = self.segments.get_or_insert_default()[at].number;
            let path = self.path(number);
            let next = self.path(number).with_extension("new");
            let mut writer = segment::Writer::create(&next, &self.keys)?;
            let batches = segment::batches(fs::read(&path).unwrap_or_default(), &self.keys);
            batches.iter().try_for_each(|batch| writer.append(batch, &[]))?;
            writer.sync()?;
            fs::rename(next, path)?;
            let bytes = writer.bytes;
            self.segments.get_or_insert_default()[at] = Segment { number, bytes, key };
        }
        Ok(())
    }

    fn append(&mut self, batch: &HistoryBatch, records: &[u8]) -> io::Result<()> {
        let mut writer = match self.writer.take() {
            Some(writer) if writer.bytes < self.max_bytes / PARTS => writer,
            _ => self.begin_segment()?,
        };
        let appended = writer.append(batch, records);
        let segments = self.segments.get_or_insert_default();
        segments
            .back_mut()
            .into_iter()
            .for_each(|last| last.bytes = writer.bytes);
        appended?;
        (self.writer, self.revision) = (Some(writer), batch.revision);
        self.unsynced.get_or_insert_with(Instant::now);
        while self.is_too_large() {
            self.remove_oldest()?;
        }
        Ok(())
    }

    fn is_too_large(&self) -> bool {
        let sizes = || self.segments.iter().flatten().map(|segment| segment.bytes);
        sizes().sum::<u64>() > self.max_bytes || sizes().count() > MAX_FILES
    }

    fn begin_segment(&mut self) -> io::Result<segment::Writer> {
        let number = self
            .segments
            .iter()
            .flatten()
            .next_back()
            .map_or(0, |last| last.number + 1);
        let writer = segment::Writer::create(&self.path(number), &self.keys)?;
        let bytes = writer.bytes;
        let key = writer.key();
        self.segments
            .get_or_insert_default()
            .push_back(Segment { number, bytes, key });
        Ok(writer)
    }

    /// Opens all files, so that they can be searched while the journal goes on.
    pub fn open_files(&self) -> Files {
        let open = |segment: &Segment| File::open(self.path(segment.number)).ok();
        Files {
            files: self.segments.iter().flatten().filter_map(open).collect(),
            keys: self.keys.clone(),
            problem: self.problem.clone(),
        }
    }
}

pub struct Query<'a> {
    pub about: &'a About,
    pub limit: usize,
    /// The state that the reader's rights are from.
    pub state: &'a Snapshot,
    /// Its second argument is true if the object was in an earlier namespace than today's of that name.
    pub is_readable: &'a dyn Fn(&Key, bool) -> bool,
}

impl Query<'_> {
    fn selects(&self, record: &HistoryRecord, namespaces: &NamespaceStarts) -> bool {
        let is_about = match self.about {
            About::Key(key) => record.key.as_ref() == Some(key),
            About::Plugin(name) => record.origin.as_ref().is_some_and(|origin| origin.plugin == *name),
        };
        let is_readable = |key: Key| (self.is_readable)(&key, namespaces.precedes(record, &key.namespace, self.state));
        // A later record may be from a later namespace.
        is_about
            && record.revision <= self.state.revision()
            && record.key.as_ref().is_some_and(|key| is_readable(key.into()))
    }
}

/// The open files of a journal, the oldest first.
pub struct Files {
    files: Vec<File>,
    keys: EncryptionKeys,
    problem: Option<String>,
}

impl Files {
    pub fn read(self, query: &Query<'_>) -> HistoryResponse {
        let mut response = HistoryResponse {
            problem: self.problem.unwrap_or_default(),
            ..HistoryResponse::default()
        };
        let mut namespaces = NamespaceStarts::default();
        let mut next = None;
        // The newest come first, so the start of a namespace is known before the records that precede it.
        for mut file in self.files.into_iter().rev() {
            let mut bytes = Vec::new();
            // What cannot be read shows as a gap.
            let _ = file.read_to_end(&mut bytes);
            for batch in segment::batches(bytes, &self.keys).into_iter().rev() {
                let period = batch.period.unwrap_or_default();
                response.since_ms = period.from_ms;
                if let Some((after, to_ms)) = next.replace((batch.after, period.from_ms))
                    && batch.revision < after
                {
                    let from_ms = period.to_ms;
                    response.gaps.push(Period { from_ms, to_ms });
                }

                for record in batch.records.into_iter().rev() {
                    namespaces.note(&record);
                    if response.has_more || !query.selects(&record, &namespaces) {
                        continue;
                    }
                    response.has_more = response.records.len() == query.limit;
                    response.records.extend((!response.has_more).then_some(record));
                }
            }
        }

        response.records.reverse();
        response.gaps.reverse();
        response
    }
}

#[cfg(test)]
mod tests;
