//! The framing of checkpoints, in which servers also send their state to clients. `sampan-state` defines the records.
//!
//! Format: the magic, then records, each a length (u32, little-endian) and a protobuf message; a record of length 0 ends
//! them, and the CRC-32 of all before it follows. The first record is the header, which may be empty.
use bytes::{Buf, Bytes, BytesMut};
use prost::Message;

const MAGIC: &[u8; 8] = b"SAMPCKP1";

/// Maximum size of a record in bytes; the largest are blobs.
const MAX_RECORD_BYTES: usize = 1 << 29;

/// Bytes after the end are counted for the error up to this number.
const MAX_TRAILING_BYTES: usize = 1 << 20;

/// An error in reading a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    #[error("it is not a checkpoint of this version")]
    NotACheckpoint,
    #[error("it was written by a newer build of sampan: install that, or a later one, on this machine")]
    Newer,
    #[error("it is cut short")]
    CutShort,
    #[error("it is damaged: {0}")]
    Damaged(String),
}

/// Frames records. The results of its calls, in their order, are the checkpoint.
pub struct Framer {
    crc: crc32fast::Hasher,
}

impl Framer {
    /// Returns the framer, and the bytes up to the end of the header.
    pub fn begin(header: &impl Message) -> (Self, Vec<u8>) {
        let mut crc = crc32fast::Hasher::new();
        crc.update(MAGIC);
        let mut framer = Framer { crc };
        let header = framer.message(header);
        (framer, [&MAGIC[..], &header[..]].concat())
    }

    /// Encodes and frames a record.
    pub fn message(&mut self, record: &impl Message) -> Vec<u8> {
        let length = record.encoded_len();
        let mut bytes = Vec::with_capacity(4 + length);
        bytes.extend(prefix(length));
        // Writing to memory cannot fail.
        let _ = record.encode(&mut bytes);
        self.crc.update(&bytes);
        bytes
    }

    /// Frames records that are encoded already.
    pub fn encoded(&mut self, records: &[Bytes]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(records.iter().map(|record| 4 + record.len()).sum());
        for record in records {
            bytes.extend(prefix(record.len()));
            bytes.extend_from_slice(record);
        }
        self.crc.update(&bytes);
        bytes
    }

    /// Returns the bytes after the last record.
    pub fn end(&self) -> Vec<u8> {
        let mut crc = self.crc.clone();
        crc.update(&prefix(0));
        [prefix(0), crc.finalize().to_le_bytes()].concat()
    }
}

fn prefix(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes()
}

/// Consecutive records without their lengths. They share a buffer, and only [`Splitter::finish`] verifies them.
#[derive(Default)]
pub struct Batch {
    /// The first record of the checkpoint, if it is among them.
    pub header: Option<Bytes>,
    pub records: Vec<Bytes>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Expected {
    #[default]
    Magic,
    Header,
    Record,
    Checksum,
}

/// Splits a checkpoint into records as its chunks arrive, so that it is never in memory as a whole.
#[derive(Default)]
pub struct Splitter {
    /// Bytes that were received and are no complete record yet.
    rest: BytesMut,
    crc: crc32fast::Hasher,
    expected: Expected,
}

impl Splitter {
    /// Returns the records that the next bytes complete.
    ///
    /// # Errors
    /// If they cannot be part of a checkpoint; the splitter must be dropped then.
    pub fn push(&mut self, chunk: &[u8]) -> Result<Batch, CheckpointError> {
        self.rest.extend_from_slice(chunk);
        if self.expected == Expected::Magic {
            self.take_magic()?;
        }
        let mut batch = Batch::default();
        while matches!(self.expected, Expected::Header | Expected::Record)
            && let Some(record) = self.take_record()?
        {
            match self.expected {
                Expected::Header => (batch.header, self.expected) = (Some(record), Expected::Record),
                _ if record.is_empty() => self.expected = Expected::Checksum,
                _ => batch.records.push(record),
            }
        }
        if self.expected == Expected::Checksum && self.rest.len() > MAX_TRAILING_BYTES {
            return Err(CheckpointError::Damaged("other data follows its end".to_owned()));
        }
        Ok(batch)
    }

    /// Verifies the checkpoint after its last chunk, and returns its checksum.
    ///
    /// # Errors
    /// If it is incomplete or damaged.
    pub fn finish(&self) -> Result<u32, CheckpointError> {
        if self.expected == Expected::Magic && (self.rest.is_empty() || !MAGIC.starts_with(&self.rest)) {
            return Err(CheckpointError::NotACheckpoint);
        }
        let (Expected::Checksum, Some((stored, more))) = (self.expected, self.rest.split_first_chunk::<4>()) else {
            return Err(CheckpointError::CutShort);
        };
        let crc = self.crc.clone().finalize();
        if *stored != crc.to_le_bytes() {
            return Err(CheckpointError::Damaged("its checksum does not match".to_owned()));
        }
        match more.len() {
            0 => Ok(crc),
            more => Err(CheckpointError::Damaged(format!("{more} bytes follow its end"))),
        }
    }

    fn take_magic(&mut self) -> Result<(), CheckpointError> {
        let Some(magic) = self.rest.first_chunk::<8>() else {
            return Ok(());
        };
        if magic.starts_with(b"SAMPCKP") && magic > MAGIC {
            return Err(CheckpointError::Newer);
        }
        if magic != MAGIC {
            return Err(CheckpointError::NotACheckpoint);
        }
        self.crc.update(MAGIC);
        self.rest.advance(MAGIC.len());
        self.expected = Expected::Header;
        Ok(())
    }

    /// Returns the next record if it is complete.
    fn take_record(&mut self) -> Result<Option<Bytes>, CheckpointError> {
        let Some(length) = self.rest.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        if length > MAX_RECORD_BYTES {
            return Err(CheckpointError::Damaged(format!("a record would have {length} bytes")));
        }
        let Some(framed) = self.rest.get(..4 + length) else {
            return Ok(None);
        };
        self.crc.update(framed);
        self.rest.advance(4);
        Ok(Some(self.rest.split_to(length).freeze()))
    }
}

/// Verifies the checksum of a checkpoint without storing or decoding it.
#[derive(Default)]
pub struct ChecksumVerifier {
    crc: crc32fast::Hasher,
    /// The last four bytes so far: in the end they are the checksum.
    last: Vec<u8>,
    bytes: u64,
}

impl ChecksumVerifier {
    /// Processes the next bytes.
    pub fn push(&mut self, chunk: &[u8]) {
        self.bytes += chunk.len() as u64;
        self.last.extend_from_slice(chunk);
        let before = self.last.len().saturating_sub(4);
        self.crc.update(&self.last[..before]);
        self.last.drain(..before);
    }

    /// Ends the checkpoint and returns its size in bytes.
    ///
    /// # Errors
    /// If it is incomplete or damaged.
    pub fn finish(self) -> Result<u64, CheckpointError> {
        if self.bytes <= (MAGIC.len() + 8) as u64 {
            return Err(CheckpointError::CutShort);
        }
        if self.last == self.crc.finalize().to_le_bytes() {
            Ok(self.bytes)
        } else {
            Err(CheckpointError::Damaged("its checksum does not match".to_owned()))
        }
    }
}
