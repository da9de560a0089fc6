//! Wasm components as OCI artifacts, in the layout of the CNCF's Wasm working group. They are pushed from memory and pulled
//! into it, without a store.

pub mod files;
mod signatures;

use crate::{
    archive::Archive,
    cosign::PublicKey,
    digest::Digest,
    error::{ImageError, Result},
    manifest::{Descriptor, Manifest, OCI_MANIFEST, WASM_CONFIG, WASM_LAYER, is_wasm_layer},
    pull_options::PullOptions,
    reference::Reference,
    registry::{Registry, with_retries},
    selection::Selected,
    wasm,
};
use bytes::Bytes;
use std::{collections::BTreeMap, fs::File, path::Path};

/// A pulled component.
#[derive(Debug)]
pub struct Artifact {
    /// Digest of the manifest or index that the name refers to.
    pub digest: Digest,
    pub component: Vec<u8>,
}

/// The reason why a component was not pulled.
#[derive(Debug, thiserror::Error)]
pub enum ArtifactError {
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error("{0} has no signature: sign it with `cosign sign --key`")]
    Unsigned(String),
    #[error("no signature of {0} was made for it with a trusted key")]
    WrongSignature(String),
}

/// Pulls a component of at most `options.max_blob` bytes, from the first mirror that has it or from its registry. Unless `keys` is
/// empty, one of them must have signed it.
///
/// # Errors
/// The failure of the image's own registry.
pub async fn pull(image: &Reference, options: &PullOptions, keys: &[PublicKey]) -> Result<Artifact, ArtifactError> {
    let mut failures = String::new();
    for mirror in options.mirrors.iter().filter(|mirror| mirror.serves(image)) {
        let pulled = match Registry::connect_mirror(mirror, image, options).await {
            Ok(registry) => pull_from(&registry, image, options.max_blob, keys).await,
            Err(error) => Err(error.into()),
        };
        match pulled {
            Ok(artifact) => return Ok(artifact),
            Err(error) => failures += &format!("; mirror {mirror}: {error}"),
        }
    }
    let registry = Registry::connect(image, options).await?;
    match pull_from(&registry, image, options.max_blob, keys).await {
        Err(ArtifactError::Image(error)) => Err(error.followed_by(&failures).into()),
        result => result,
    }
}

/// Returns the digest that a name refers to now, in the first mirror that has it or in its registry.
///
/// # Errors
/// The failure of the image's own registry.
pub async fn resolve(image: &Reference, options: &PullOptions) -> Result<Digest> {
    for mirror in options.mirrors.iter().filter(|mirror| mirror.serves(image)) {
        if let Ok(registry) = Registry::connect_mirror(mirror, image, options).await
            && let Ok(digest) = digest_in(&registry, image).await
        {
            return Ok(digest);
        }
    }
    let registry = Registry::connect(image, options).await?;
    digest_in(&registry, image).await
}

async fn digest_in(registry: &Registry, image: &Reference) -> Result<Digest> {
    let version = version_of(image);
    match registry.digest_of(&version).await {
        Some(digest) => Ok(digest),
        None => Ok(registry.first_document(&version).await?.1),
    }
}

/// Pushes a component, and returns the digest of its manifest. The same component always has the same digest. `path` names it in
/// errors.
///
/// # Errors
/// If the bytes are no WebAssembly, if the name has a digest, or if the registry refuses them.
pub async fn push(image: &Reference, component: Vec<u8>, path: &Path, options: &PullOptions) -> Result<Digest> {
    let (config, manifest) = config_and_manifest(&component, path)?;
    push_blobs(image, vec![config, component], manifest, options).await
}

async fn push_blobs(
    image: &Reference,
    blobs: Vec<Vec<u8>>,
    manifest: Vec<u8>,
    options: &PullOptions,
) -> Result<Digest> {
    if image.digest().is_some() {
        return Err(ImageError::malformed(
            image.familiar(),
            "a push needs a tag, not a digest",
        ));
    }
    let digest = Digest::of(&manifest);
    let registry = Registry::connect(image, options).await?.pushing();
    for blob in blobs.into_iter().map(Bytes::from) {
        with_retries(|| registry.put_blob(blob.clone())).await?;
    }
    let tag = version_of(image);
    let manifest = Bytes::from(manifest);
    with_retries(|| registry.put_manifest(&tag, OCI_MANIFEST, manifest.clone())).await?;
    Ok(digest)
}

/// Writes a component into a new OCI archive, and returns the digest of its manifest. `path` names it in errors. The archive
/// is not synced, since most are only sent to the nodes.
///
/// # Errors
/// If the bytes are no WebAssembly, or the file cannot be written.
pub fn write_archive(image: &Reference, component: &[u8], path: &Path, output: &Path) -> Result<Digest> {
    let (config, manifest) = config_and_manifest(component, path)?;
    let blobs = [
        (WASM_LAYER, component),
        (WASM_CONFIG, &config),
        (OCI_MANIFEST, &manifest),
    ];
    let mut blobs = blobs.map(|(media_type, bytes)| (describe(media_type, bytes), bytes));
    blobs.sort_by_key(|(blob, _)| blob.digest);
    let top = describe(OCI_MANIFEST, &manifest);
    let written = File::create_new(output).and_then(|file| {
        let mut archive = Archive::begin(&file, image, &top)?;
        blobs.iter().try_for_each(|(blob, bytes)| archive.add(blob, *bytes))?;
        archive.finish()
    });
    written.map_err(|error| ImageError::io("writing", output, error))?;
    Ok(top.digest)
}

/// Returns the name of a built-in component's image. The tag changes with the program, so that a newer one is rolled out.
pub fn builtin_name((repository, wasm): (&str, &[u8])) -> String {
    format!("{repository}:{}", &Digest::of(wasm).hex()[..12])
}

fn config_and_manifest(component: &[u8], path: &Path) -> Result<(Vec<u8>, Vec<u8>)> {
    let config = wasm::config(component, path)?;
    let layers = vec![describe(WASM_LAYER, component)];
    let manifest = Manifest::new(describe(WASM_CONFIG, &config), layers, BTreeMap::new());
    let manifest = serde_json::to_vec(&manifest).map_err(|error| ImageError::malformed("manifest", error))?;
    Ok((config, manifest))
}

fn describe(media_type: &str, bytes: &[u8]) -> Descriptor {
    Descriptor::new(media_type, Digest::of(bytes), bytes.len() as u64)
}

/// Returns the digest of a name, or else its tag.
fn version_of(image: &Reference) -> String {
    let tag = || image.tag().unwrap_or("latest").to_owned();
    image.digest().map_or_else(tag, |digest| digest.to_string())
}

async fn pull_from(
    registry: &Registry,
    image: &Reference,
    limit: u64,
    keys: &[PublicKey],
) -> Result<Artifact, ArtifactError> {
    let (bytes, digest) = registry.first_document(&version_of(image)).await?;
    if !keys.is_empty() {
        signatures::verify(registry, image, digest, keys).await?;
    }
    let what = format!("manifest of {}", image.familiar());
    let fetch = |digest: Digest| async move { registry.document_with_retries(&digest.to_string()).await };
    let manifest = Selected::below((bytes, digest), image, fetch).await?.manifest;
    let is_wasm = |layer: &&Descriptor| is_wasm_layer(&layer.media_type);
    let layers: Vec<&Descriptor> = manifest.layers.iter().filter(is_wasm).collect();
    let [layer] = layers[..] else {
        let reason = format!(
            "it has {} layers of WebAssembly, and needs one: publish it with `sampan plugin push`",
            layers.len()
        );
        return Err(ImageError::malformed(what, reason).into());
    };
    let component = registry.read_blob(layer, limit).await?;
    Ok(Artifact { digest, component })
}
