//! Finds the signatures of a manifest where cosign stores them: under the tag `sha256-….sig`, or as bundles that refer to it.

use super::ArtifactError;
use crate::{
    cosign::{PublicKey, bundle_approves, payload_approves},
    digest::Digest,
    error::{ImageError, Result},
    manifest::{Descriptor, Manifest},
    reference::Reference,
    registry::Registry,
};

const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const BUNDLE_TYPE_PREFIX: &str = "application/vnd.dev.sigstore.bundle";

/// Limit of the signatures that are read for one manifest.
const MAX_SIGNATURES: usize = 64;
/// Limit of a payload or bundle in bytes. Larger bundles are attestations, and are skipped.
const MAX_SIGNATURE_BYTES: u64 = 256 << 10;

/// Checks that one of the keys has signed a manifest.
pub(super) async fn verify(
    registry: &Registry,
    image: &Reference,
    digest: Digest,
    keys: &[PublicKey],
) -> Result<(), ArtifactError> {
    let mut has_signature = false;
    let payloads = layers(registry, &format!("sha256-{}.sig", digest.hex())).await?;
    for layer in &payloads {
        let Some(signature) = layer.annotations.get(SIGNATURE_ANNOTATION) else {
            continue;
        };
        has_signature = true;
        let payload = registry.read_blob(layer, MAX_SIGNATURE_BYTES).await?;
        if payload_approves(&payload, signature, digest, keys) {
            return Ok(());
        }
    }

    // The signer chooses the tag by the answer that it got from the API, which may differ from the answer now.
    for is_tagged in [false, true] {
        let mut referrers = if is_tagged {
            registry.tagged_referrers(digest).await?
        } else {
            registry.listed_referrers(digest).await?
        };
        // Some registries list a bundle under the media type of its config, so the listed type only sets the order.
        referrers.sort_by_key(|referrer| !referrer.artifact_type.as_deref().is_some_and(is_bundle));
        for referrer in referrers {
            let found = layers(registry, &referrer.digest.to_string()).await?;
            let Some(layer) = found.first().filter(|layer| is_bundle(&layer.media_type)) else {
                continue;
            };
            has_signature = true;
            if bundle_approves(&registry.read_blob(layer, MAX_SIGNATURE_BYTES).await?, digest, keys) {
                return Ok(());
            }
        }
    }

    let name = format!("{}@{digest}", image.name());
    Err(if has_signature {
        ArtifactError::WrongSignature(name)
    } else {
        ArtifactError::Unsigned(name)
    })
}

/// Returns `None` for a document that the registry does not have.
fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(ImageError::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the small layers of a manifest; none if it is missing or is no manifest of an image.
async fn layers(registry: &Registry, of: &str) -> Result<Vec<Descriptor>> {
    let found = optional(registry.document_with_retries(of).await)?;
    let manifest = found.and_then(|(bytes, _)| Manifest::parse(&bytes, "signature").ok());
    let layers = manifest.into_iter().flat_map(|manifest| manifest.layers);
    let small = layers.filter(|layer| layer.size <= MAX_SIGNATURE_BYTES);
    Ok(small.take(MAX_SIGNATURES).collect())
}

fn is_bundle(media_type: &str) -> bool {
    media_type.starts_with(BUNDLE_TYPE_PREFIX)
}
