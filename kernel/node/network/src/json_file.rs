//! JSON files in which the node stores the last state of the control plane, for times when it is unreachable. Files are
//! replaced atomically.
use sampan_atomic_file::Fsync;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fs,
    io::{self, Read},
    path::Path,
};

/// Maximum size of a file, in bytes.
const MAX: usize = 64 << 20;

/// The extension of a file while it is written.
const TEMPORARY: &str = "new";

/// Reads a file.
///
/// # Errors
/// If the file does not exist, cannot be read, or is invalid.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    let mut text = Vec::new();
    fs::File::open(path)?.take(MAX as u64 + 1).read_to_end(&mut text)?;
    if text.len() > MAX {
        return Err(too_large());
    }
    let text = str::from_utf8(&text).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(serde_json::from_str(text)?)
}

/// Writes a file that only its owner can read.
///
/// # Errors
/// If the disk refuses, or the data is too large. The previous file then remains.
pub fn write<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    let text = serde_json::to_vec(value)?;
    if text.len() > MAX {
        return Err(too_large());
    }
    sampan_atomic_file::write(path, &path.with_extension(TEMPORARY), &text, Fsync::FileAndDirectory)
}

/// Removes a file durably, with the copy that a killed process may have left.
pub fn remove(path: &Path) -> io::Result<()> {
    sampan_atomic_file::remove(path).and(sampan_atomic_file::remove(&path.with_extension(TEMPORARY)))
}

fn too_large() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("more than {MAX} bytes"))
}
