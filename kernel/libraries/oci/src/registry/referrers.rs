//! Lists the manifests that refer to a digest, as "Listing Referrers" of the OCI distribution specification has it.

use super::{Registry, RequestFailure, redirect, with_retries};
use crate::{
    digest::Digest,
    error::{ImageError, Result},
    manifest::{MAX_DOCUMENT, OCI_INDEX},
};
use reqwest::header::{ACCEPT, HeaderMap, LINK};
use serde::Deserialize;

/// Limit of the referrers of one manifest, and of their pages.
const MAX_REFERRERS: usize = 1024;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Referrer {
    pub(crate) digest: Digest,
    pub(crate) artifact_type: Option<String>,
}

#[derive(Default, Deserialize)]
struct Page {
    manifests: Vec<Referrer>,
    /// The URL of the next page.
    #[serde(skip)]
    next: Option<String>,
}

impl Page {
    /// Some servers answer each unknown path with a web page, which counts as an empty list.
    fn parse(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }
}

impl Registry {
    /// Returns the referrers that the registry's API lists; none if it lacks the API.
    pub(crate) async fn listed_referrers(&self, digest: Digest) -> Result<Vec<Referrer>> {
        let mut url = self.url(&format!("referrers/{digest}"));
        let mut all = Vec::new();
        for number in 0..MAX_REFERRERS {
            let page = with_retries(|| self.page(&url, number == 0)).await?;
            all.extend(page.manifests);
            match page.next {
                _ if all.len() > MAX_REFERRERS => break,
                Some(next) => url = next,
                None => return Ok(all),
            }
        }
        Err(too_many(digest))
    }

    /// Returns the referrers in the index under the tag `sha256-…`, which clients write if they find no API.
    pub(crate) async fn tagged_referrers(&self, digest: Digest) -> Result<Vec<Referrer>> {
        let all = match self.document_with_retries(&format!("sha256-{}", digest.hex())).await {
            Err(ImageError::NotFound { .. }) => Vec::new(),
            found => Page::parse(&found?.0).manifests,
        };
        if all.len() > MAX_REFERRERS {
            return Err(too_many(digest));
        }
        Ok(all)
    }

    async fn page(&self, url: &str, is_first: bool) -> Result<Page, RequestFailure> {
        let lacks_api =
            |failure: &RequestFailure| failure.is_unsupported() || matches!(failure.error, ImageError::NotFound { .. });
        let response = match self.get(url, &[(ACCEPT, OCI_INDEX.to_owned())]).await {
            Err(failure) if is_first && lacks_api(&failure) => return Ok(Page::default()),
            response => response?,
        };
        let next = next_link(response.headers()).map(|link| redirect::target(response.url(), link.as_bytes()));
        let next = next
            .transpose()
            .map_err(|reason| self.unreachable(reason))?
            .map(String::from);
        let body = self.body(response, MAX_DOCUMENT, "the list of referrers").await?;
        Ok(Page {
            next,
            ..Page::parse(&body)
        })
    }
}

fn too_many(digest: Digest) -> ImageError {
    ImageError::too_large(
        format!("the list of referrers of {digest}"),
        format!("{MAX_REFERRERS} entries or pages"),
    )
}

/// Returns the target of the `Link` with the relation `next` (RFC 8288).
fn next_link(headers: &HeaderMap) -> Option<&str> {
    let values = headers.get_all(LINK).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split('<')).find_map(|link| {
        let (target, parameters) = link.split_once('>')?;
        let is_next = |parameter: &str| parameter.replace([' ', '"'], "").eq_ignore_ascii_case("rel=next");
        parameters.split([';', ',']).any(is_next).then_some(target)
    })
}
