//! The forms of a snapshot file: a checkpoint, which may be compressed with zstd, and then encrypted with age. The first bytes
//! tell them apart.
//!
//! The cluster's keys precede the compressed checkpoint in a skippable frame (RFC 8878, 3.1.2), so `age -d | zstd -d` gives a
//! plain checkpoint. Keeps the invariant B1 of `docs/internals/backup.md`.
use crate::{
    ClusterKeys, Encryption, Identities,
    error::{BackupError, invalid, io_error},
};
use sampan_state::{CheckpointError, Decoder, Header, Store};
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Cursor, Read, Write},
    path::{Path, PathBuf},
};

const AGE: &[u8] = b"age-encryption.org/";
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const KEYS: &[u8] = &[0x53, 0x2a, 0x4d, 0x18];

/// The first bytes of files that may be taken for a snapshot, with the advice.
const OTHERS: [(&[u8], &str); 3] = [
    (
        b"-----BEGIN AGE",
        "it is in age's text format: decrypt it with `age -d` first",
    ),
    (
        &[0x1f, 0x8b],
        "it is compressed with gzip: unpack it with `gunzip` first",
    ),
    (
        b"SAMPCKP2",
        "it is the encrypted checkpoint of a server: start that server, and run `sampan snapshot save`",
    ),
];

const MAX_KEYS_BYTES: u32 = 8 << 20;
const CHUNK_BYTES: usize = 1 << 20;

/// Writes the bytes of a checkpoint in one of the forms.
pub enum Encoder<W: Write> {
    Plain(W),
    Compressed(zstd::Encoder<'static, W>),
    Encrypted(zstd::Encoder<'static, age::stream::StreamWriter<W>>),
}

impl<W: Write> Encoder<W> {
    pub fn compressed(out: W) -> io::Result<Self> {
        zstd::Encoder::new(out, zstd::DEFAULT_COMPRESSION_LEVEL).map(Encoder::Compressed)
    }

    /// `keys` is empty, or from [`ClusterKeys::encode`].
    pub fn encrypted(out: W, encryption: &Encryption, keys: &[u8]) -> io::Result<Self> {
        let mut out = encryption.encrypt(out)?;
        if !keys.is_empty() {
            let length = u32::try_from(keys.len()).map_err(io::Error::other)?;
            out.write_all(&[KEYS, &length.to_le_bytes(), keys].concat())?;
        }
        zstd::Encoder::new(out, zstd::DEFAULT_COMPRESSION_LEVEL).map(Encoder::Encrypted)
    }

    pub fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Encoder::Plain(out) => out.write_all(bytes),
            Encoder::Compressed(out) => out.write_all(bytes),
            Encoder::Encrypted(out) => out.write_all(bytes),
        }
    }

    /// Writes the end of the file, and flushes it.
    pub fn finish(self) -> io::Result<()> {
        match self {
            Encoder::Plain(mut out) => out.flush(),
            Encoder::Compressed(out) => out.finish()?.flush(),
            Encoder::Encrypted(out) => out.finish()?.finish()?.flush(),
        }
    }
}

/// The verified content of a snapshot file.
pub struct SnapshotFile {
    pub path: PathBuf,
    /// Size of the file.
    pub bytes: u64,
    pub is_encrypted: bool,
    pub keys: Option<ClusterKeys>,
    pub header: Header,
    pub store: Store,
}

impl SnapshotFile {
    /// Reads a whole file.
    ///
    /// # Errors
    /// If it cannot be read or decrypted, is cut short, or was changed.
    pub fn open(path: &Path, identities: &Identities) -> Result<Self, BackupError> {
        let metadata = fs::metadata(path).map_err(io_error(path))?;
        if !metadata.is_file() {
            return Err(BackupError::NoFile(path.to_owned()));
        }
        Self::read(
            path,
            File::open(path).map_err(io_error(path))?,
            metadata.len(),
            identities,
        )
    }

    /// As [`SnapshotFile::open`], for content from elsewhere. `path` names it in errors.
    pub fn read(path: &Path, input: impl Read, bytes: u64, identities: &Identities) -> Result<Self, BackupError> {
        let unusable = |reason| BackupError::Unusable {
            path: path.to_owned(),
            reason,
        };
        let failed = |error: io::Error| match error.kind() {
            _ if error.raw_os_error().is_some() => io_error(path)(error),
            io::ErrorKind::UnexpectedEof => unusable(CheckpointError::CutShort),
            _ => unusable(CheckpointError::Damaged(error.to_string())),
        };
        let (mut start, mut input) = peek(input).map_err(failed)?;
        let is_encrypted = start.starts_with(AGE);
        if is_encrypted {
            (start, input) = peek(identities.decrypt(path, BufReader::new(input))?).map_err(failed)?;
        }
        if let Some((_, advice)) = OTHERS.into_iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(invalid(path, advice));
        }
        let frame = start.starts_with(KEYS).then(|| read_frame(&mut input));
        let frame = frame.transpose().map_err(failed)?;
        if frame.is_some() || start.starts_with(ZSTD) {
            input = Box::new(zstd::Decoder::new(input).map_err(failed)?);
        }
        let (mut input, mut decoder) = (BufReader::with_capacity(CHUNK_BYTES, input), Decoder::default());
        while !input.fill_buf().map_err(failed)?.is_empty() {
            decoder.push(input.buffer()).map_err(unusable)?;
            input.consume(input.buffer().len());
        }
        let (store, header) = decoder.finish().map_err(unusable)?;
        Ok(SnapshotFile {
            path: path.to_owned(),
            bytes,
            is_encrypted,
            keys: frame
                .as_deref()
                .map(ClusterKeys::decode)
                .transpose()
                .map_err(unusable)?,
            header,
            store,
        })
    }
}

/// Returns the first bytes, and a reader that still has them.
fn peek<'a>(mut input: impl Read + 'a) -> io::Result<(Vec<u8>, Box<dyn Read + 'a>)> {
    let mut start = Vec::new();
    input.by_ref().take(AGE.len() as u64).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

/// Returns the content of the skippable frame.
fn read_frame(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut header = [0; 8];
    input.read_exact(&mut header)?;
    let [_, _, _, _, length @ ..] = header;
    let length = u32::from_le_bytes(length);
    if length > MAX_KEYS_BYTES {
        return Err(io::Error::other(format!("its keys would have {length} bytes")));
    }
    let mut content = vec![0; length as usize];
    input.read_exact(&mut content)?;
    Ok(content)
}
