//! A small client of Kubernetes' REST API.
use super::proxy;
use crate::any_object::{api_version_of, kind_of, metadata_of};
use anyhow::{Context, Result, bail, ensure};
use federation_model::{api_path, views::ObjectList};
use reqwest::{Method, Proxy, StatusCode, Url, header, redirect};
use rustls::{
    pki_types::{PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};
use sampan_api::views::ObjectMeta;
use sampan_output::terminal;
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The most bytes of a response.
const MAX_RESPONSE: usize = 64 << 20;

/// Objects in one page. So many of the largest fit into a response.
const PAGE: usize = 40;

/// A request is sent this often to a server that asks for pauses, as in client-go, and this often to one that fails.
const MAX_ATTEMPTS: u32 = 10;
const MAX_FAILURES: u32 = 4;

const FIRST_DELAY: Duration = Duration::from_millis(250);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A longer `Retry-After` ends the command.
const MAX_DELAY: Duration = Duration::from_secs(120);

const JSON: &str = "application/json";
const FLAGS: &str = "application/json;g=config.k8s.io;v=v1beta1;as=Flagz";

/// The error for a `Retry-After` that the client does not wait for.
#[derive(Debug, thiserror::Error)]
#[error("{server} asks for a pause of {} s: try again then", .delay.as_secs())]
struct Busy {
    server: String,
    delay: Duration,
}

struct Response {
    status: StatusCode,
    retry_after: Option<Duration>,
    json: Value,
}

/// The address of a cluster's API, and the credentials for it. Empty texts stand for none.
#[derive(Default)]
pub struct Endpoint {
    pub url: String,
    /// Without one, the machine's authorities count.
    pub ca_pem: String,
    pub cert_pem: String,
    pub key_pem: String,
    pub token: String,
    /// Without one, the variables for proxies count.
    pub proxy: String,
}

pub struct Client {
    pub endpoint: Endpoint,
    http: reqwest::Client,
    pub timeout: Duration,
}

/// Returns the path of an object's collection. The plurals of the kinds that this crate writes end in `s`.
pub fn collection(object: &Value) -> String {
    let root = api_path(api_version_of(object));
    let plural = format!("{}s", kind_of(object).to_lowercase());
    let metadata = metadata_of(object);
    if metadata.has(ObjectMeta::NAMESPACE) {
        format!("{root}/namespaces/{}/{plural}", metadata.namespace())
    } else {
        format!("{root}/{plural}")
    }
}

pub fn path(object: &Value) -> String {
    format!("{}/{}", collection(object), metadata_of(object).name())
}

impl Client {
    /// `timeout` is that of each request.
    ///
    /// # Errors
    /// If the URL is not one of HTTPS, or the proxy or the client's certificate or key is invalid.
    pub fn new(mut endpoint: Endpoint, timeout: Duration) -> Result<Self> {
        endpoint.url = endpoint.url.trim_end_matches('/').to_owned();
        ensure!(
            endpoint.url.starts_with("https://"),
            "{:?} is no https:// URL",
            endpoint.url
        );

        let authorities = if endpoint.ca_pem.is_empty() {
            sampan_tls::machine_authorities()
        } else {
            sampan_tls::authorities_in(endpoint.ca_pem.as_bytes())
        };
        let mut config = sampan_tls::trusting(authorities)?;
        if !endpoint.cert_pem.is_empty() {
            let chain = sampan_tls::authorities_in(endpoint.cert_pem.as_bytes());
            let key = PrivateKeyDer::from_pem_slice(endpoint.key_pem.as_bytes()).ok();
            let key = key.context("the client's key is invalid")?;
            let pair = CertifiedKey::from_der(chain, key, config.crypto_provider());
            let pair = pair.context("the client's certificate is invalid")?;
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
        }

        let mut builder = reqwest::Client::builder().no_proxy().redirect(redirect::Policy::none());
        let given = Some(endpoint.proxy.clone()).filter(|proxy| !proxy.is_empty());
        if let Some(proxy) = given.or_else(|| proxy::of_environment(&endpoint.url)) {
            builder = builder.proxy(Proxy::https(proxy::parse(&proxy)?)?);
        }
        let http = builder.timeout(timeout).tls_backend_preconfigured(config).build()?;

        Ok(Client {
            endpoint,
            http,
            timeout,
        })
    }

    /// Reads the items of a list page by page; none if its kind does not exist.
    pub(crate) async fn list(&self, path: &str) -> Result<Vec<Value>> {
        let mut all = Vec::new();
        let mut next = String::new();
        let mut may_restart = true;
        loop {
            let mut url = self.url(path)?;
            url.query_pairs_mut()
                .append_pair("limit", &PAGE.to_string())
                .append_pair("continue", &next);
            let response = self.send(Method::GET, url, JSON, None).await?;
            if response.status == StatusCode::GONE && may_restart {
                all.clear();
                next.clear();
                may_restart = false;
                continue;
            }

            let mut page = self.content(response)?.unwrap_or_default();
            if let Value::Array(items) = page["items"].take() {
                all.extend(items);
            }
            ObjectList::new(&page).metadata().continue_token().clone_into(&mut next);
            if next.is_empty() {
                return Ok(all);
            }
        }
    }

    /// Reads the flags of the server, by their names.
    pub(crate) async fn flags(&self) -> Result<Value> {
        let page = self.call(Method::GET, "/flagz", FLAGS, None).await?;
        Ok(page.context("the server has no /flagz")?["flags"].take())
    }

    /// Reads an object; `None` if it does not exist.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Value>> {
        self.call(Method::GET, path, JSON, None).await
    }

    /// Reads a path until a condition holds or the time is over, and returns its last value; null if it does not exist. The
    /// server may restart meanwhile, but a pause that is too long to wait for ends the reading.
    pub(crate) async fn wait(&self, path: &str, timeout: Duration, holds: &impl Fn(&Value) -> bool) -> Result<Value> {
        let began = Instant::now();
        loop {
            let value = self.find(path).await.map(Option::unwrap_or_default);
            let is_busy = value.as_ref().is_err_and(|error| error.is::<Busy>());
            if is_busy || value.as_ref().is_ok_and(holds) || began.elapsed() >= timeout {
                return value;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Succeeds, too, if the object does not exist.
    pub(crate) async fn delete(&self, path: &str) -> Result<()> {
        self.call(Method::DELETE, path, JSON, None).await?;
        Ok(())
    }

    pub(crate) async fn post(&self, path: &str, object: &Value) -> Result<Value> {
        self.write(Method::POST, path, JSON, object).await
    }

    pub(crate) async fn merge(&self, path: &str, patch: &Value) -> Result<Value> {
        self.write(Method::PATCH, path, "application/merge-patch+json", patch)
            .await
    }

    pub(crate) async fn apply(&self, object: &Value) -> Result<Value> {
        let path = format!("{}?fieldManager=sampan-federation&force=true", path(object));
        self.write(Method::PATCH, &path, "application/apply-patch+yaml", object)
            .await
    }

    async fn write(&self, method: Method, path: &str, media_type: &str, body: &Value) -> Result<Value> {
        let written = self.call(method, path, media_type, Some(body)).await?;
        written.with_context(|| format!("{}{path} does not exist", self.endpoint.url))
    }

    async fn call(&self, method: Method, path: &str, media_type: &str, body: Option<&Value>) -> Result<Option<Value>> {
        self.content(self.send(method, self.url(path)?, media_type, body).await?)
    }

    fn url(&self, path: &str) -> Result<Url> {
        let server = &self.endpoint.url;
        Url::parse(&format!("{server}{path}")).with_context(|| format!("{server:?} is no valid URL"))
    }

    fn content(&self, Response { status, json, .. }: Response) -> Result<Option<Value>> {
        if status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        if !status.is_success() || !json.is_object() {
            bail!("{} answers {status}: {}", self.endpoint.url, json["message"]);
        }
        Ok(Some(json))
    }

    /// Sends a request, and repeats it after a pause that the server asks for, or after a failure other than a timeout. No
    /// request of this crate does harm if it arrives twice.
    async fn send(&self, method: Method, url: Url, media_type: &str, body: Option<&Value>) -> Result<Response> {
        let server = &self.endpoint.url;
        let mut attempts = 0;
        loop {
            let response = self.exchange(method.clone(), url.clone(), media_type, body).await;
            let backoff = sampan_tasks::backoff::delay(FIRST_DELAY, MAX_DELAY, attempts);
            attempts += 1;
            let is_transient = |error: &reqwest::Error| !error.is_timeout();
            let delay = match response
                .as_ref()
                .map(|response| (response.status.as_u16(), response.retry_after))
            {
                Ok((429 | 500.., Some(delay))) if delay > MAX_DELAY => {
                    let server = server.clone();
                    bail!(Busy { server, delay });
                }
                Ok((429 | 500.., Some(pause))) if attempts < MAX_ATTEMPTS => {
                    terminal::warn(&format!("{server} asks for a pause of {} s", pause.as_secs()));
                    pause
                }
                Ok((429 | 502..=504, None)) if attempts < MAX_FAILURES => backoff,
                Err(error) if attempts < MAX_FAILURES && error.downcast_ref().is_some_and(is_transient) => backoff,
                _ => return response.with_context(|| format!("no answer from {server}")),
            };
            tokio::time::sleep(delay).await;
        }
    }

    async fn exchange(&self, method: Method, url: Url, media_type: &str, body: Option<&Value>) -> Result<Response> {
        let accepted = if body.is_some() { JSON } else { media_type };
        let mut request = self.http.request(method, url).header(header::ACCEPT, accepted);
        if let Some(body) = body {
            request = request.header(header::CONTENT_TYPE, media_type).body(body.to_string());
        }
        if !self.endpoint.token.is_empty() {
            request = request.bearer_auth(&self.endpoint.token);
        }
        let mut response = request.send().await.map_err(reqwest::Error::without_url)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            bytes.extend_from_slice(&chunk);
            ensure!(
                bytes.len() <= MAX_RESPONSE,
                "the response is larger than {} MiB",
                MAX_RESPONSE >> 20
            );
        }
        Ok(Response {
            status: response.status(),
            retry_after: sampan_http::retry_after(response.status(), response.headers()),
            json: serde_json::from_slice(&bytes).unwrap_or_default(),
        })
    }
}
