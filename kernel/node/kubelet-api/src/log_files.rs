//! `/logs/`: the files in the node's log directory.
use crate::response::{self, Refusal, Response};
use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustix::fs::{CWD, Dir, Mode, OFlags, ResolveFlags, openat2};
use std::{fs::File, io, path::Path};
use tokio::io::AsyncReadExt;

/// The characters of a name that a listing encodes. The others mean nothing in a URL or in HTML.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

const MAX_ENTRIES: usize = 100_000;

pub enum Entry {
    /// With its length, at which the answer ends even if the log grows.
    File(File, u64),
    Listing(String),
}

impl Entry {
    pub async fn find(dir: &Path, path: &str) -> Result<Entry, Refusal> {
        let dir = dir.to_owned();
        let name = path.to_owned();
        let found = sampan_tasks::spawn_blocking(move || open(&dir, &name)).await;
        found
            .map_err(io::Error::other)
            .flatten()
            .map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => (
                    StatusCode::NOT_FOUND,
                    format!("the node's log directory has no {path:?}"),
                ),
                _ => (
                    StatusCode::INTERNAL_SERVER_ERROR,
                    format!("cannot read {path:?}: {error}"),
                ),
            })
    }

    pub fn response(self) -> Response {
        match self {
            Entry::File(file, length) => response::stream(Box::new(tokio::fs::File::from_std(file).take(length))),
            Entry::Listing(page) => response::text("text/html; charset=utf-8", page),
        }
    }
}

/// Follows only the links that end within `dir`: a pod that mounts the directory can make others.
fn open(dir: &Path, name: &str) -> io::Result<Entry> {
    if name.is_empty() && !dir.exists() {
        // The node's first container creates it.
        return Ok(Entry::Listing(String::new()));
    }

    let dir = dir.canonicalize()?;
    let path = dir.join(name.trim_start_matches('/')).canonicalize().ok();
    let path = path.filter(|path| path.starts_with(&dir) && (path.is_file() || path.is_dir()));
    let path = path.ok_or(io::ErrorKind::NotFound)?;

    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = File::from(openat2(CWD, &path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?);
    let metadata = file.metadata()?;
    if metadata.is_file() {
        return Ok(Entry::File(file, metadata.len()));
    }

    let mut lines = Vec::new();
    for entry in Dir::new(file)?.take(MAX_ENTRIES) {
        let entry = entry?;
        let name = utf8_percent_encode(&entry.file_name().to_string_lossy(), ENCODED).to_string();
        let slash = if entry.file_type().is_dir() { "/" } else { "" };
        if name != "." && name != ".." {
            lines.push(format!("<a href=\"{name}{slash}\">{name}{slash}</a>\n"));
        }
    }

    lines.sort();
    Ok(Entry::Listing(format!(
        "<!doctype html>\n<pre>\n{}</pre>\n",
        lines.concat()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    #[test]
    fn only_files_within_the_directory_are_opened() {
        let above = tempfile::tempdir().unwrap();
        let dir = above.path().join("log");
        fs::create_dir_all(dir.join("pods")).unwrap();
        fs::write(dir.join("pods/<b>.log"), "line").unwrap();
        fs::write(above.path().join("other"), "").unwrap();
        symlink(dir.join("pods/<b>.log"), dir.join("inner")).unwrap();
        symlink(above.path(), dir.join("outer")).unwrap();
        assert!(matches!(open(&dir, "/inner"), Ok(Entry::File(_, 4))));
        assert!(matches!(open(&dir, "pods/"), Ok(Entry::Listing(page)) if page.contains(">%3Cb%3E.log<")));
        for name in ["../other", "outer/other", "outer", "missing"] {
            assert_eq!(
                open(&dir, name).err().unwrap().kind(),
                io::ErrorKind::NotFound,
                "{name}"
            );
        }
    }
}
