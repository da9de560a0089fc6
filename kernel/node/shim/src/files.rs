//! Small JSON files that are replaced atomically.
use crate::protocol::ContainerState;
use sampan_atomic_file::Fsync;
use serde::Serialize;
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

/// Size limit of a file that is read, in bytes.
const MAX_FILE: u64 = 4 << 20;

/// Writes a value as JSON, so that readers see either the old or the new content.
///
/// With `durable` the data is synced to disk. Without it the file survives a crash of this process but not of the node,
/// which is enough for files that a reboot invalidates.
pub fn write_json(path: &Path, value: &impl Serialize, durable: bool) -> io::Result<()> {
    let fsync = if durable { Fsync::Data } else { Fsync::Nothing };
    sampan_atomic_file::write(path, &path.with_extension("tmp"), &serde_json::to_vec(value)?, fsync)
}

/// Reads a file of [`write_json`]. Returns `Ok(None)` if it does not exist.
pub fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut text = Vec::new();
    file.take(MAX_FILE).read_to_end(&mut text)?;
    serde_json::from_slice(&text).map(Some).map_err(|error| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{} is invalid: {error}", path.display()),
        )
    })
}

/// Returns how a container of a pod ended, even if its shim is gone. Returns `Ok(None)` if it has not ended.
///
/// # Errors
/// If the file cannot be read or parsed.
pub fn read_exit(pod: &Path, container: &str) -> io::Result<Option<ContainerState>> {
    read_json(&pod.join(container).join("exit.json"))
}
