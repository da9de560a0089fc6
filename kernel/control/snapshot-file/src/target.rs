//! The place of scheduled snapshots: a directory, or a prefix in S3.
use crate::{
    Listed,
    error::{BackupError, io_error},
    s3,
};
use sampan_atomic_file::{Fsync, Syncing};
use std::{
    fmt, fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

/// File extension of a snapshot while it is written.
pub const UNFINISHED: &str = "tmp";

#[derive(Clone, Debug)]
pub enum Target {
    Directory(PathBuf),
    S3(s3::Location, Box<s3::Config>),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Directory(dir) => write!(f, "{}", dir.display()),
            Target::S3(prefix, _) => write!(f, "{prefix}"),
        }
    }
}

impl Target {
    /// Lists the files whose names begin with `start`.
    pub async fn list(&self, start: &str) -> Result<Vec<Listed>, BackupError> {
        match self.clone() {
            Target::Directory(dir) => {
                let start = start.to_owned();
                blocking(move || list_files(&dir, &start).map_err(io_error(&dir))).await
            }
            Target::S3(prefix, config) => client(prefix, *config).await?.list(start).await,
        }
    }

    /// Stores what `write` writes, whole or not at all. For S3 it is gathered in memory, so that it needs no disk.
    pub async fn put(
        &self,
        name: &str,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Result<(), BackupError> {
        match self.clone() {
            Target::Directory(dir) => {
                let path = dir.join(name);
                blocking(move || write_file(&path, write).map_err(io_error(&path))).await
            }
            Target::S3(prefix, config) => {
                let client = client(prefix, *config).await?;
                let mut content = Vec::new();
                let encode = move || write(&mut content).map(|()| content).map_err(BackupError::Encoding);
                client.put(name, blocking(encode).await?).await
            }
        }
    }

    pub async fn remove(&self, name: &str) -> Result<(), BackupError> {
        match self.clone() {
            Target::Directory(dir) => {
                let path = dir.join(name);
                blocking(move || sampan_atomic_file::remove(&path).map_err(io_error(&path))).await
            }
            Target::S3(prefix, config) => client(prefix, *config).await?.delete(name).await,
        }
    }
}

/// Each operation has a client of its own, so replaced credentials need no restart.
async fn client(prefix: s3::Location, config: s3::Config) -> Result<s3::Client, BackupError> {
    blocking(move || s3::Client::new(prefix, &config)).await
}

pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, BackupError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| BackupError::Encoding(error.into()))?
}

fn list_files(dir: &Path, start: &str) -> io::Result<Vec<Listed>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // A file may be removed meanwhile.
        if name.starts_with(start)
            && let Ok(metadata) = fs::metadata(entry.path())
            && metadata.is_file()
        {
            let modified = metadata.modified()?.try_into().unwrap_or_default();
            let bytes = metadata.len();
            all.push(Listed { modified, name, bytes });
        }
    }
    Ok(all)
}

fn write_file(path: &Path, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    // Servers that share the directory must not write into one file.
    let temporary = sampan_atomic_file::create_new(&path.with_extension(UNFINISHED))?;
    let mut writer = Syncing::new(temporary.as_file());
    write(&mut writer)?;
    writer.flush()?;
    sampan_atomic_file::commit(temporary, path, Fsync::FileAndDirectory).map(drop)
}
