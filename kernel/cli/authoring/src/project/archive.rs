//! Reads the compressed sources in this binary: those of the built-in plugins, and the packages of WASI.
use super::ProjectFile;
use anyhow::{Context, Result};
use flate2::read::DeflateDecoder;

/// Returns the files whose paths begin with a prefix.
pub fn sources(prefix: &str) -> Result<Vec<ProjectFile>> {
    let all = std::io::read_to_string(DeflateDecoder::new(sampan_addons::ARCHIVE));
    let all = all.context("the sources in this binary are damaged")?;
    let mut parts = all.split('\0');
    let files = std::iter::from_fn(|| parts.next().zip(parts.next()));
    let wanted = files.filter(|(path, _)| path.starts_with(prefix));
    Ok(wanted.map(|(path, text)| (path.to_owned(), text.to_owned())).collect())
}
