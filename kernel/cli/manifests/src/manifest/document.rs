//! The results of parsing: a document with its source positions, or a syntax error.
use serde_json::Value;
use std::{collections::HashMap, sync::Arc};

/// A document of a text.
#[derive(Clone, Debug)]
pub struct Document {
    pub value: Value,
    pub positions: SourcePositions,
}

/// The hash of a path, in which each name has a dot before it. The texts of all paths would repeat a key for each value below
/// it, which is the square of a file's size. Two paths with one hash only share a position in messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PathHash(u64);

impl PathHash {
    pub(super) fn field(self, name: &str) -> Self {
        self.then(".").then(name)
    }

    pub(super) fn item(self, index: usize) -> Self {
        self.then(&format!("[{index}]"))
    }

    /// Appends a path such as `spec.containers[0]`.
    fn join(self, path: &str) -> Self {
        if path.is_empty() || path.starts_with('[') {
            self.then(path)
        } else {
            self.field(path)
        }
    }

    /// Continues the hash, as FNV-1a does.
    fn then(self, text: &str) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        PathHash(text.bytes().fold(self.0, step))
    }
}

/// Line and column by path.
pub(super) type Marks = HashMap<PathHash, (u64, u64)>;

/// Source positions of a document's values, by path as in `spec.containers[0].image`. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct SourcePositions {
    marks: Arc<Marks>,
    /// The value in the document at which paths begin.
    root: PathHash,
}

impl SourcePositions {
    pub(super) fn new(marks: Marks) -> Self {
        SourcePositions {
            marks: Arc::new(marks),
            root: PathHash::default(),
        }
    }

    /// Returns line and column of a field, or of its nearest parent. Both count from 1.
    pub fn nearest(&self, field: &str) -> (u64, u64) {
        let mut path = field;
        loop {
            if let Some(mark) = self.marks.get(&self.root.join(path)) {
                return *mark;
            }
            if path.is_empty() {
                return (1, 1);
            }
            path = path.rfind(['.', '[']).map_or("", |end| &path[..end]);
        }
    }

    /// Returns the lines on which the values of the whole document begin.
    pub(super) fn lines(&self) -> impl Iterator<Item = u64> {
        self.marks.values().map(|(line, _)| *line)
    }

    /// Returns the positions below a path, with paths relative to it.
    #[must_use]
    pub fn within(&self, prefix: &str) -> Self {
        SourcePositions {
            marks: self.marks.clone(),
            root: self.root.join(prefix),
        }
    }
}

/// A syntax error and its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}:{column}: {message}")]
pub struct Malformed {
    pub line: u64,
    pub column: u64,
    pub message: String,
}
