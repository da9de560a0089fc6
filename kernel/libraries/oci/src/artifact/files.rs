//! The files of a directory as an OCI artifact, with a layer for each that has its name as the title, as ORAS writes them.
use super::{describe, push_blobs, version_of};
use crate::{
    digest::Digest,
    error::{ImageError, Result},
    manifest::Manifest,
    pull_options::PullOptions,
    reference::Reference,
    registry::Registry,
    selection::Selected,
};
use std::collections::BTreeMap;

const TITLE: &str = "org.opencontainers.image.title";
const CONFIG: &str = "application/vnd.sampan.plugins.config.v1+json";
const LAYER: &str = "application/octet-stream";

/// The content of each file by its name.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Pushes files, and returns the digest of their manifest.
///
/// # Errors
/// If the name has a digest, or if the registry refuses them.
pub async fn push(image: &Reference, files: Files, options: &PullOptions) -> Result<Digest> {
    let layers = files.iter().map(|(name, bytes)| {
        let mut layer = describe(LAYER, bytes);
        layer.annotations.insert(TITLE.to_owned(), name.clone());
        layer
    });
    let config = b"{}".to_vec();
    let manifest = Manifest::new(describe(CONFIG, &config), layers.collect(), BTreeMap::new());
    let manifest = serde_json::to_vec(&manifest).map_err(|error| ImageError::malformed("manifest", error))?;
    push_blobs(image, files.into_values().chain([config]).collect(), manifest, options).await
}

/// Pulls files of at most `limit` bytes in all. Each name has only letters, digits, '-', '_' and inner dots.
///
/// # Errors
/// The registry's failure, or that a layer has no such name.
pub async fn pull(image: &Reference, mut limit: u64, options: &PullOptions) -> Result<Files> {
    let registry = &Registry::connect(image, options).await?;
    let fetch = |digest: Digest| async move { registry.document_with_retries(&digest.to_string()).await };
    let top = registry.first_document(&version_of(image)).await?;
    let mut files = Files::new();
    for layer in Selected::below(top, image, fetch).await?.manifest.layers {
        let is_plain = |name: &&String| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            name.starts_with(|c| c != '.') && name.chars().all(is_allowed)
        };
        let Some(name) = layer.annotations.get(TITLE).filter(is_plain) else {
            let reason =
                "its layers are not the files of a directory: publish one with `sampan plugin push DIRECTORY IMAGE`";
            return Err(ImageError::malformed(image.familiar(), reason));
        };
        let bytes = registry.read_blob(&layer, limit).await?;
        limit = limit.saturating_sub(bytes.len() as u64);
        files.insert(name.clone(), bytes);
    }
    Ok(files)
}
