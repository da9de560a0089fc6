//! The format of a file of the journal: a header, and then frames that each hold a batch.
//!
//! A frame has the length of its content (4 bytes), the CRC-32 of the content (4), and the content. In an encrypted file the
//! header is that of the replica's files, and each content is sealed with the number of its frame.
use prost::Message;
use sampan_api::rpc::HistoryBatch;
use sampan_replica::{
    EncryptionKeys, KeyId,
    encryption::{Cipher, HEADER_BYTES},
};
use std::{fs::File, io, io::Write, os::unix::fs::OpenOptionsExt, path::Path};

const PLAIN: &[u8; 8] = b"SAMPHIS1";
const ENCRYPTED: &[u8; 8] = b"SAMPHIE1";

/// The length and the checksum of a frame.
const FRAME_BYTES: usize = 8;

/// A file that this process has begun. No file is continued after a restart, since its end may be torn.
pub struct Writer {
    file: File,
    cipher: Option<Cipher>,
    frames: u64,
    pub bytes: u64,
}

impl Writer {
    /// Begins a file under the current key, and replaces one that has the path.
    pub fn create(path: &Path, keys: &EncryptionKeys) -> io::Result<Self> {
        let (header, cipher) = keys.create(ENCRYPTED)?.unzip();
        let header = header.unwrap_or_else(|| PLAIN.to_vec());
        let mut options = File::options();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
        file.write_all(&header)?;
        Ok(Writer {
            file,
            cipher,
            frames: 0,
            bytes: header.len() as u64,
        })
    }

    pub fn key(&self) -> Option<KeyId> {
        self.cipher.as_ref().map(|cipher| cipher.id)
    }

    /// Appends a frame with a batch and further encoded records. After an error the file must not be continued.
    pub fn append(&mut self, batch: &HistoryBatch, records: &[u8]) -> io::Result<()> {
        let mut frame = vec![0; FRAME_BYTES];
        batch.encode(&mut frame).map_err(io::Error::other)?;
        frame.extend_from_slice(records);
        if let Some(cipher) = &self.cipher {
            cipher.seal(self.frames, &mut frame, FRAME_BYTES)?;
        }
        let (head, content) = frame.split_at_mut(FRAME_BYTES);
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        head.copy_from_slice([length, crc32fast::hash(content)].map(u32::to_le_bytes).as_flattened());
        self.frames += 1;
        self.bytes += frame.len() as u64;
        self.file.write_all(&frame)
    }

    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Returns the batches of a file up to the first damaged frame. A file of another format, or whose key is missing, has none.
pub fn batches(mut file: Vec<u8>, keys: &EncryptionKeys) -> Vec<HistoryBatch> {
    let (header, cipher) = match keys.open(&file) {
        _ if file.starts_with(PLAIN) => (PLAIN.len(), None),
        Ok(Some(cipher)) if file.starts_with(ENCRYPTED) => (HEADER_BYTES, Some(cipher)),
        _ => return Vec::new(),
    };
    let mut rest = &mut file[header..];
    let mut found = Vec::new();
    while let Some((content, later)) = next_frame(rest) {
        let plain = match &cipher {
            Some(cipher) => cipher.open(found.len() as u64, content),
            None => Some(&*content),
        };
        let Some(Ok(batch)) = plain.map(HistoryBatch::decode) else {
            break;
        };
        found.push(batch);
        rest = later;
    }
    found
}

/// Returns the content of the first frame if it is intact, and the bytes after it.
fn next_frame(bytes: &mut [u8]) -> Option<(&mut [u8], &mut [u8])> {
    let (length, bytes) = bytes.split_first_chunk_mut()?;
    let (checksum, bytes) = bytes.split_first_chunk_mut()?;
    let (content, later) = bytes.split_at_mut_checked(u32::from_le_bytes(*length) as usize)?;
    // A power cut can leave zeros, whose checksum would be right.
    let is_intact = !content.is_empty() && crc32fast::hash(content) == u32::from_le_bytes(*checksum);
    is_intact.then_some((content, later))
}
