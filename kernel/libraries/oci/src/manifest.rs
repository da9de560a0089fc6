//! Manifests and indexes of OCI and Docker. They differ only in their media types.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use crate::{
    digest::Digest,
    error::{ImageError, Result},
};

/// Limit in bytes of a manifest, index or config.
pub const MAX_DOCUMENT: u64 = 4 << 20;
/// Limit of the layers of an image. The node agent checks that the shim can mount as many.
pub const MAX_LAYERS: usize = 200;
/// Limit of the layers of a Spin application, which has one for each file. They are not mounted.
const MAX_SPIN_LAYERS: usize = 500;
/// Limit of the entries of an index.
const MAX_ENTRIES: usize = 1_000;

/// A fixed creation time, so that builds are reproducible.
pub const EPOCH: &str = "1970-01-01T00:00:00Z";

pub const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
pub const OCI_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
pub const OCI_LAYER_GZIP: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
pub(crate) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub(crate) const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
/// Media type of a Wasm artifact's config.
pub const WASM_CONFIG: &str = "application/vnd.wasm.config.v0+json";
/// Media type of a Wasm artifact's only layer.
pub const WASM_LAYER: &str = "application/wasm";
/// Media types of Wasm layers of runwasi, of Spin and of older artifacts.
const OTHER_WASM_LAYERS: [&str; 3] = [
    "application/vnd.bytecodealliance.wasm.component.layer.v0+wasm",
    "application/vnd.wasm.content.layer.v1+wasm",
    "application/vnd.module.wasm.content.layer.v1+wasm",
];
/// Media type of the lock of a Spin application.
const SPIN_LOCK: &str = "application/vnd.fermyon.spin.application.v1+config";
/// Media type of a layer with several files of a Spin application.
pub const SPIN_ARCHIVE: &str = "application/vnd.wasm.content.bundle.v1.tar+gzip";

/// Returns true if the layer is a part of a root filesystem.
pub fn is_tar_layer(media_type: &str) -> bool {
    media_type.starts_with(OCI_LAYER) || media_type.starts_with("application/vnd.docker.image.rootfs.diff.tar")
}

/// Returns true if the layer is a Wasm module or component itself.
pub fn is_wasm_layer(media_type: &str) -> bool {
    media_type == WASM_LAYER || OTHER_WASM_LAYERS.contains(&media_type)
}

fn is_index_type(media_type: &str) -> bool {
    media_type == OCI_INDEX || media_type == DOCKER_INDEX
}

/// Identifies content by type, digest and size.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    #[serde(default)]
    pub media_type: String,
    pub digest: Digest,
    pub size: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<DescribedPlatform>,
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "null_is_empty"
    )]
    pub annotations: BTreeMap<String, String>,
}

impl Descriptor {
    pub fn new(media_type: &str, digest: Digest, size: u64) -> Self {
        Self {
            media_type: media_type.to_owned(),
            digest,
            size,
            platform: None,
            annotations: BTreeMap::new(),
        }
    }

    pub fn is_index(&self) -> bool {
        is_index_type(&self.media_type)
    }
}

/// A platform in the format of an index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribedPlatform {
    #[serde(default)]
    pub architecture: String,
    #[serde(default)]
    pub os: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
}

/// A single image: a config and layers, lowest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    pub schema_version: u32,
    #[serde(default)]
    pub media_type: String,
    pub config: Descriptor,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub layers: Vec<Descriptor>,
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "null_is_empty"
    )]
    pub annotations: BTreeMap<String, String>,
}

impl Manifest {
    /// Creates an OCI manifest.
    pub fn new(config: Descriptor, layers: Vec<Descriptor>, annotations: BTreeMap<String, String>) -> Self {
        Self {
            schema_version: 2,
            media_type: OCI_MANIFEST.to_owned(),
            config,
            layers,
            annotations,
        }
    }

    /// Returns the descriptors of the config and the layers.
    pub fn blobs(&self) -> impl Iterator<Item = &Descriptor> {
        std::iter::once(&self.config).chain(&self.layers)
    }

    /// Returns the lock of a Spin application: a layer, or the config if an early version of Spin pushed it.
    pub fn spin_lock(&self) -> Option<&Descriptor> {
        self.blobs().find(|blob| blob.media_type == SPIN_LOCK)
    }

    /// Parses a manifest; `what` names it in errors.
    pub fn parse(bytes: &[u8], what: &str) -> Result<Self> {
        match Document::parse(bytes, what)? {
            Document::Manifest(manifest) => Ok(manifest),
            Document::Index(_) => Err(ImageError::malformed(
                what,
                "it is an index where a manifest was expected",
            )),
        }
    }
}

/// An image for several platforms.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Index {
    pub schema_version: u32,
    #[serde(default)]
    pub media_type: String,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub manifests: Vec<Descriptor>,
}

/// A manifest or an index.
#[derive(Debug)]
pub enum Document {
    Manifest(Manifest),
    Index(Index),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DocumentProbe {
    #[serde(default)]
    schema_version: u32,
    #[serde(default)]
    media_type: String,
    #[serde(default)]
    manifests: Option<serde::de::IgnoredAny>,
}

impl Document {
    /// Parses a document; `what` names it in errors.
    pub fn parse(bytes: &[u8], what: &str) -> Result<Self> {
        check_document_size(bytes.len() as u64, what)?;
        let malformed = |reason: String| ImageError::malformed(what, reason);
        let sketch: DocumentProbe = serde_json::from_slice(bytes).map_err(|error| malformed(not_json(&error)))?;
        if sketch.schema_version != 2 {
            let version = sketch.schema_version;
            return Err(ImageError::unsupported(
                format!("{what} with schema version {version}"),
                "push the image again with a tool that writes OCI or Docker schema 2 manifests",
            ));
        }

        if is_index_type(&sketch.media_type) || (sketch.media_type.is_empty() && sketch.manifests.is_some()) {
            let index: Index = serde_json::from_slice(bytes).map_err(|error| malformed(not_json(&error)))?;
            if index.manifests.len() > MAX_ENTRIES {
                return Err(ImageError::too_large(
                    format!("{what} (an index)"),
                    format!("{MAX_ENTRIES} entries"),
                ));
            }
            return Ok(Self::Index(index));
        }

        let known = ["", OCI_MANIFEST, DOCKER_MANIFEST];
        if !known.contains(&sketch.media_type.as_str()) {
            return Err(malformed(format!(
                "its media type {:?} is not that of an image",
                sketch.media_type
            )));
        }

        let manifest: Manifest = serde_json::from_slice(bytes).map_err(|error| malformed(not_json(&error)))?;
        let limit = manifest.spin_lock().map_or(MAX_LAYERS, |_| MAX_SPIN_LAYERS);
        if manifest.layers.len() > limit {
            return Err(ImageError::too_large(
                format!("{what} (an image)"),
                format!("{limit} layers"),
            ));
        }
        check_document_size(manifest.config.size, &format!("the config of {what}"))?;
        Ok(Self::Manifest(manifest))
    }
}

/// Refuses documents above [`MAX_DOCUMENT`].
pub fn check_document_size(size: u64, what: &str) -> Result<()> {
    if size > MAX_DOCUMENT {
        return Err(ImageError::too_large(what, format!("{} MiB", MAX_DOCUMENT >> 20)));
    }
    Ok(())
}

fn not_json(error: &serde_json::Error) -> String {
    format!("not the expected JSON: {error}")
}

/// Go writes an empty list or map as `null`.
pub fn null_is_empty<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    fn error(json: &str) -> String {
        Document::parse(json.as_bytes(), "manifest of x")
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn distinguishes_manifest_from_index() {
        let config = format!(r#"{{"mediaType":"{OCI_CONFIG}","digest":"{DIGEST}","size":2}}"#);
        let manifest = format!(r#"{{"schemaVersion":2,"config":{config},"layers":null,"annotations":null}}"#);
        assert!(matches!(
            Document::parse(manifest.as_bytes(), "m"),
            Ok(Document::Manifest(_))
        ));
        let index = format!(r#"{{"schemaVersion":2,"manifests":[{config}]}}"#);
        assert!(matches!(Document::parse(index.as_bytes(), "m"), Ok(Document::Index(_))));
    }

    #[test]
    fn refuses_with_the_reason() {
        assert!(error("{").contains("not the expected JSON"));
        assert!(error(r#"{"schemaVersion":1}"#).contains("schema version 1"));
        assert!(error(r#"{"schemaVersion":2,"mediaType":"text/plain"}"#).contains("text/plain"));
        let traversal = r#"{"schemaVersion":2,"config":{"digest":"sha256:../../x","size":1}}"#;
        assert!(error(traversal).contains("invalid digest"));
        let large = format!(r#"{{"schemaVersion":2,"config":{{"digest":"{DIGEST}","size":99999999}}}}"#);
        assert!(error(&large).contains("4 MiB"));
        let layered = |count: usize| {
            let layers = vec![format!(r#"{{"digest":"{DIGEST}","size":1}}"#); count].join(",");
            format!(r#"{{"schemaVersion":2,"config":{{"digest":"{DIGEST}","size":1}},"layers":[{layers}]}}"#)
        };
        assert!(Document::parse(layered(200).as_bytes(), "m").is_ok());
        assert_eq!(
            error(&layered(201)),
            "manifest of x (an image) is larger than the limit of 200 layers"
        );
        let deep = format!("{}{}", r#"{"schemaVersion":2,"x":"#, "[".repeat(100_000));
        assert!(error(&deep).contains("not the expected JSON"));
        assert!(error(&" ".repeat(5 << 20)).contains("larger than the limit"));
    }
}
