//! Finds the manifest for this node with few GET requests. Registries count those as pulls, but not HEAD requests.
use crate::store::Store;
use sampan_oci::{
    Digest, Reference, Result,
    error::blocking,
    manifest::{DescribedPlatform, Descriptor, Manifest, OCI_MANIFEST},
    registry::Registry,
    selection::Selected,
};

/// Returns the manifest that a name refers to now. `other` is that of another pull of this name. The registry is always asked,
/// so it checks the right of each caller. `failures` of the mirrors are added to an error.
pub(crate) async fn manifest(
    store: &Store,
    registry: &Registry,
    image: &Reference,
    other: Option<Selected>,
    failures: &str,
) -> Result<Selected> {
    let wanted = image.digest().map(|digest| digest.to_string());
    let wanted = wanted.as_deref().or(image.tag()).unwrap_or("latest");
    let repository = image.name();
    if (other.is_some() || store.has_repository(&repository))
        && let Some(top) = registry.digest_of(wanted).await
    {
        if let Some(other) = other.filter(|other| other.top == top) {
            return Ok(other);
        }
        if let Some(stored) = stored(store, &repository, top).await {
            return Ok(stored);
        }
    }
    let top = registry.first_document(wanted).await;
    let fetch = |digest: Digest| async move { registry.document_with_retries(&digest.to_string()).await };
    Selected::below(top.map_err(|error| error.followed_by(failures))?, image, fetch).await
}

async fn stored(store: &Store, repository: &str, top: Digest) -> Option<Selected> {
    let known = store.resolve(&format!("{repository}@{top}").parse().ok()?)?;
    let blobs = store.inner.blobs.clone();
    let digest = known.manifest;
    let bytes = blocking(move || blobs.document(&digest)).await.ok()?;
    let mut descriptor = Descriptor::new(OCI_MANIFEST, digest, bytes.len() as u64);
    descriptor.platform = known
        .platform
        .split_once('/')
        .map(|(os, architecture)| DescribedPlatform {
            architecture: architecture.to_owned(),
            os: os.to_owned(),
            variant: None,
        });
    let manifest = Manifest::parse(&bytes, "manifest").ok()?;
    Some(Selected {
        top,
        descriptor,
        bytes,
        manifest,
    })
}
