//! Buckets in one file of redb. A write is on disk when it returns. Several processes may use the file at once: they take
//! turns by file locks, which end with their process.
use super::{Change, Error, PAGE_KEYS, Page};
use parking_lot::Mutex;
use redb::{
    ConcurrencyMode, Database, ReadOnlyTable, ReadableDatabase, ReadableTable, Table, TableDefinition,
    backends::FileBackend,
};
use rustix::fs::{Mode, OFlags, fsync, open, openat};
use sha2::{Digest, Sha256};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

const FILE: &str = "key-value.redb";

/// Bytes of redb's cache. Linux caches the file too.
const CACHE_BYTES: usize = 4 << 20;

/// A bucket's name, a hash of the key, and the key. The hash is the cursor of lists, for which WASI has only a number.
type Key = (&'static str, u64, &'static str);
type Value = &'static [u8];

/// The name has the version of the format.
const ENTRIES: TableDefinition<'_, Key, Value> = TableDefinition::new("entries-1");

pub(super) fn hash(key: &str) -> u64 {
    let digest = Sha256::digest(key);
    digest.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn row<'a>(bucket: &'a str, key: &'a str) -> (&'a str, u64, &'a str) {
    (bucket, hash(key), key)
}

pub(crate) struct Embedded {
    directory: PathBuf,
    database: Mutex<Option<Arc<Database>>>,
    /// Writers wait here, where they hold no thread.
    writer: tokio::sync::Mutex<()>,
}

impl Embedded {
    pub fn new(directory: &Path) -> Self {
        Embedded {
            directory: directory.to_owned(),
            database: Mutex::default(),
            writer: tokio::sync::Mutex::default(),
        }
    }

    fn open(&self) -> Result<Database, redb::Error> {
        sampan_atomic_file::private_dir(&self.directory)?;
        // A container that mounts the same volume can replace the directory or the file by a link.
        let flags = OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = open(&self.directory, flags | OFlags::DIRECTORY, Mode::empty()).map_err(io::Error::from)?;
        let file = openat(
            &directory,
            FILE,
            flags | OFlags::RDWR | OFlags::CREATE,
            Mode::RUSR | Mode::WUSR,
        );
        let file = file.and_then(|file| fsync(&directory).map(|()| file));
        let database = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .set_concurrency_mode(ConcurrencyMode::MultiWriter)
            .create_with_backend(FileBackend::new(file.map_err(io::Error::from)?.into()))?;
        if database.begin_read()?.open_table(ENTRIES).is_err() {
            let transaction = database.begin_write()?;
            transaction.open_table(ENTRIES)?;
            transaction.commit()?;
        }
        Ok(database)
    }

    fn database(&self) -> Result<Arc<Database>, redb::Error> {
        let mut database = self.database.lock();
        match &*database {
            Some(open) => Ok(open.clone()),
            None => Ok(database.insert(Arc::new(self.open()?)).clone()),
        }
    }

    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Database) -> Result<T, redb::Error> + Send + 'static,
    ) -> Result<T, Error> {
        let own = self.clone();
        let done = sampan_tasks::spawn_blocking(move || {
            // After an I/O error, such as a full disk, redb refuses all work until the file is opened again.
            work(&*own.database()?).inspect_err(|_| *own.database.lock() = None)
        });
        let failed = |error: &dyn std::fmt::Display| Error::Other(format!("the file {FILE} cannot be used: {error}"));
        done.await
            .map_err(|error| failed(&error))?
            .map_err(|error| failed(&error))
    }

    async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&ReadOnlyTable<Key, Value>) -> redb::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        self.blocking(|database| Ok(work(&database.begin_read()?.open_table(ENTRIES)?)?))
            .await
    }

    async fn commit<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Table<'_, Key, Value>) -> redb::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let _turn = self.writer.lock().await;
        self.blocking(|database| {
            let transaction = database.begin_write()?;
            let result = work(&mut transaction.open_table(ENTRIES)?)?;
            transaction.commit()?;
            Ok(result)
        })
        .await
    }

    pub async fn get(self: &Arc<Self>, bucket: Arc<str>, key: String) -> Result<Option<Vec<u8>>, Error> {
        self.read(move |table| Ok(table.get(row(&bucket, &key))?.map(|value| value.value().to_vec())))
            .await
    }

    pub async fn exists(self: &Arc<Self>, bucket: Arc<str>, key: String) -> Result<bool, Error> {
        self.read(move |table| Ok(table.get(row(&bucket, &key))?.is_some()))
            .await
    }

    pub async fn keys(self: &Arc<Self>, bucket: Arc<str>, cursor: u64) -> Result<Page, Error> {
        self.read(move |table| {
            let mut keys = Vec::new();
            let mut last = cursor;
            for entry in table.range((&*bucket, cursor, "")..)? {
                let (found, _) = entry?;
                let (of, hash, key) = found.value();
                if of != &*bucket {
                    break;
                }
                if keys.len() >= PAGE_KEYS && hash != last {
                    return Ok((keys, Some(hash)));
                }
                keys.push(key.to_owned());
                last = hash;
            }
            Ok((keys, None))
        })
        .await
    }

    pub async fn write(self: &Arc<Self>, bucket: Arc<str>, changes: Vec<Change>) -> Result<(), Error> {
        self.commit(move |table| {
            for (key, value) in &changes {
                match value {
                    Some(value) => table.insert(row(&bucket, key), value.as_slice())?,
                    None => table.remove(row(&bucket, key))?,
                };
            }
            Ok(())
        })
        .await
    }

    pub async fn increment(self: &Arc<Self>, bucket: Arc<str>, key: String, delta: i64) -> Result<i64, Error> {
        let sum = self.commit(move |table| {
            let before = match table.get(row(&bucket, &key))? {
                Some(value) => str::from_utf8(value.value()).ok().and_then(|text| text.parse().ok()),
                None => Some(0i64),
            };
            let sum = before.and_then(|before| before.checked_add(delta));
            if let Some(sum) = sum {
                table.insert(row(&bucket, &key), sum.to_string().as_bytes())?;
            }
            Ok(sum)
        });
        sum.await?
            .ok_or_else(|| Error::Other("the value is not an integer, or the sum is out of range".to_owned()))
    }

    pub async fn swap(
        self: &Arc<Self>,
        bucket: Arc<str>,
        key: String,
        expected: Option<Vec<u8>>,
        value: Vec<u8>,
    ) -> Result<bool, Error> {
        self.commit(move |table| {
            let unchanged = table.get(row(&bucket, &key))?.map(|found| found.value().to_vec()) == expected;
            if unchanged {
                table.insert(row(&bucket, &key), value.as_slice())?;
            }
            Ok(unchanged)
        })
        .await
    }
}
