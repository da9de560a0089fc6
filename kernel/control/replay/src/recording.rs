//! Reads and writes the files of recordings, whose format is in [`sampan_scheduling::recording`].
use data_encoding::HEXLOWER;
use sampan_sandbox::digest_of;
use sampan_scheduling::recording::{End, Header, Line, MAX_RECORDING_BYTES, VERSION, line};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::{
    fs::File,
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

/// The first bytes of every recording.
pub const BEGINS: &[u8] = b"{\"recording\":";

/// The content of a recording.
#[derive(Clone, Debug)]
pub struct Recording {
    pub header: Header,
    /// The changes and calls, in order.
    pub steps: Vec<Line>,
    pub end: End,
}

/// An error in reading a recording.
#[derive(Debug, thiserror::Error)]
pub enum RecordingError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is not a usable recording: {why}", path.display())]
    Unusable { path: PathBuf, why: Defect },
}

/// An error in the content of a recording.
#[derive(Debug, thiserror::Error)]
pub enum Defect {
    #[error("it is longer than {} MiB", MAX_RECORDING_BYTES >> 20)]
    TooLong,
    #[error("it is of version {0}, and this build knows version {VERSION}")]
    Version(u64),
    #[error("it is cut short: it has no last line")]
    NoLastLine,
    #[error("it is cut short: its last line is not the end of a recording")]
    NoEnd,
    #[error("it was changed: its checksum does not match")]
    Checksum,
    #[error("line {0}: {1}")]
    Syntax(usize, serde_json::Error),
    #[error("line {0}: it is neither a sync nor a place")]
    Misplaced(usize),
    #[error("it has {0} lines, and its end says {1}")]
    LineCount(usize, u64),
}

impl Recording {
    /// Reads a recording.
    ///
    /// # Errors
    /// If it cannot be read, is too long, has another version, or is damaged.
    pub fn read(path: &Path) -> Result<Self, RecordingError> {
        let io = |source| RecordingError::Io {
            path: path.to_owned(),
            source,
        };
        let mut text = Vec::new();
        let file = File::open(path).map_err(io)?;
        file.take(MAX_RECORDING_BYTES + 1).read_to_end(&mut text).map_err(io)?;
        Self::parse(&text).map_err(|why| RecordingError::Unusable {
            path: path.to_owned(),
            why,
        })
    }

    fn parse(text: &[u8]) -> Result<Self, Defect> {
        if text.len() as u64 > MAX_RECORDING_BYTES {
            return Err(Defect::TooLong);
        }

        // Checked first, since nothing else is known of another version.
        let first = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let header = version_of(first)?;

        let (before, last) = last_line(text).ok_or(Defect::NoLastLine)?;
        let Ok(Line::End(end)) = serde_json::from_slice(last) else {
            return Err(Defect::NoEnd);
        };
        if digest_of(before) != end.digest {
            return Err(Defect::Checksum);
        }

        let mut steps = Vec::new();
        let lines = before.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        for (number, line) in lines.enumerate().skip(1) {
            let line = serde_json::from_slice(line).map_err(|error| Defect::Syntax(number + 1, error))?;
            match line {
                step @ (Line::Sync(_) | Line::Place(_)) => steps.push(step),
                Line::Recording(_) | Line::End(_) => {
                    return Err(Defect::Misplaced(number + 1));
                }
            }
        }

        if steps.len() as u64 + 1 != end.lines {
            return Err(Defect::LineCount(steps.len() + 1, end.lines));
        }
        Ok(Recording { header, steps, end })
    }

    /// Returns the number of decisions.
    pub fn decisions(&self) -> u64 {
        let of = |step: &Line| match step {
            Line::Place(place) => place.answer.nodes.len() as u64,
            _ => 0,
        };
        self.steps.iter().map(of).sum()
    }
}

/// Returns the header, if its version is supported.
fn version_of(first: &[u8]) -> Result<Header, Defect> {
    #[derive(Deserialize)]
    struct Any {
        recording: Value,
    }
    let any: Any = serde_json::from_slice(first).map_err(|error| Defect::Syntax(1, error))?;
    let version = any.recording["version"].as_u64().unwrap_or_default();
    if version != u64::from(VERSION) {
        return Err(Defect::Version(version));
    }
    serde_json::from_value(any.recording).map_err(|error| Defect::Syntax(1, error))
}

/// Returns everything before the last line, and the last line.
fn last_line(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_suffix(b"\n")?;
    let place = text.iter().rposition(|byte| *byte == b'\n')?;
    text.split_at_checked(place + 1)
}

/// Writes a recording from chunks of any size.
pub struct Writer<W> {
    out: W,
    digest: Sha256,
    /// The beginning of a line that is not complete yet.
    partial: Vec<u8>,
    pub lines: u64,
    pub bytes: u64,
    pub decisions: u64,
}

impl<W: Write> Writer<W> {
    pub fn new(out: W) -> Self {
        Writer {
            out,
            digest: Sha256::new(),
            partial: Vec::new(),
            lines: 0,
            bytes: 0,
            decisions: 0,
        }
    }

    /// Adds a chunk. Lines are written when they are complete.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn push(&mut self, chunk: &[u8]) -> io::Result<()> {
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.line()?;
            }
        }
        Ok(())
    }

    fn line(&mut self) -> io::Result<()> {
        let line = std::mem::take(&mut self.partial);
        self.digest.update(&line);
        self.out.write_all(&line)?;
        self.lines += 1;
        self.bytes += line.len() as u64;
        if line.starts_with(b"{\"place\":")
            && let Ok(Line::Place(place)) = serde_json::from_slice(&line)
        {
            self.decisions += place.answer.nodes.len() as u64;
        }
        Ok(())
    }

    /// Writes the last line, and returns the inner writer.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn finish(mut self, why: &str) -> io::Result<W> {
        let digest = self.digest.finalize();
        let end = Line::End(End {
            lines: self.lines,
            digest: format!("sha256:{}", HEXLOWER.encode(&digest)),
            why: why.to_owned(),
        });
        self.out.write_all(&line(&end)?)?;
        self.out.flush()?;
        Ok(self.out)
    }
}
