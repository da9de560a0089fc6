//! Finds the manifest for this node below the indexes of a registry.

use crate::{
    digest::Digest,
    error::{ImageError, Result},
    manifest::{Descriptor, Document, Manifest, OCI_MANIFEST},
    platform,
    reference::Reference,
};

/// Limit of the indexes above a manifest.
const MAX_INDEXES: usize = 8;

/// The manifest for this node.
#[derive(Clone)]
pub struct Selected {
    /// Digest of the manifest or index that the name refers to.
    pub top: Digest,
    /// Has a platform if an index names one.
    pub descriptor: Descriptor,
    pub bytes: Vec<u8>,
    pub manifest: Manifest,
}

impl Selected {
    /// Follows indexes from the document that a name refers to. `fetch` returns the document of a digest.
    pub async fn below<F>(
        (mut bytes, top): (Vec<u8>, Digest),
        image: &Reference,
        fetch: impl Fn(Digest) -> F,
    ) -> Result<Self>
    where
        F: Future<Output = Result<(Vec<u8>, Digest)>>,
    {
        let what = format!("manifest of {}", image.familiar());
        let mut descriptor = Descriptor::new(OCI_MANIFEST, top, 0);
        for _ in 0..=MAX_INDEXES {
            let index = match Document::parse(&bytes, &what)? {
                Document::Index(index) => index,
                Document::Manifest(manifest) => {
                    descriptor.size = bytes.len() as u64;
                    return Ok(Self {
                        top,
                        descriptor,
                        bytes,
                        manifest,
                    });
                }
            };

            // As in containerd, an entry without a platform comes last. What it refers to names one.
            let undescribed = index.manifests.iter().find(|entry| entry.platform.is_none());
            let chosen = platform::select(&index, image).or_else(|error| undescribed.ok_or(error))?;
            descriptor.platform.clone_from(&chosen.platform);
            (bytes, descriptor.digest) = fetch(chosen.digest).await?;
        }
        Err(ImageError::malformed(what, "its indexes are nested too deep"))
    }
}
