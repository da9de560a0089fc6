//! Checkpoints on disk: files named by the log index they include, written to a temporary file and renamed.
//!
//! An encrypted one has the header of [`crate::encryption`], and then the plain one in frames of one size, each sealed by itself.
use crate::{
    Damage, EncryptionKeys, OpenError,
    encryption::{HEADER_BYTES, OVERHEAD},
    io_error,
};
use bytes::Bytes;
use sampan_api::framing::{Batch, Splitter};
use sampan_state::{CheckpointError, CheckpointItem, Decoder, Header, Loader, Store, encode_checkpoint};
use std::{
    fs::{File, OpenOptions},
    io::{self, Read, Seek, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    thread::{Builder, JoinHandle},
};

/// Number of checkpoints to keep: the newest, and the one before in case it is damaged.
const CHECKPOINTS_KEPT: usize = 2;

/// File extensions: of checkpoints, and of those being written or received.
const CHECKPOINT: &str = "checkpoint";
pub const WRITTEN: &str = "tmp";
const RECEIVED: &str = "received";

/// The magic of an encrypted checkpoint. Builds without encryption refuse it as newer.
const ENCRYPTED: &[u8; 8] = b"SAMPCKP2";

/// Plain bytes in each frame but the last. It is part of the format.
const FRAME_BYTES: usize = 256 << 10;

/// Why a checkpoint cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
}

/// Result of writing a checkpoint.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    /// Index of the oldest checkpoint kept. The log must reach back to it, or that checkpoint would be useless.
    pub oldest: u64,
    pub bytes: u64,
}

/// Reads the newest checkpoint in an existing directory, if there is one, and its size in bytes.
///
/// # Errors
/// If it cannot be read. An older one is not used instead, since the log may no longer reach back to it.
pub fn newest(dir: &Path, keys: &EncryptionKeys) -> Result<Option<(Store, Header, u64)>, OpenError> {
    clean(dir).map_err(io_error(dir))?;
    // An earlier process may have ended between the rename of a checkpoint and its sync. The log goes on from here, so a power
    // failure must not undo the rename.
    sampan_atomic_file::sync_dir(dir).map_err(io_error(dir))?;
    files(dir, CHECKPOINT)
        .map_err(io_error(dir))?
        .pop()
        .map(|path| open(path, keys))
        .transpose()
}

/// Reads the newest checkpoint that is not damaged.
pub fn newest_intact(dir: &Path, keys: &EncryptionKeys) -> Result<Option<(Store, Header, u64)>, OpenError> {
    let mut all = files(dir, CHECKPOINT)
        .map_err(io_error(dir))?
        .into_iter()
        .rev()
        .map(|path| open(path, keys));
    all.find(|read| !matches!(read, Err(OpenError::Damaged(_)))).transpose()
}

fn open(path: PathBuf, keys: &EncryptionKeys) -> Result<(Store, Header, u64), OpenError> {
    match read(&path, keys) {
        Ok(read) => Ok(read),
        Err(ReadError::Io(error)) => Err(Damage::of_read(&path, error)?.into()),
        Err(ReadError::Checkpoint(CheckpointError::Newer)) => Err(OpenError::Version {
            path,
            what: super::NEWER.to_owned(),
        }),
        Err(ReadError::Checkpoint(reason)) => Err(Damage::Checkpoint { path, reason }.into()),
    }
}

/// Reads a checkpoint and returns its size, without holding the encoded file in memory.
///
/// # Errors
/// If it cannot be read, is incomplete, or was changed.
pub fn read(path: &Path, keys: &EncryptionKeys) -> Result<(Store, Header, u64), ReadError> {
    let mut loader = Loader::default();
    let decode = |batch: Batch| Vec::from_iter(CheckpointItem::decode_all(batch));
    let (bytes, loaded) =
        sampan_tasks::pipeline::run(|send| split(path, keys, send), decode, |items| loader.extend(items))?;
    let bytes = loaded.map_err(ReadError::Checkpoint).and(bytes)?;
    let (store, header) = loader.finish()?;
    Ok((store, header, bytes))
}

/// Decrypts and verifies a checkpoint, sends its records while they are taken, and returns its size.
fn split(path: &Path, keys: &EncryptionKeys, send: &mut dyn FnMut(Batch) -> bool) -> Result<u64, ReadError> {
    let mut file = File::open(path)?;
    let mut splitter = Splitter::default();
    let mut frame = Vec::with_capacity(FRAME_BYTES + OVERHEAD);
    (&file).take(HEADER_BYTES as u64).read_to_end(&mut frame)?;
    let changed = |part: &str| CheckpointError::Damaged(format!("{part} has changed or is cut short"));
    let cipher = if frame.starts_with(ENCRYPTED) {
        Some(keys.open(&frame)?.ok_or_else(|| changed("its header"))?)
    } else {
        file.rewind()?;
        None
    };
    for number in 0.. {
        frame.clear();
        if (&file).take((FRAME_BYTES + OVERHEAD) as u64).read_to_end(&mut frame)? == 0 {
            break;
        }
        let batch = splitter.push(match &cipher {
            Some(cipher) => cipher.open(number, &mut frame).ok_or_else(|| changed("a frame"))?,
            None => &frame,
        })?;
        if !send(batch) {
            break;
        }
    }
    splitter.finish()?;
    Ok(file.stream_position()?)
}

/// Writes a checkpoint and removes those that are no longer needed.
///
/// # Errors
/// If it cannot be written; existing checkpoints stay.
pub fn write(dir: &Path, header: &Header, store: &Store, keys: &EncryptionKeys) -> io::Result<Written> {
    let bytes = save(dir, header.index, encode_checkpoint(header, store).map(Ok), keys)?;
    prune(dir, bytes)
}

/// Writes a checkpoint, and then removes all others.
pub fn replace_all(dir: &Path, header: &Header, store: &Store, keys: &EncryptionKeys) -> io::Result<()> {
    let path = path_of(dir, header.index);
    save(dir, header.index, encode_checkpoint(header, store).map(Ok), keys)?;
    let mut others = files(dir, CHECKPOINT)?.into_iter().filter(|other| *other != path);
    others.try_for_each(std::fs::remove_file)?;
    sampan_atomic_file::sync_dir(dir)
}

/// Writes the encoded checkpoint of an index atomically, and returns its size.
///
/// # Errors
/// If it cannot be written; an existing file stays.
pub fn save(
    dir: &Path,
    index: u64,
    chunks: impl Iterator<Item = io::Result<Vec<u8>>>,
    keys: &EncryptionKeys,
) -> io::Result<u64> {
    let path = path_of(dir, index);
    let aside = path.with_extension(WRITTEN);
    let written = write_file(&aside, chunks, keys);
    let saved = written.and_then(|bytes| sampan_atomic_file::rename(&aside, &path).map(|()| bytes));
    saved.inspect_err(|_| drop(std::fs::remove_file(&aside)))
}

/// A received file, removed on drop unless it becomes a checkpoint.
pub struct TempFile {
    path: PathBuf,
    bytes: u64,
}

impl Drop for TempFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Decodes a checkpoint from a stream while writing it to a temporary file, so it is on disk when it has been read.
///
/// # Errors
/// If it is incomplete, was changed, or the disk is full; the file is removed then.
pub fn receive(
    dir: &Path,
    chunks: impl Iterator<Item = Bytes>,
    keys: &EncryptionKeys,
) -> Result<(Store, Header, TempFile), ReadError> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let mut aside = TempFile {
        path: dir.join(format!("{number:016x}.{RECEIVED}")),
        bytes: 0,
    };
    let mut decoder = Decoder::default();
    let chunks = chunks.map(|chunk| {
        decoder.push(&chunk)?;
        Ok::<_, ReadError>(chunk)
    });
    aside.bytes = write_file(&aside.path, chunks, keys)?;
    let (store, header) = decoder.finish()?;
    Ok((store, header, aside))
}

/// Makes a received file the newest checkpoint.
///
/// # Errors
/// If the directory cannot be written. This may be tried again.
pub fn adopt(dir: &Path, aside: &mut TempFile, index: u64) -> io::Result<Written> {
    // An earlier attempt may have renamed the file, which then must not be removed on drop.
    if !aside.path.as_os_str().is_empty() {
        sampan_atomic_file::rename(&aside.path, &path_of(dir, index))?;
        aside.path.clear();
    }
    prune(dir, aside.bytes)
}

/// Writes and syncs a new file, and returns its size.
fn write_file<P: AsRef<[u8]>, E: From<io::Error>>(
    path: &Path,
    chunks: impl Iterator<Item = Result<P, E>>,
    keys: &EncryptionKeys,
) -> Result<u64, E> {
    let mut options = OpenOptions::new();
    // The file exists before its key is chosen, so a look at the directory shows each key that is still needed.
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let (header, cipher) = keys.create(ENCRYPTED)?.unzip();
    file.write_all(&header.unwrap_or_default())?;

    let mut number = 0;
    let mut writer = sampan_atomic_file::Syncing::new(&file);
    let mut flush = |frame: &mut Vec<u8>| {
        if let Some(cipher) = &cipher {
            cipher.seal(number, frame, 0)?;
        }
        number += 1;
        writer.write_all(frame).map(|()| frame.clear())
    };

    let mut frame = Vec::with_capacity(FRAME_BYTES + OVERHEAD);
    for chunk in chunks {
        let chunk = chunk?;
        let mut rest = chunk.as_ref();
        while let Some((part, more)) = rest.split_at_checked(FRAME_BYTES - frame.len()) {
            frame.extend_from_slice(part);
            flush(&mut frame)?;
            rest = more;
        }
        frame.extend_from_slice(rest);
    }
    flush(&mut frame)?;

    writer.flush()?;
    file.sync_all()?;
    Ok(file.stream_position()?)
}

/// Returns the path of a checkpoint by its index.
fn path_of(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{index:016x}.{CHECKPOINT}"))
}

/// Removes old checkpoints after one of this size was written.
fn prune(dir: &Path, bytes: u64) -> io::Result<Written> {
    let mut kept = files(dir, CHECKPOINT)?;
    let old = kept.len().saturating_sub(CHECKPOINTS_KEPT);
    for old in kept.drain(..old) {
        match std::fs::remove_file(old) {
            // Another writer may have removed it at the same time.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    let number = |path: &PathBuf| u64::from_str_radix(path.file_stem()?.to_str()?, 16).ok();
    Ok(Written {
        oldest: kept.first().and_then(number).unwrap_or_default(),
        bytes,
    })
}

/// Removes files that an earlier process was writing or receiving.
fn clean(dir: &Path) -> io::Result<()> {
    let left = files(dir, WRITTEN)?.into_iter().chain(files(dir, RECEIVED)?);
    left.into_iter().try_for_each(std::fs::remove_file)
}

/// Returns the files with an extension, sorted by name: checkpoints, oldest first.
fn files(dir: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|its| its == extension) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Writes checkpoints in a background thread, one at a time. Dropping it waits for the thread.
#[derive(Default)]
pub struct Background {
    running: Option<JoinHandle<io::Result<Written>>>,
}

impl Background {
    pub fn is_busy(&self) -> bool {
        self.running.is_some()
    }

    /// Starts the thread.
    pub fn start(&mut self, dir: &Path, header: Header, store: Store, keys: &EncryptionKeys) -> io::Result<()> {
        let dir = dir.to_owned();
        let keys = keys.clone();
        let write = move || write(&dir, &header, &store, &keys);
        self.running = Some(Builder::new().name("checkpoint".to_owned()).spawn(write)?);
        Ok(())
    }

    /// Returns the result of the thread once it has ended.
    pub fn finished(&mut self) -> Option<io::Result<Written>> {
        let thread = self.running.take_if(|thread| thread.is_finished())?;
        Some(
            thread
                .join()
                .unwrap_or_else(|_| Err(io::Error::other("the thread panicked"))),
        )
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(thread) = self.running.take() {
            let _ = thread.join();
        }
    }
}
