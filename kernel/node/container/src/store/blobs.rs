//! Blobs by digest. A blob appears under its name once it is complete, verified and synced.

use super::make_private_dir;
use crate::{
    digest::{Digest, Hasher},
    error::{ImageError, Result},
    manifest::{Descriptor, check_document_size},
};
use sampan_atomic_file::{Fsync, NamedTempFile};
use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// A directory of blobs, and one of temporary files. Archives are built in one, too.
#[derive(Clone)]
pub(crate) struct Blobs {
    dir: PathBuf,
    tmp: PathBuf,
}

impl Blobs {
    /// Opens the directories `<root>/blobs/sha256` and `<root>/tmp`.
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let blobs = Self {
            dir: root.join("blobs/sha256"),
            tmp: root.join("tmp"),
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
        })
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

/// A blob that is being written. It is removed if it is dropped before a commit.
pub(crate) struct BlobWriter {
    file: NamedTempFile,
    hasher: Hasher,
    written: u64,
    dir: PathBuf,
}

impl BlobWriter {
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.write_all(bytes)
            .map_err(|error| ImageError::io("writing", self.file.path(), error))
    }

    /// Discards what was written.
    pub(crate) fn restart(&mut self) -> Result<()> {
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
    pub(crate) fn commit_as(self, expected: &Descriptor, what: &str) -> Result<()> {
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
