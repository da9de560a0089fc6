//! A client of the registry API. Limits the size of responses, and marks transient failures.
//!
//! The user's credentials go only to the registry's origin (scheme, host and port) and to the token service that the
//! registry itself names. A token goes only to the origin that asked for it.

mod artifacts;
mod challenge;
mod failure;
mod redirect;
mod referrers;
mod transport;

use crate::{
    auth::{Credentials, Secret},
    digest::Digest,
    error::{ImageError, Result},
    manifest::{DOCKER_INDEX, DOCKER_MANIFEST, Descriptor, MAX_DOCUMENT, OCI_INDEX, OCI_MANIFEST},
    mirror::Mirror,
    pull_options::PullOptions,
    reference::Reference,
    retry_times::RetryTimes,
};
use bytes::Bytes;
use challenge::Challenge;
use redirect::MAX_REDIRECTS;
use reqwest::{
    Client, Method, RequestBuilder, Response, StatusCode, Url,
    header::{ACCEPT, AUTHORIZATION, CONTENT_RANGE, CONTENT_TYPE, HeaderName, HeaderValue, RANGE, WWW_AUTHENTICATE},
};
use sampan_tls::Proxies;
use std::{collections::HashMap, time::Duration};
use tokio::{sync::Mutex, time::timeout};
use url::Origin;

pub use failure::{Backoff, RequestFailure, with_retries};
pub use transport::transfer_time;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a whole document.
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Limit in bytes of a token response and of an error response.
const MAX_RESPONSE: u64 = 256 << 10;

/// A registry, as a client for one image.
pub struct Registry {
    client: Client,
    proxies: Proxies,
    retry_times: RetryTimes,
    /// For example `https://host:port`.
    base: String,
    /// The fingerprint of the credentials, if they are a pod's.
    pub login: Option<Digest>,
    image: Reference,
    /// For a mirror, the image's own registry.
    original: Option<String>,
    credentials: Credentials,
    /// The actions for which tokens are requested.
    actions: &'static str,
    /// The header for each origin. Set after its first 401, and renewed when it has expired.
    authorizations: Mutex<HashMap<Origin, HeaderValue>>,
}

impl Registry {
    /// Connects to the image's repository in a mirror, which never gets the credentials for the original.
    pub async fn connect_mirror(mirror: &Mirror, image: &Reference, options: &PullOptions) -> Result<Self> {
        let options = PullOptions {
            auth: options.mirror_auth.clone(),
            ..options.clone()
        };
        Ok(Self::connect(&mirror.name_of(image)?, &options).await?.mirroring(image))
    }

    /// Determines whether the registry uses TLS.
    pub async fn connect(image: &Reference, options: &PullOptions) -> Result<Self> {
        let credentials = options.auth.find(image).await?;
        let host = image.host();
        let client = transport::client(options).await?;
        let is_listed = |plain: &String| plain == host || plain == image.registry();
        let plain = options.plain_http.iter().any(is_listed)
            || (image.is_loopback() && transport::speaks_plain_http(&client, host).await);
        let base = format!("{}://{host}", if plain { "http" } else { "https" });
        Ok(Self {
            client,
            proxies: options.proxies.clone(),
            retry_times: options.retry_times.clone(),
            base,
            login: options.auth.fingerprint(image),
            image: image.clone(),
            original: None,
            credentials,
            actions: "pull",
            authorizations: Mutex::default(),
        })
    }

    /// Names the image's own registry in each request, as containerd does, for mirrors that serve several.
    pub(crate) fn mirroring(self, original: &Reference) -> Self {
        let original = Some(original.registry().to_owned());
        Self { original, ..self }
    }

    /// Returns whether anybody would get what this client gets. A mirror may have credentials of its own.
    pub fn is_anonymous(&self) -> bool {
        self.credentials.secret.is_none() && self.original.is_none()
    }

    /// Returns host and port, for messages.
    pub fn name(&self) -> &str {
        self.image.registry()
    }

    async fn ask_for_document(&self, method: Method, of: &str) -> Result<Response, RequestFailure> {
        let url = self.url(&format!("manifests/{of}"));
        let accept = [OCI_INDEX, OCI_MANIFEST, DOCKER_INDEX, DOCKER_MANIFEST].join(", ");
        self.send(method, &url, &[(ACCEPT, accept)], None).await
    }

    /// Asks with HEAD for the digest of a tag or digest. After a failure the caller fetches the document, since only the
    /// answer to GET has the registry's message.
    pub async fn digest_of(&self, of: &str) -> Option<Digest> {
        let answer = timeout(DOCUMENT_TIMEOUT, self.ask_for_document(Method::HEAD, of)).await;
        expected_digest(of, &answer.ok()?.ok()?)
    }

    /// Fetches the manifest or index of a tag or digest, without retries. Verifies the digest if one was given.
    async fn document(&self, of: &str) -> Result<(Vec<u8>, Digest), RequestFailure> {
        let fetch = async {
            let response = self.ask_for_document(Method::GET, of).await?;
            let expected = expected_digest(of, &response);
            let what = format!("manifest of {}", self.image.familiar());
            let body = self.body(response, MAX_DOCUMENT, &what).await?;
            Ok::<_, RequestFailure>((body, expected, what))
        };
        let (body, expected, what) = match timeout(DOCUMENT_TIMEOUT, fetch).await {
            Ok(fetched) => fetched?,
            Err(_) => return Err(self.unreachable("it takes too long to respond").transient()),
        };
        let actual = Digest::of(&body);
        if let Some(expected) = expected
            && expected != actual
        {
            let what = format!("{what} in registry {}", self.name());
            let expected = expected.to_string();
            let actual = actual.to_string();
            return Err(ImageError::DigestMismatch { what, expected, actual }.into());
        }
        Ok((body, actual))
    }

    /// As [`Registry::document`], with retries.
    pub async fn document_with_retries(&self, of: &str) -> Result<(Vec<u8>, Digest)> {
        with_retries(|| self.document(of)).await
    }

    /// Fetches the first document of a pull. A mirror gets no retries, so that one that is down delays the next source little.
    pub async fn first_document(&self, of: &str) -> Result<(Vec<u8>, Digest)> {
        match self.original {
            Some(_) => self.document(of).await.map_err(|failure| failure.error),
            None => self.document_with_retries(of).await,
        }
    }

    /// Requests a blob from an offset on. Returns the offset at which the response really starts. The content is not
    /// verified yet.
    pub async fn blob(&self, blob: &Descriptor, offset: u64) -> Result<(Response, u64), RequestFailure> {
        let url = self.url(&format!("blobs/{}", blob.digest));
        let accept = (ACCEPT, "application/octet-stream, */*".to_owned());
        if offset > 0 {
            match self
                .get(&url, &[accept.clone(), (RANGE, format!("bytes={offset}-"))])
                .await
            {
                Ok(response) if response.status() != StatusCode::PARTIAL_CONTENT => return Ok((response, 0)),
                Ok(response) if starts_at(&response, offset) => return Ok((response, offset)),
                Err(failure) if !failure.is_unsupported() => return Err(failure),
                // The same range would fail in every later pull.
                _ => {}
            }
        }
        Ok((self.get(&url, &[accept]).await?, 0))
    }

    pub fn unreachable(&self, reason: &str) -> ImageError {
        ImageError::Unreachable {
            registry: self.name().to_owned(),
            reason: reason.to_owned(),
        }
    }

    async fn get(&self, url: &str, headers: &[(HeaderName, String)]) -> Result<Response, RequestFailure> {
        self.send(Method::GET, url, headers, None).await
    }

    /// Sends a request, and repeats it once for each origin that asks for authentication.
    async fn send(
        &self,
        method: Method,
        url: &str,
        headers: &[(HeaderName, String)],
        body: Option<Bytes>,
    ) -> Result<Response, RequestFailure> {
        let own = Url::parse(&self.base).ok().map(|base| base.origin());
        let mut url =
            Url::parse(url).map_err(|error| self.unreachable(&format!("its address is not a URL: {error}")))?;

        if let Some(original) = &self.original
            && !url.query_pairs().any(|(key, _)| key == "ns")
        {
            let others = url.query().map(|query| format!("{query}&")).unwrap_or_default();
            url.set_query(Some(&format!("{others}ns={original}")));
        }

        let mut answered = Vec::new();
        loop {
            let sent = self.authorizations.lock().await.clone();
            let request_for = |url: &Url| {
                let mut request = self.client.request(method.clone(), url.clone());
                if let Some(body) = &body {
                    request = request.body(body.clone());
                }
                for (name, value) in headers {
                    request = request.header(name, value);
                }
                match sent.get(&url.origin()) {
                    Some(value) => request.header(AUTHORIZATION, value.clone()),
                    None => request,
                }
            };

            let response = self.follow(url.clone(), request_for).await?;
            if response.status().is_success() {
                return Ok(response);
            }

            let origin = response.url().origin();
            let withheld =
                (Some(&origin) != own.as_ref()).then(|| Credentials::withheld_from(&origin.ascii_serialization()));
            let credentials = withheld.as_ref().unwrap_or(&self.credentials);
            let is_new = !answered.contains(&origin) && answered.len() <= MAX_REDIRECTS;
            if response.status() == StatusCode::UNAUTHORIZED
                && is_new
                && self.authorize(&response, credentials, sent.get(&origin)).await?
            {
                answered.push(origin);
                continue;
            }
            return Err(self.refusal(response, credentials).await);
        }
    }

    /// Answers the authentication challenge of a response, for its origin. Returns false if there is no new answer.
    async fn authorize(
        &self,
        response: &Response,
        credentials: &Credentials,
        stale: Option<&HeaderValue>,
    ) -> Result<bool, RequestFailure> {
        let mut current = self.authorizations.lock().await;
        let origin = response.url().origin();
        if current.get(&origin) != stale {
            // Another request has authenticated meanwhile.
            return Ok(current.contains_key(&origin));
        }

        let challenges = response.headers().get_all(WWW_AUTHENTICATE);
        let challenge = Challenge::choose(challenges.iter().filter_map(|value| value.to_str().ok()));
        let value = match (challenge, &credentials.secret) {
            (Some(Challenge::Basic), Some(Secret::Basic { user, password })) => challenge::basic(user, password),
            (Some(Challenge::Bearer { .. }), Some(Secret::Bearer(token))) => challenge::bearer(token),
            (Some(Challenge::Bearer { realm, service, scope }), _) => {
                let realm = self.realm(&realm, response.url())?;
                Some(self.token(realm, service.as_deref(), &scope, credentials).await?)
            }
            _ => None,
        };

        let useful = value.is_some() && value.as_ref() != stale;
        match value {
            Some(value) => current.insert(origin, value),
            None => current.remove(&origin),
        };
        Ok(useful)
    }

    fn malformed_token_service(&self, reason: &str) -> ImageError {
        ImageError::malformed(format!("token service of registry {}", self.name()), reason.to_owned())
    }

    /// Parses the URL of a token service from the challenge that `named_by` has sent.
    fn realm(&self, realm: &str, named_by: &Url) -> Result<Url> {
        let url = Url::parse(realm).map_err(|_| self.malformed_token_service("its address is not a URL"))?;
        if url.scheme() != "https" && url.scheme() != named_by.scheme() {
            return Err(self.malformed_token_service("its address must start with https://, as the registry's does"));
        }
        Ok(url)
    }

    /// Requests a token for the repository, and for the scopes that the challenge names.
    async fn token(
        &self,
        mut realm: Url,
        service: Option<&str>,
        asked: &str,
        credentials: &Credentials,
    ) -> Result<HeaderValue, RequestFailure> {
        let own = format!("repository:{}:{}", self.image.repository(), self.actions);
        let mut scopes = vec![own.as_str()];
        scopes.extend(asked.split_whitespace().filter(|scope| *scope != own));

        // A form has the scopes in one field, a query in one each.
        let has_identity = matches!(credentials.secret, Some(Secret::Identity(_)));
        let joined = scopes.join(" ");
        let scopes = if has_identity { vec![joined.as_str()] } else { scopes };

        let mut wanted: Vec<(&str, &str)> = service.map(|service| ("service", service)).into_iter().collect();
        wanted.extend(scopes.into_iter().map(|scope| ("scope", scope)));
        if !has_identity {
            realm.query_pairs_mut().extend_pairs(&wanted);
        }

        let origin = realm.origin();
        let request_for = |url: &Url| {
            let secret = credentials.secret.as_ref().filter(|_| url.origin() == origin);
            self.token_request(url.clone(), &wanted, secret)
        };
        let answer = async {
            let response = self.follow(realm, request_for).await?;
            // OAuth 2 answers an expired token with 400 (RFC 6749, 5.2).
            if response.status() == StatusCode::BAD_REQUEST && has_identity {
                let status = StatusCode::UNAUTHORIZED;
                let headers = response.headers();
                return Err(failure::of_status(&self.image, credentials, status, headers, &[]));
            }
            if !response.status().is_success() {
                return Err(self.refusal(response, credentials).await);
            }
            self.body(response, MAX_RESPONSE, "the answer of the token service")
                .await
        };

        let late = |_| {
            self.unreachable("its token service takes too long to respond")
                .transient()
        };
        let body = timeout(DOCUMENT_TIMEOUT, answer).await.map_err(late)??;

        let token =
            challenge::token_of(&body).ok_or_else(|| self.malformed_token_service("its answer has no token"))?;
        Ok(challenge::bearer(&token).ok_or_else(|| self.malformed_token_service("its token is not text"))?)
    }

    fn token_request(&self, url: Url, wanted: &[(&str, &str)], secret: Option<&Secret>) -> RequestBuilder {
        match secret {
            Some(Secret::Identity(token)) => {
                let form = url::form_urlencoded::Serializer::new(String::new())
                    .extend_pairs(wanted)
                    .append_pair("client_id", "sampan")
                    .append_pair("grant_type", "refresh_token")
                    .append_pair("refresh_token", token)
                    .finish();
                let request = self.client.post(url);
                request
                    .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                    .body(form)
            }
            Some(Secret::Basic { user, password }) => self.client.get(url).basic_auth(user, Some(password)),
            _ => self.client.get(url),
        }
    }

    /// Reads a response of up to `limit` bytes.
    async fn body(&self, mut response: Response, limit: u64, what: &str) -> Result<Vec<u8>, RequestFailure> {
        let too_large = || ImageError::too_large(what, format!("{} KiB", limit >> 10));
        if response.content_length().is_some_and(|length| length > limit) {
            return Err(too_large().into());
        }
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk(&mut response).await? {
            if (body.len() + chunk.len()) as u64 > limit {
                return Err(too_large().into());
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    async fn refusal(&self, response: Response, credentials: &Credentials) -> RequestFailure {
        let status = response.status();
        let headers = response.headers().clone();
        let url = response.url().clone();
        let body = timeout(CONNECT_TIMEOUT, self.body(response, MAX_RESPONSE, "error")).await;
        let body = body.ok().and_then(Result::ok).unwrap_or_default();
        let failure = failure::of_status(&self.image, credentials, status, &headers, &body);
        if let Some(delay) = failure.after {
            self.retry_times.delay(self.caller(), delay);
        }
        // Only without TLS can the answer be the proxy's own.
        if url.scheme() == "http" {
            self.naming_proxy(failure, &url)
        } else {
            failure
        }
    }
}

/// Returns the digest that was asked for, or else the one that the response names.
fn expected_digest(of: &str, response: &Response) -> Option<Digest> {
    let promised = response.headers().get("docker-content-digest");
    of.parse().ok().or_else(|| promised?.to_str().ok()?.parse().ok())
}

/// Returns false if a partial response names another start than `offset`.
fn starts_at(response: &Response, offset: u64) -> bool {
    let range = response.headers().get(CONTENT_RANGE);
    range.is_none_or(|range| range.as_bytes().starts_with(format!("bytes {offset}-").as_bytes()))
}
