//! Blobs by digest. A blob appears under its name once it is complete, verified and synced.

use super::make_private_dir;
use crate::{
    digest::{Digest, Hasher},
    error::{ImageError, Result},
    manifest::{Descriptor, check_document_size},
    reserve::{Meter, Reserve},
};
use sampan_atomic_file::{Fsync, NamedTempFile};
use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};
use tempfile::{TempDir, TempPath};
use tokio::sync::OwnedMutexGuard;

/// Stores blobs by their digests in one directory, and temporary files in another. The image store has such a pair of
/// directories, and the build of an archive creates a temporary pair.
#[derive(Clone)]
pub(crate) struct Blobs {
    dir: PathBuf,
    tmp: PathBuf,
    /// Unfinished downloads. Only a store creates this directory.
    pub(super) partial: PathBuf,
    pub(crate) reserve: Reserve,
}

impl Blobs {
    /// Opens the directories `<root>/blobs/sha256` and `<root>/tmp`.
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let blobs = Self {
            dir: root.join("blobs/sha256"),
            tmp: root.join("tmp"),
            partial: root.join("partial"),
            reserve: Reserve::default(),
        };
        make_private_dir(&blobs.dir)?;
        make_private_dir(&blobs.tmp)?;
        Ok(blobs)
    }

    pub(crate) fn path(&self, digest: &Digest) -> PathBuf {
        self.dir.join(digest.hex())
    }

    /// Returns true if a blob with this digest and size exists.
    pub(crate) fn has(&self, descriptor: &Descriptor) -> bool {
        fs::metadata(self.path(&descriptor.digest)).is_ok_and(|found| found.is_file() && found.len() == descriptor.size)
    }

    pub(crate) fn check_present(&self, descriptor: &Descriptor) -> Result<()> {
        if self.has(descriptor) {
            return Ok(());
        }
        let path = self.path(&descriptor.digest);
        match fs::metadata(&path) {
            Ok(found) => Err(ImageError::DigestMismatch {
                what: format!("blob {}", descriptor.digest),
                expected: format!("{} bytes", descriptor.size),
                actual: format!("{} bytes", found.len()),
            }),
            Err(error) => Err(self.unreadable(&path, error)),
        }
    }

    pub(crate) fn open_blob(&self, digest: &Digest) -> Result<File> {
        let path = self.path(digest);
        File::open(&path).map_err(|error| self.unreadable(&path, error))
    }

    fn unreadable(&self, path: &Path, error: io::Error) -> ImageError {
        if error.kind() == io::ErrorKind::NotFound {
            let what = format!("blob {}", path.file_name().unwrap_or_default().to_string_lossy());
            return ImageError::malformed(what, "it is missing from the store; pull or load the image again");
        }
        ImageError::io("reading", path, error)
    }

    /// Reads a manifest or config. Verifies the digest again, since disks fail.
    pub(crate) fn document(&self, digest: &Digest) -> Result<Vec<u8>> {
        let path = self.path(digest);
        let file = self.open_blob(digest)?;
        let size = file
            .metadata()
            .map_err(|error| ImageError::io("reading", &path, error))?
            .len();
        check_document_size(size, &format!("blob {digest}"))?;
        let mut bytes = Vec::with_capacity(usize::try_from(size).unwrap_or(0));
        (&file)
            .take(size)
            .read_to_end(&mut bytes)
            .map_err(|error| ImageError::io("reading", &path, error))?;
        let actual = Digest::of(&bytes);
        if actual != *digest {
            return Err(ImageError::DigestMismatch {
                what: format!("blob {}", path.display()),
                expected: digest.to_string(),
                actual: actual.to_string(),
            });
        }
        Ok(bytes)
    }

    pub(crate) fn writer(&self) -> Result<BlobWriter> {
        let file = sampan_atomic_file::create_in(&self.tmp, "blob-");
        let file = file.map_err(|error| ImageError::io("creating a file in", &self.tmp, error))?;
        Ok(BlobWriter {
            file,
            hasher: Hasher::default(),
            written: 0,
            dir: self.dir.clone(),
            meter: self.reserve.meter(&self.dir),
            download: None,
        })
    }

    /// Returns the writer of a download, with the bytes that earlier ones have left. `flight` is the lock of its digest. Blocks.
    pub(crate) fn resume(&self, blob: &Descriptor, flight: OwnedMutexGuard<()>) -> Result<BlobWriter> {
        let path = self.partial.join(blob.digest.hex());
        let failed = |error| ImageError::io("continuing the download", &path, error);
        let mut options = File::options();
        options.read(true).append(true).create(true).mode(0o600);
        let file = options.open(&path).map_err(failed)?;
        let mut file = NamedTempFile::from_parts(file, TempPath::try_from_path(&path).map_err(failed)?);
        let mut hasher = Hasher::default();
        let written = io::copy(&mut file, &mut hasher).map_err(failed)?;
        file.disable_cleanup(written > 0);
        let mut writer = BlobWriter {
            file,
            hasher,
            written,
            dir: self.dir.clone(),
            meter: self.reserve.meter(&self.dir),
            download: Some(flight),
        };
        if written > blob.size {
            writer.restart()?;
        }
        Ok(writer)
    }

    /// Creates a directory for temporary files, which is removed on drop.
    pub(crate) fn temporary_dir(&self) -> Result<TempDir> {
        let dir = tempfile::Builder::new().prefix("files-").tempdir_in(&self.tmp);
        dir.map_err(|error| ImageError::io("creating a directory in", &self.tmp, error))
    }

    /// Stores bytes. The caller leases their digest first if they must be kept.
    pub(crate) fn put(&self, bytes: &[u8]) -> Result<Digest> {
        let digest = Digest::of(bytes);
        if !self.has(&Descriptor::new("", digest, bytes.len() as u64)) {
            let mut writer = self.writer()?;
            writer.append(bytes)?;
            writer.commit(&mut |_| {})?;
        }
        Ok(digest)
    }
}

/// A blob that is being written. It is removed if it is dropped before a commit, unless it is a download that can be continued.
pub(crate) struct BlobWriter {
    file: NamedTempFile,
    hasher: Hasher,
    written: u64,
    dir: PathBuf,
    meter: Meter,
    /// The lock of a download. The writer holds it, since its thread outlives a cancelled pull.
    download: Option<OwnedMutexGuard<()>>,
}

impl BlobWriter {
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let written = self.meter.spend(bytes.len() as u64).and_then(|()| {
            let written = self.write_all(bytes);
            written.map_err(|error| ImageError::io("writing", self.file.path(), error))
        });
        // A download that has filled the disk frees its space.
        self.file.disable_cleanup(self.download.is_some() && written.is_ok());
        written
    }

    /// Discards what was written.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.file.disable_cleanup(false);
        let file = self.file.as_file_mut();
        let emptied = file.set_len(0).and_then(|()| file.seek(SeekFrom::Start(0)));
        emptied.map_err(|error| ImageError::io("emptying", self.file.path(), error))?;
        self.hasher = Hasher::default();
        self.written = 0;
        Ok(())
    }

    /// Stores the written bytes under their digest. Calls `lease` with it before the blob appears.
    pub(crate) fn commit(self, lease: &mut dyn FnMut(Digest)) -> Result<(Digest, u64)> {
        let digest = self.hasher.finish();
        lease(digest);
        place(self.file, &self.dir, &digest)?;
        Ok((digest, self.written))
    }

    /// Stores the written bytes if they match the descriptor; `what` names them in errors.
    pub(crate) fn commit_as(mut self, expected: &Descriptor, what: &str) -> Result<()> {
        self.file.disable_cleanup(false);
        let actual = self.hasher.finish();
        if actual != expected.digest || self.written != expected.size {
            let differs = actual != expected.digest && self.written == expected.size;
            let (expected, actual) = if differs {
                (expected.digest.to_string(), actual.to_string())
            } else {
                (format!("{} bytes", expected.size), format!("{} bytes", self.written))
            };
            return Err(ImageError::DigestMismatch {
                what: what.to_owned(),
                expected,
                actual,
            });
        }
        place(self.file, &self.dir, &actual)
    }
}

impl Write for BlobWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        self.written += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn place(file: NamedTempFile, dir: &Path, digest: &Digest) -> Result<()> {
    let path = dir.join(digest.hex());
    let placed = sampan_atomic_file::commit(file, &path, Fsync::FileAndDirectory);
    placed
        .map(drop)
        .map_err(|error| ImageError::io("placing", &path, error))
}
