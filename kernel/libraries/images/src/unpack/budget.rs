//! Limits how much of a tar is read, since a few bytes of gzip can expand without end.

use std::{
    cell::Cell,
    io::{self, Read},
    rc::Rc,
};

use crate::error::{ImageError, Result};

/// Limit in bytes of an entry's headers, long names and extended attributes.
pub(super) const MAX_METADATA: u64 = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExhaustedLimit {
    Nothing,
    Bytes,
    Metadata,
}

struct State {
    limit: u64,
    /// Remaining bytes of the tar.
    left: Cell<u64>,
    /// Remaining bytes of its files.
    file_left: Cell<u64>,
    /// Remaining bytes of metadata, while the reader looks for the next entry.
    metadata_left: Cell<Option<u64>>,
    spent: Cell<ExhaustedLimit>,
}

/// Limits that a reader shares with the code that sets them.
#[derive(Clone)]
pub(super) struct Budget(Rc<State>);

impl Budget {
    pub(super) fn new(limit: u64) -> Self {
        Self(Rc::new(State {
            limit,
            left: Cell::new(limit),
            file_left: Cell::new(limit),
            metadata_left: Cell::new(None),
            spent: Cell::new(ExhaustedLimit::Nothing),
        }))
    }

    /// Runs `read` with the limit of metadata, which the tar crate keeps in memory.
    pub(super) fn metadata_only<T>(&self, read: impl FnOnce() -> T) -> T {
        self.0.metadata_left.set(Some(MAX_METADATA));
        let result = read();
        self.0.metadata_left.set(None);
        result
    }

    /// Counts the size of a file, which for a sparse one is more than the bytes read.
    pub(super) fn spend_file_bytes(&self, count: u64, what: &str) -> Result<()> {
        match self.0.file_left.get().checked_sub(count) {
            Some(left) => {
                self.0.file_left.set(left);
                Ok(())
            }
            None => Err(self.exhausted(what)),
        }
    }

    #[cfg(target_os = "linux")]
    pub(super) fn file_bytes_left(&self) -> u64 {
        self.0.file_left.get()
    }

    /// Replaces an error of the tar crate by the limit that caused it.
    pub(super) fn explain<T>(&self, result: Result<T>, what: &str) -> Result<T> {
        match (self.0.spent.get(), result) {
            (ExhaustedLimit::Bytes, Err(_)) => Err(self.exhausted(what)),
            (ExhaustedLimit::Metadata, Err(_)) => {
                let what = format!("the header of an entry of {what}");
                Err(ImageError::too_large(what, format!("{} MiB", MAX_METADATA >> 20)))
            }
            (_, result) => result,
        }
    }

    fn exhausted(&self, what: &str) -> ImageError {
        ImageError::too_large(format!("{what}, unpacked,"), format!("{} bytes", self.0.limit))
    }

    /// Returns the number of bytes that may be read now.
    fn allowance(&self) -> io::Result<u64> {
        let state = &self.0;
        let left = state.left.get();
        let metadata_left = state.metadata_left.get();
        if left == 0 || metadata_left == Some(0) {
            state.spent.set(if left == 0 {
                ExhaustedLimit::Bytes
            } else {
                ExhaustedLimit::Metadata
            });
            return Err(io::Error::other("limit reached"));
        }
        Ok(left.min(metadata_left.unwrap_or(u64::MAX)))
    }

    fn spend(&self, count: u64) {
        let state = &self.0;
        state.left.set(state.left.get().saturating_sub(count));
        state
            .metadata_left
            .set(state.metadata_left.get().map(|left| left.saturating_sub(count)));
    }
}

/// A reader with a budget.
pub(super) struct Budgeted<R> {
    inner: R,
    budget: Budget,
}

impl<R: Read> Budgeted<R> {
    pub(super) fn new(inner: R, budget: Budget) -> Self {
        Self { inner, budget }
    }

    pub(super) fn into_inner(self) -> R {
        self.inner
    }
}

impl<R: Read> Read for Budgeted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let allowance = usize::try_from(self.budget.allowance()?).unwrap_or(usize::MAX);
        let length = buffer.len().min(allowance);
        let count = self.inner.read(&mut buffer[..length])?;
        self.budget.spend(count as u64);
        Ok(count)
    }
}
