//! The buckets behind `wasi:keyvalue` and Spin's key-value stores. Nothing is opened before a workload uses it.
mod embedded;
mod redis;

use self::{embedded::Embedded, redis::Redis};
use std::{path::Path, sync::Arc};

/// Limits in bytes of a bucket's name, a key, a value, and the result of one call.
const MAX_NAME_BYTES: usize = 128;
const MAX_KEY_BYTES: usize = 4 << 10;
const MAX_VALUE_BYTES: usize = 8 << 20;
const MAX_RESULT_BYTES: usize = 16 << 20;

/// Approximate number of keys in a page of a list.
const PAGE_KEYS: usize = 1000;

/// How a pod gets a store.
pub const KEY_VALUE_ADVICE: &str = "name a volume in the annotation wasm.sampan.dev/key-value-volume, a claim to keep the data \
    or an emptyDir to lose it with the pod, or name Redis in wasm.sampan.dev/key-value-secret";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("no such store")]
    NoSuchStore,
    #[error("access denied")]
    AccessDenied,
    #[error("{0}")]
    Other(String),
}

/// A key with its new value, or with None to delete it.
pub type Change = (String, Option<Vec<u8>>);

/// Some keys, and the cursor of the next page if there is one.
pub type Page = (Vec<String>, Option<u64>);

/// The database of all buckets of a pod.
#[derive(Clone)]
pub(crate) enum Backend {
    Embedded(Arc<Embedded>),
    Redis(Arc<Redis>),
}

impl Backend {
    pub fn in_directory(directory: &Path) -> Self {
        Backend::Embedded(Arc::new(Embedded::new(directory)))
    }

    /// # Errors
    /// If the URL is invalid.
    pub fn in_redis(url: &str) -> Result<Self, Error> {
        Ok(Backend::Redis(Arc::new(Redis::new(url)?)))
    }
}

/// The buckets that a component may open.
#[derive(Default)]
pub struct Buckets {
    pub(crate) backend: Option<Backend>,
    /// None: all.
    pub(crate) names: Option<Vec<String>>,
}

impl Buckets {
    /// The empty name stands for `default`.
    pub fn open(&self, name: &str) -> Result<Bucket, Error> {
        let name = if name.is_empty() { "default" } else { name };
        if self
            .names
            .as_ref()
            .is_some_and(|names| !names.iter().any(|own| own == name))
        {
            return Err(Error::AccessDenied);
        }
        // The name is the prefix of keys in Redis, where it must neither contain the separator nor be a pattern.
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
        if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_part) {
            return Err(Error::NoSuchStore);
        }
        let missing = || Error::Other(format!("the pod has no key-value store: {KEY_VALUE_ADVICE}"));
        Ok(Bucket {
            backend: self.backend.clone().ok_or_else(missing)?,
            name: name.into(),
        })
    }
}

/// A namespace of keys.
#[derive(Clone)]
pub struct Bucket {
    backend: Backend,
    name: Arc<str>,
}

/// Calls the method of this name on a bucket's backend.
macro_rules! on_backend {
    ($bucket:expr, $method:ident($($argument:expr),*)) => {
        match &$bucket.backend {
            Backend::Embedded(backend) => backend.$method($bucket.name.clone(), $($argument),*).await,
            Backend::Redis(backend) => backend.$method(&$bucket.name, $($argument),*).await,
        }
    };
}

fn within(what: &str, bytes: usize, limit: usize) -> Result<(), Error> {
    if bytes > limit {
        return Err(Error::Other(format!("{what} exceeds the limit of {limit} bytes")));
    }
    Ok(())
}

fn check_entry(key: &str, value: Option<&[u8]>) -> Result<(), Error> {
    within("the key", key.len(), MAX_KEY_BYTES)?;
    within("the value", value.map_or(0, <[u8]>::len), MAX_VALUE_BYTES)
}

impl Bucket {
    pub async fn get(&self, key: String) -> Result<Option<Vec<u8>>, Error> {
        on_backend!(self, get(key))
    }

    pub async fn get_many(&self, keys: Vec<String>) -> Result<Vec<Change>, Error> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for key in keys {
            let value = self.get(key.clone()).await?;
            bytes += value.as_ref().map_or(0, Vec::len);
            within("the result", bytes, MAX_RESULT_BYTES)?;
            found.push((key, value));
        }
        Ok(found)
    }

    pub async fn exists(&self, key: String) -> Result<bool, Error> {
        on_backend!(self, exists(key))
    }

    /// Makes all changes or none.
    pub async fn write(&self, changes: Vec<Change>) -> Result<(), Error> {
        for (key, value) in &changes {
            check_entry(key, value.as_deref())?;
        }
        on_backend!(self, write(changes))
    }

    /// Returns a page of keys, in no order. A key that exists from the first page to the last is in one of them.
    pub async fn keys(&self, cursor: Option<u64>) -> Result<Page, Error> {
        on_backend!(self, keys(cursor.unwrap_or(0)))
    }

    pub async fn all_keys(&self) -> Result<Vec<String>, Error> {
        let mut all = Vec::new();
        let mut bytes = 0;
        let mut cursor = Some(0);
        while cursor.is_some() {
            let (keys, next) = self.keys(cursor).await?;
            bytes += keys.iter().map(|key| key.len() + size_of::<String>()).sum::<usize>();
            within("the list of keys", bytes, MAX_RESULT_BYTES)?;
            all.extend(keys);
            cursor = next;
        }
        // Redis may return a key twice.
        all.sort_unstable();
        all.dedup();
        Ok(all)
    }

    /// Adds to a number in decimal digits, and returns the sum. A missing key counts as 0.
    pub async fn increment(&self, key: String, delta: i64) -> Result<i64, Error> {
        check_entry(&key, None)?;
        on_backend!(self, increment(key, delta))
    }

    /// Sets a key if it still has the expected value. Returns false if it has another.
    pub async fn swap(&self, key: String, expected: Option<Vec<u8>>, value: Vec<u8>) -> Result<bool, Error> {
        check_entry(&key, Some(&value))?;
        on_backend!(self, swap(key, expected, value))
    }
}

#[cfg(test)]
mod tests;
