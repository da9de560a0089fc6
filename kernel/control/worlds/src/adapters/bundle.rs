//! The `bundle.tar.gz` of `opa build -t wasm`.
use crate::adapters::AdaptError;
use std::io::{self, Read};
use wasm_encoder::{CustomSection, Section};

/// The custom section in which a module carries the data of its bundle.
pub(crate) const DATA_SECTION: &str = "dev.sampan.opa.data";

/// Limit of the unpacked archive. Bytes.
const MAX_ARCHIVE: usize = 64 << 20;

pub(crate) fn is_gzip(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0x1f, 0x8b])
}

/// Returns the module of a bundle, with the data in a custom section, and `None` for bytes that are not compressed.
///
/// # Errors
/// If the archive is damaged, too large, or not as OPA writes it.
pub fn unbundle(bytes: &[u8]) -> Result<Option<Vec<u8>>, AdaptError> {
    if !is_gzip(bytes) {
        return Ok(None);
    }

    let refused = |reason: String| AdaptError::Bundle(io::Error::other(reason));
    let mut archive = Vec::new();
    flate2::read::GzDecoder::new(bytes)
        .take(MAX_ARCHIVE as u64 + 1)
        .read_to_end(&mut archive)?;
    if archive.len() > MAX_ARCHIVE {
        return Err(refused(format!("it unpacks to more than {} MiB", MAX_ARCHIVE >> 20)));
    }

    let mut module = None;
    let mut data = None;
    for entry in tar::Archive::new(&archive[..]).entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        // A sparse file could be larger than the archive.
        let is_file = entry.header().entry_type().is_file();
        let content = match path.trim_start_matches("./").trim_start_matches('/') {
            "policy.wasm" if is_file => &mut module,
            "data.json" if is_file => &mut data,
            name if [".wasm", "data.json", "data.yaml", "data.yml"]
                .iter()
                .any(|end| name.ends_with(end)) =>
            {
                return Err(refused(format!(
                    "it has {name}, and only /policy.wasm and /data.json are read"
                )));
            }
            _ => continue,
        };
        entry.read_to_end(content.insert(Vec::new()))?;
    }

    let mut module = module.ok_or_else(|| refused("it has no policy.wasm".to_owned()))?;
    if let Some(data) = data {
        let name = DATA_SECTION.into();
        let data = data.into();
        CustomSection { name, data }.append_to(&mut module);
    }
    Ok(Some(module))
}
