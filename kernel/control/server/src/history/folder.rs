//! A folder of the journal's files: appends to the newest, drops the oldest, and follows the server's key.
use super::segment;
use sampan_api::rpc::HistoryBatch;
use sampan_replica::{EncryptionKeys, KeyId};
use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Read},
    path::PathBuf,
};

/// The number of parts in which the oldest content is dropped.
const PARTS: u64 = 16;

/// Each start begins a file, so their number is bounded, too.
const MAX_FILES: usize = 256;

/// A file whose content expires is written for this long, so nothing stays longer than that beyond its time.
pub const FILE_PERIOD_MS: u64 = 3_600_000;

const EXTENSION: &str = "journal";

struct Segment {
    /// In a folder with a lifetime it is the time at which the file was begun, in milliseconds.
    number: u64,
    bytes: u64,
    key: Option<KeyId>,
}

pub struct Folder {
    pub dir: PathBuf,
    keys: EncryptionKeys,
    pub max_bytes: u64,
    lifetime_ms: Option<u64>,
    /// The oldest file is first.
    segments: VecDeque<Segment>,
    /// It writes the last segment.
    writer: Option<segment::Writer>,
    is_synced: bool,
}

impl Folder {
    pub fn new(dir: PathBuf, keys: &EncryptionKeys, max_bytes: u64, lifetime_ms: Option<u64>) -> Self {
        Folder {
            dir,
            keys: keys.clone(),
            max_bytes,
            lifetime_ms,
            segments: VecDeque::new(),
            writer: None,
            is_synced: true,
        }
    }

    pub fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:016x}.{EXTENSION}"))
    }

    /// Lists the files.
    pub fn load(&mut self) -> io::Result<()> {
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
        self.segments = segments.into();
        Ok(())
    }

    pub fn last_batch(&self) -> io::Result<Option<HistoryBatch>> {
        for segment in self.segments.iter().rev() {
            if let Some(last) = segment::batches(fs::read(self.path(segment.number))?, &self.keys).pop() {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    pub fn remove_oldest(&mut self) -> io::Result<()> {
        let Some(oldest) = self.segments.front() else {
            return Ok(());
        };
        match fs::remove_file(self.path(oldest.number)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.segments.pop_front(),
        };
        if self.segments.is_empty() {
            self.writer = None;
        }
        Ok(())
    }

    /// Removes the files whose newest content can have outlived its time.
    pub fn expire(&mut self, now_ms: u64) -> io::Result<()> {
        let Some(lifetime) = self.lifetime_ms else {
            return Ok(());
        };
        let has_expired = |segment: &Segment| now_ms.saturating_sub(segment.number) >= lifetime + FILE_PERIOD_MS;
        while self.segments.front().is_some_and(has_expired) {
            self.remove_oldest()?;
        }
        Ok(())
    }

    /// Rewrites the files that are plain or have an older key: a rotation must leave nothing that the old key opens.
    pub fn follow_key(&mut self) -> io::Result<()> {
        let key = self.keys.current();
        while let Some(at) = self.segments.iter().position(|segment| segment.key != key) {
            self.writer = None;
            let number = self.segments[at].number;
            let path = self.path(number);
            let next = path.with_extension("new");
            let mut writer = segment::Writer::create(&next, &self.keys)?;
            let batches = segment::batches(fs::read(&path).unwrap_or_default(), &self.keys);
            batches.iter().try_for_each(|batch| writer.append(batch, &[]))?;
            writer.sync()?;
            fs::rename(next, path)?;
            let bytes = writer.bytes;
            self.segments[at] = Segment { number, bytes, key };
        }
        Ok(())
    }

    /// Appends a batch with further encoded records.
    pub fn append(&mut self, batch: &HistoryBatch, records: &[u8], now_ms: u64) -> io::Result<()> {
        let begun_ms = self.segments.back().map_or(0, |last| last.number);
        let is_old = self.lifetime_ms.is_some() && now_ms.saturating_sub(begun_ms) >= FILE_PERIOD_MS;
        let mut writer = match self.writer.take() {
            Some(writer) if writer.bytes < self.max_bytes / PARTS && !is_old => writer,
            ended => {
                ended.iter().try_for_each(segment::Writer::sync)?;
                self.begin_segment(now_ms)?
            }
        };

        let appended = writer.append(batch, records);
        if let Some(last) = self.segments.back_mut() {
            last.bytes = writer.bytes;
        }
        appended?;
        (self.writer, self.is_synced) = (Some(writer), false);

        while self.bytes() > self.max_bytes || self.segments.len() > MAX_FILES {
            self.remove_oldest()?;
        }
        Ok(())
    }

    fn begin_segment(&mut self, now_ms: u64) -> io::Result<segment::Writer> {
        let next = self.segments.back().map_or(0, |last| last.number + 1);
        let number = self.lifetime_ms.map_or(next, |_| next.max(now_ms));
        let writer = segment::Writer::create(&self.path(number), &self.keys)?;
        let bytes = writer.bytes;
        let key = writer.key();
        self.segments.push_back(Segment { number, bytes, key });
        Ok(writer)
    }

    pub fn sync(&mut self) -> io::Result<()> {
        let is_synced = std::mem::replace(&mut self.is_synced, true);
        let Some(writer) = self.writer.as_ref().filter(|_| !is_synced) else {
            return Ok(());
        };
        writer.sync().inspect_err(|_| self.writer = None)
    }

    /// Opens the files from a number on, so that they can be searched while the journal goes on.
    pub fn open_files(&self, least: u64) -> Files {
        let segments = self.segments.iter().filter(|segment| segment.number >= least);
        let open = |segment: &Segment| File::open(self.path(segment.number)).ok();
        Files {
            files: segments.filter_map(open).collect(),
            keys: self.keys.clone(),
        }
    }
}

/// The open files of a folder, the oldest first.
pub struct Files {
    files: Vec<File>,
    keys: EncryptionKeys,
}

impl Files {
    /// Returns the batches, the newest first. What cannot be read is left out.
    pub fn batches(self) -> impl Iterator<Item = HistoryBatch> {
        let Files { files, keys } = self;
        files.into_iter().rev().flat_map(move |mut file| {
            let mut bytes = Vec::new();
            let _ = file.read_to_end(&mut bytes);
            segment::batches(bytes, &keys).into_iter().rev()
        })
    }
}
