//! The requests of artifacts: blobs in memory, and uploads.

use super::{Backoff, Registry, RequestFailure};
use crate::{
    digest::Digest,
    error::{ImageError, Result},
    manifest::Descriptor,
};
use bytes::Bytes;
use reqwest::{
    Method, Url,
    header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION},
};

impl Registry {
    /// Makes the client ask for tokens that allow a push.
    pub(crate) fn pushing(self) -> Self {
        let actions = "pull,push";
        Self { actions, ..self }
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("{}/v2/{}/{path}", self.base, self.image.repository())
    }

    /// Fetches a blob of at most `limit` bytes, and verifies its digest.
    pub(crate) async fn read_blob(&self, blob: &Descriptor, limit: u64) -> Result<Vec<u8>> {
        let what = format!("blob {} in registry {}", blob.digest, self.name());
        if blob.size > limit {
            return Err(ImageError::too_large(what, format!("{} KiB", limit >> 10)));
        }
        let mut bytes = Vec::new();
        let mut most = 0;
        let mut backoff = Backoff::default();
        while let Err(failure) = self.read_rest(blob, &mut bytes, &what).await {
            if bytes.len() > most {
                most = bytes.len();
                backoff.reset();
            }
            backoff.pause(failure).await?;
        }
        let actual = Digest::of(&bytes);
        if actual != blob.digest {
            let expected = blob.digest.to_string();
            let actual = actual.to_string();
            return Err(ImageError::DigestMismatch { what, expected, actual });
        }
        Ok(bytes)
    }

    /// Adds the rest of a blob to its first bytes.
    async fn read_rest(&self, blob: &Descriptor, bytes: &mut Vec<u8>, what: &str) -> Result<(), RequestFailure> {
        let (mut response, begins) = self.blob(blob, bytes.len() as u64).await?;
        if begins == 0 {
            bytes.clear();
        }
        while let Some(chunk) = self.chunk(&mut response).await? {
            if (bytes.len() + chunk.len()) as u64 > blob.size {
                return Err(ImageError::too_large(what, format!("{} bytes", blob.size)).into());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(())
    }

    /// Uploads a blob in one piece.
    pub(crate) async fn put_blob(&self, bytes: Bytes) -> Result<(), RequestFailure> {
        let url = self.url("blobs/uploads/");
        let empty = [(CONTENT_LENGTH, "0".to_owned())];
        let started = self.send(Method::POST, &url, &empty, None).await?;
        let location = started.headers().get(LOCATION).and_then(|value| value.to_str().ok());
        let is_secure = |to: &Url| to.scheme() == "https" || to.scheme() == started.url().scheme();
        let target = location
            .and_then(|text| started.url().join(text).ok())
            .filter(is_secure);
        let mut target = target.ok_or_else(|| self.unreachable("it names no usable address for the upload"))?;
        let digest = Digest::of(&bytes).to_string();
        target.query_pairs_mut().append_pair("digest", &digest);
        let headers = [(CONTENT_TYPE, "application/octet-stream".to_owned())];
        self.send(Method::PUT, target.as_str(), &headers, Some(bytes)).await?;
        Ok(())
    }

    /// Stores a manifest under a tag.
    pub(crate) async fn put_manifest(&self, tag: &str, media_type: &str, bytes: Bytes) -> Result<(), RequestFailure> {
        let url = self.url(&format!("manifests/{tag}"));
        let headers = [(CONTENT_TYPE, media_type.to_owned())];
        self.send(Method::PUT, &url, &headers, Some(bytes)).await?;
        Ok(())
    }
}
