//! The forms of a snapshot file: a checkpoint, which may be compressed with zstd, and then encrypted with age. The first bytes
//! tell them apart.
//!
//! The cluster's keys precede the compressed checkpoint in a skippable frame (RFC 8878, 3.1.2), so `age -d | zstd -d` gives a
//! plain checkpoint. Keeps the invariant B1 of `docs/internals/backup.md`.
use crate::{
    ClusterKeys, Contents, Encryption, Identities,
    contents::{Section, Summary},
    error::{BackupError, failed, invalid, io_error, unusable},
};
use sampan_api::framing::{Batch, Framer, Splitter};
use sampan_state::{CheckpointError, CheckpointItem, Header, Loader, Store};
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Cursor, Read, Seek, Write},
    iter,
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
const CHUNK_BYTES: usize = 256 << 10;

/// Writes the bytes of a checkpoint in one of the forms.
pub enum Encoder<W: Write> {
    Plain(W),
    Encrypted(Box<zstd::Encoder<'static, age::stream::StreamWriter<W>>>),
}

impl<W: Write> Encoder<W> {
    /// `keys` is empty, or from [`ClusterKeys::encode`].
    pub fn encrypted(out: W, encryption: &Encryption, keys: &[u8]) -> io::Result<Self> {
        let mut out = encryption.encrypt(out)?;
        if !keys.is_empty() {
            let length = u32::try_from(keys.len()).map_err(io::Error::other)?;
            out.write_all(&[KEYS, &length.to_le_bytes(), keys].concat())?;
        }
        let out = zstd::Encoder::new(out, zstd::DEFAULT_COMPRESSION_LEVEL)?;
        Ok(Encoder::Encrypted(Box::new(out)))
    }

    pub fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Encoder::Plain(out) => out.write_all(bytes),
            Encoder::Encrypted(out) => out.write_all(bytes),
        }
    }

    /// Writes the end of the file, and flushes it.
    pub fn finish(self) -> io::Result<()> {
        match self {
            Encoder::Plain(mut out) => out.flush(),
            Encoder::Encrypted(out) => out.finish()?.finish()?.flush(),
        }
    }
}

/// The decrypted bytes of a file, which can be read again.
trait Rereadable: Read + Seek + Send + Sync {}

impl<T: Read + Seek + Send + Sync> Rereadable for T {}

/// A verified snapshot file. Its state is not in memory: each use reads the records again.
pub struct SnapshotFile {
    pub path: PathBuf,
    pub is_encrypted: bool,
    pub keys: Option<ClusterKeys>,
    pub contents: Contents,
    sections: Vec<(Section, usize)>,
    source: Box<dyn Rereadable>,
    checksum: Option<u32>,
}

impl SnapshotFile {
    /// Verifies a whole file.
    ///
    /// # Errors
    /// If it cannot be read or decrypted, is cut short, or was changed.
    pub fn open(path: &Path, identities: &Identities) -> Result<Self, BackupError> {
        let (file, bytes) = open_file(path)?;
        Self::verify(path, Box::new(file), bytes, identities)
    }

    /// As [`SnapshotFile::open`], for content from elsewhere. `path` names it in errors.
    pub fn read(path: &Path, content: Vec<u8>, identities: &Identities) -> Result<Self, BackupError> {
        let bytes = content.len() as u64;
        Self::verify(path, Box::new(Cursor::new(content)), bytes, identities)
    }

    fn verify(
        path: &Path,
        source: Box<dyn Rereadable>,
        bytes: u64,
        identities: &Identities,
    ) -> Result<Self, BackupError> {
        let (mut source, is_encrypted) = decrypted(path, source, identities)?;
        let mut records = Records::open(path, &mut *source, None)?;
        let mut summary = Summary::default();
        let split = |send: &mut dyn FnMut(Batch) -> bool| -> Result<(), BackupError> {
            while records.next_batch()?.is_some_and(&mut *send) {}
            Ok(())
        };
        let append = |next: Result<Summary, CheckpointError>| next.map(|next| summary.append(next));
        let (split, decoded) = sampan_tasks::pipeline::run(split, Summary::of, append).map_err(io_error(path))?;
        decoded.map_err(unusable(path)).and(split)?;
        let keys = records.keys.as_deref().map(ClusterKeys::decode);
        let checksum = records.checksum;
        drop(records);
        Ok(SnapshotFile {
            path: path.to_owned(),
            is_encrypted,
            keys: keys.transpose().map_err(unusable(path))?,
            contents: summary.contents(bytes),
            sections: summary.sections,
            source,
            checksum,
        })
    }

    /// Returns the chunks of a checkpoint for another cluster: the header, the objects of the resources that `keep` accepts,
    /// and the blobs. The results of idempotency keys belong to the old cluster. No record is decoded.
    ///
    /// # Errors
    /// If the file cannot be read again, or has changed. The last chunk may still be an error.
    pub fn copy<'a>(
        &'a mut self,
        header: &'a Header,
        keep: fn(&str) -> bool,
    ) -> Result<impl Iterator<Item = Result<Vec<u8>, BackupError>> + 'a, BackupError> {
        let mut records = Some(Records::open(&self.path, &mut *self.source, self.checksum)?);
        let mut are_kept = self.sections.iter().flat_map(move |(section, count)| {
            let is_kept = match section {
                Section::Objects(resource) => keep(resource),
                Section::Blobs => true,
                Section::Responses => false,
            };
            iter::repeat_n(is_kept, *count)
        });
        let (mut framer, first) = Framer::begin(header);
        let rest = iter::from_fn(move || match records.as_mut()?.next_batch() {
            Ok(Some(mut batch)) => {
                batch.records.retain(|_| are_kept.next() == Some(true));
                Some(Ok(framer.encoded(&batch.records)))
            }
            end => {
                records = None;
                Some(end.map(|_| framer.end()))
            }
        });
        Ok(iter::once(Ok(first)).chain(rest))
    }
}

/// Reads the state of a snapshot file into memory, and verifies it in the same pass.
///
/// # Errors
/// As [`SnapshotFile::open`].
pub fn load_state(path: &Path, identities: &Identities) -> Result<Store, BackupError> {
    let (mut source, _) = decrypted(path, Box::new(open_file(path)?.0), identities)?;
    let mut records = Records::open(path, &mut *source, None)?;
    let mut loader = Loader::default();
    while let Some(batch) = records.next_batch()? {
        loader
            .extend(CheckpointItem::decode_all(batch))
            .map_err(unusable(path))?;
    }
    Ok(loader.finish().map_err(unusable(path))?.0)
}

/// Returns a regular file and its size.
fn open_file(path: &Path) -> Result<(File, u64), BackupError> {
    let metadata = fs::metadata(path).map_err(io_error(path))?;
    if !metadata.is_file() {
        return Err(BackupError::NoFile(path.to_owned()));
    }
    Ok((File::open(path).map_err(io_error(path))?, metadata.len()))
}

/// One pass over the records of a decrypted file.
struct Records<'a> {
    path: &'a Path,
    keys: Option<Vec<u8>>,
    input: BufReader<Box<dyn Read + Send + 'a>>,
    splitter: Splitter,
    /// The checksum that the first pass finds at its end, and that later ones must find.
    checksum: Option<u32>,
}

impl<'a> Records<'a> {
    fn open(path: &'a Path, source: &'a mut dyn Rereadable, checksum: Option<u32>) -> Result<Self, BackupError> {
        let start = peek(source).map_err(failed(path))?;
        if let Some((_, advice)) = OTHERS.into_iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(invalid(path, advice));
        }
        let mut input: Box<dyn Read + Send + 'a> = Box::new(source);
        let keys = start.starts_with(KEYS).then(|| read_frame(&mut input));
        let keys = keys.transpose().map_err(failed(path))?;
        if keys.is_some() || start.starts_with(ZSTD) {
            input = Box::new(zstd::Decoder::new(input).map_err(failed(path))?);
        }
        Ok(Records {
            path,
            keys,
            input: BufReader::with_capacity(CHUNK_BYTES, input),
            splitter: Splitter::default(),
            checksum,
        })
    }

    /// Returns the next records; `None` at the end of an intact file.
    fn next_batch(&mut self) -> Result<Option<Batch>, BackupError> {
        let length = self.input.fill_buf().map_err(failed(self.path))?.len();
        if length > 0 {
            let batch = self.splitter.push(self.input.buffer());
            self.input.consume(length);
            return batch.map(Some).map_err(unusable(self.path));
        }
        let checksum = self.splitter.finish().map_err(unusable(self.path))?;
        if *self.checksum.get_or_insert(checksum) != checksum {
            return Err(invalid(self.path, "it has changed while it was read: try again"));
        }
        Ok(None)
    }
}

/// Returns the decrypted bytes, and whether they were encrypted.
fn decrypted(
    path: &Path,
    mut source: Box<dyn Rereadable>,
    identities: &Identities,
) -> Result<(Box<dyn Rereadable>, bool), BackupError> {
    let start = peek(&mut *source).map_err(failed(path))?;
    if start.is_empty() {
        return Err(BackupError::Empty(path.to_owned()));
    }
    if start.starts_with(AGE) {
        // The content is compressed, and a passphrase would take another second for each use.
        let content = identities.decrypt(path, BufReader::new(source))?;
        return Ok((Box::new(Cursor::new(content)), true));
    }
    if [AGE, ZSTD, KEYS].iter().any(|magic| magic.starts_with(&start)) {
        return Err(unusable(path)(CheckpointError::CutShort));
    }
    Ok((source, false))
}

/// Returns the first bytes, and leaves the source at its beginning.
fn peek(source: &mut dyn Rereadable) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    source.rewind()?;
    Read::take(&mut *source, AGE.len() as u64).read_to_end(&mut start)?;
    source.rewind()?;
    Ok(start)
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
