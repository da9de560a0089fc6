//! The file that says how far the log and the state had come. Without it, a log that has lost its end would look like one
//! whose writer had crashed earlier.
//!
//! It is written after the log's sync, and has no sync of its own: after a power failure it may be old or invalid, but it is
//! never ahead. It holds the four numbers of [`Watermark`] and their CRC-32, each as a little-endian u64.
use crate::{ReplicaConfig, write_ahead_log::Position};
use sampan_api::Revision;
use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
};

/// The file's name in the replica's directory.
pub const FILE: &str = "watermark";

/// A point that the data on disk has certainly reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Watermark {
    pub synced: Position,
    pub applied: u64,
    pub revision: Revision,
}

impl Watermark {
    /// Reads the watermark of a directory. A missing or invalid file gives zeros, which all data has reached.
    pub fn read(dir: &Path) -> Self {
        let mut words = [[0; 8]; 5];
        let read = File::open(dir.join(FILE)).and_then(|file| file.read_exact_at(words.as_flattened_mut(), 0));
        let [segment, offset, applied, revision, _] = words.map(u64::from_le_bytes);
        let synced = Position { segment, offset };
        let found = Watermark {
            synced,
            applied,
            revision,
        };
        if read.is_ok() && found.encode() == words {
            found
        } else {
            Watermark::default()
        }
    }

    fn encode(self) -> [[u8; 8]; 5] {
        let mut words = [self.synced.segment, self.synced.offset, self.applied, self.revision, 0].map(u64::to_le_bytes);
        words[4] = u64::from(crc32fast::hash(words[..4].as_flattened())).to_le_bytes();
        words
    }
}

impl ReplicaConfig {
    /// Returns whether the directory has a valid watermark. Without one, a lost end of the log goes unnoticed.
    pub fn has_watermark(&self) -> bool {
        Watermark::read(&self.dir) != Watermark::default()
    }
}

/// The writer of the file.
pub struct WatermarkFile {
    file: Option<File>,
    /// The last watermark, also if it could not be written.
    pub last: Watermark,
}

impl WatermarkFile {
    pub fn new(last: Watermark) -> Self {
        WatermarkFile { file: None, last }
    }

    /// Replaces the watermark of a directory.
    pub fn write(&mut self, dir: &Path, mark: Watermark) -> io::Result<()> {
        self.last = mark;
        let file = match self.file.take() {
            Some(file) => file,
            None => OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .open(dir.join(FILE))?,
        };
        self.file.insert(file).write_all_at(mark.encode().as_flattened(), 0)
    }
}
