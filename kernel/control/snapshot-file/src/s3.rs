//! A client for the objects below a prefix of an S3 bucket. Its settings come from flags, files and the variables of AWS's own
//! tools; it asks no metadata service.
use crate::{
    Listed,
    error::{BackupError, invalid, read_text},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use md5::{Digest, Md5};
use reqwest::{Method, Proxy, RequestBuilder, Response, StatusCode, Url, redirect};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle, actions::ListObjectsV2};
use sampan_tls::Proxies;
use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};
use tokio::time::{sleep, timeout};

pub const SCHEME: &str = "s3://";

/// Time in which a request must begin after it was signed.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// Time for a response to begin, and for each further chunk. An upload gets a second more for each `MIN_UPLOAD_RATE` bytes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_UPLOAD_RATE: u64 = 64 << 10;

/// The pauses before a request is repeated that the provider was too busy for.
const RETRY_DELAYS: [Duration; 3] = [
    Duration::from_millis(200),
    Duration::from_secs(1),
    Duration::from_secs(5),
];

/// The header without which a bucket with Object Lock refuses an upload.
const CHECKSUM: &str = "content-md5";

/// The most that S3 takes in one request.
const MAX_OBJECT_BYTES: u64 = 5 << 30;
const MAX_XML_BYTES: u64 = 4 << 20;
const MAX_PAGES: usize = 200;

/// `s3://BUCKET/KEY`, where the key is that of an object or a prefix, and may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    bucket: String,
    key: String,
}

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rest = text.strip_prefix(SCHEME).unwrap_or_default();
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        // A URL would resolve these parts, and name another object.
        let has_dots = rest.split('/').any(|part| matches!(part, "." | ".."));
        if bucket.is_empty() || !is_name || has_dots {
            return Err("expected s3://BUCKET/PATH; the server's address goes into --s3-endpoint");
        }
        Ok(Location {
            bucket: bucket.to_owned(),
            key: key.trim_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.bucket, self.key)
    }
}

impl Location {
    /// Splits the location of an object into its prefix and its name.
    pub fn split(&self) -> Option<(Location, &str)> {
        let (key, name) = self.key.rsplit_once('/').unwrap_or(("", &self.key));
        let bucket = self.bucket.clone();
        let key = key.to_owned();
        (!name.is_empty()).then_some((Location { bucket, key }, name))
    }

    fn key_of(&self, name: &str) -> String {
        format!("{}/{name}", self.key).trim_start_matches('/').to_owned()
    }

    fn error(&self, reason: impl fmt::Display) -> BackupError {
        BackupError::S3 {
            url: self.to_string(),
            reason: reason.to_string(),
        }
    }
}

/// How to reach S3. What is `None` is taken from the environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    pub endpoint: Option<Url>,
    pub region: Option<String>,
    pub credentials: Option<PathBuf>,
    /// File with authorities that are trusted besides the machine's.
    pub ca: Option<PathBuf>,
    pub bucket_lookup: BucketLookup,
}

/// The place of the bucket's name in a URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum BucketLookup {
    /// In the host name for AWS, and in the path for any other endpoint
    #[default]
    Auto,
    /// In the host name
    Dns,
    /// In the path
    Path,
}

pub use reqwest::Url as Endpoint;

/// Parses the URL of a server.
pub fn endpoint(text: &str) -> Result<Endpoint, &'static str> {
    let is_plain = |url: &Url| matches!(url.scheme(), "http" | "https") && url.username().is_empty();
    let url = Url::parse(text).ok().filter(is_plain);
    url.ok_or("expected an endpoint as in https://s3.example.com:9000")
}

/// Returns the first of these variables that is set.
fn variable(names: &[&str]) -> Option<String> {
    let mut values = names.iter().filter_map(|name| std::env::var(name).ok());
    values.find(|value| !value.is_empty())
}

impl Config {
    fn bucket(&self, at: &Location) -> Result<Bucket, BackupError> {
        let region = self.region.clone().or(variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let given = self.endpoint.as_ref().map(Url::to_string);
        let given = given.or(variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]));
        // AWS's certificate covers only one more label.
        let is_in_host = given.is_none() && !at.bucket.contains('.');
        let style = match self.bucket_lookup {
            BucketLookup::Dns => UrlStyle::VirtualHost,
            BucketLookup::Auto if is_in_host => UrlStyle::VirtualHost,
            BucketLookup::Auto | BucketLookup::Path => UrlStyle::Path,
        };
        let url = given.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let url = endpoint(&url).map_err(|why| at.error(why))?;
        Bucket::new(url, style, at.bucket.clone(), region).map_err(|error| at.error(error))
    }

    fn credentials(&self, at: &Location) -> Result<Credentials, BackupError> {
        if let Some(credentials) = Credentials::from_env().filter(|_| self.credentials.is_none()) {
            return Ok(credentials);
        }
        let named = variable(&["AWS_SHARED_CREDENTIALS_FILE"]).map(PathBuf::from);
        let usual = std::env::home_dir().map(|home| home.join(".aws/credentials"));
        let path = self
            .credentials
            .clone()
            .or(named)
            .or(usual.filter(|path| path.exists()));
        let advice = "no credentials: give --s3-credentials, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        let profile = variable(&["AWS_PROFILE"]).unwrap_or_else(|| "default".to_owned());
        read_credentials(&path.ok_or_else(|| at.error(advice))?, &profile)
    }

    fn http(&self, at: &Location) -> Result<reqwest::Client, BackupError> {
        let mut authorities = sampan_tls::machine_authorities();
        if let Some(path) = self.ca.clone().or(variable(&["AWS_CA_BUNDLE"]).map(PathBuf::from)) {
            let found = sampan_tls::authorities_in(read_text(&path)?.as_bytes());
            if found.is_empty() {
                return Err(invalid(&path, "it has no certificate in PEM format"));
            }
            authorities.extend(found);
        }
        let proxies = Proxies::from_env();
        let proxy = Proxy::custom(move |url| {
            let proxy = proxies.choose(url.scheme() == "https", url.host_str()?, url.port_or_known_default()?);
            proxy.map(|proxy| proxy.url)
        });
        let tls = sampan_tls::trusting(authorities).map_err(|error| at.error(error))?;
        let builder = reqwest::Client::builder()
            .connect_timeout(IDLE_TIMEOUT)
            .redirect(redirect::Policy::none());
        let client = builder.proxy(proxy).tls_backend_preconfigured(tls).build();
        client.map_err(|error| at.error(error))
    }
}

/// Reads a profile of AWS's credentials file. Lines before the first section count too, so a file of variables will do.
fn read_credentials(path: &Path, profile: &str) -> Result<Credentials, BackupError> {
    let text = read_text(path)?;
    let mut values = BTreeMap::new();
    let mut is_wanted = true;
    for line in text.lines().map(str::trim) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_wanted = section.trim() == profile;
        } else if is_wanted && let Some((name, value)) = line.trim_start_matches("export ").split_once('=') {
            values.insert(name.trim().to_lowercase(), value.trim().trim_matches(['"', '\'']));
        }
    }
    let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
    match names.map(|name| values.remove(name).filter(|value| !value.is_empty())) {
        [Some(key), Some(secret), None] => Ok(Credentials::new(key, secret)),
        [Some(key), Some(secret), Some(token)] => Ok(Credentials::new_with_token(key, secret, token)),
        _ => Err(invalid(
            path,
            format!("expected {} and {} in the profile [{profile}]", names[0], names[1]),
        )),
    }
}

/// The objects directly below a prefix.
pub struct Client {
    prefix: Location,
    bucket: Bucket,
    credentials: Credentials,
    http: reqwest::Client,
}

impl Client {
    /// Reads the credentials and the trusted authorities. Blocks.
    pub fn new(prefix: Location, config: &Config) -> Result<Self, BackupError> {
        Ok(Client {
            bucket: config.bucket(&prefix)?,
            credentials: config.credentials(&prefix)?,
            http: config.http(&prefix)?,
            prefix,
        })
    }

    /// Stores an object, whole or not at all.
    pub async fn put(&self, name: &str, content: Vec<u8>) -> Result<(), BackupError> {
        if content.len() as u64 > MAX_OBJECT_BYTES {
            return Err(self.prefix.error("the snapshot exceeds 5 GiB: save it to a directory"));
        }
        let key = self.prefix.key_of(name);
        let hashed = sampan_tasks::spawn_blocking(move || (STANDARD.encode(Md5::digest(&content)), content)).await;
        let (checksum, content) = hashed.map_err(|error| self.prefix.error(error))?;
        let mut action = self.bucket.put_object(Some(&self.credentials), &key);
        action.headers_mut().insert(CHECKSUM, checksum.clone());
        let limit = IDLE_TIMEOUT + Duration::from_secs(content.len() as u64 / MIN_UPLOAD_RATE);
        let request = self.http.put(action.sign(SIGNATURE_LIFETIME));
        let request = request.header(CHECKSUM, checksum).body(content);
        self.exchange(&Method::PUT, request, limit).await.map(drop)
    }

    /// Fetches an object, and passes the size of each chunk to `progress`.
    pub async fn get(&self, name: &str, progress: impl Fn(u64)) -> Result<Vec<u8>, BackupError> {
        let key = self.prefix.key_of(name);
        let url = self
            .bucket
            .get_object(Some(&self.credentials), &key)
            .sign(SIGNATURE_LIFETIME);
        let response = self.send(Method::GET, url).await?;
        self.read(response, MAX_OBJECT_BYTES, progress).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let key = self.prefix.key_of(name);
        let url = self
            .bucket
            .delete_object(Some(&self.credentials), &key)
            .sign(SIGNATURE_LIFETIME);
        self.send(Method::DELETE, url).await.map(drop)
    }

    /// Lists the objects whose names begin with `start`.
    pub async fn list(&self, start: &str) -> Result<Vec<Listed>, BackupError> {
        let mut all = Vec::new();
        let prefix = self.prefix.key_of("");
        let mut request = self.bucket.list_objects_v2(Some(&self.credentials));
        request.with_prefix(self.prefix.key_of(start));
        request.with_delimiter("/");

        for _ in 0..MAX_PAGES {
            let response = self.send(Method::GET, request.sign(SIGNATURE_LIFETIME)).await?;
            let page = ListObjectsV2::parse_response(&in_amazons_namespace(&self.read_xml(response).await?));
            let page = page.map_err(|error| self.failed(format!("its answer is not a list of S3 ({error})")))?;

            all.extend(page.contents.into_iter().filter_map(|object| {
                Some(Listed {
                    modified: object
                        .last_modified
                        .and_then(|time| Timestamp::from_nanosecond(time.as_nanosecond()).ok())
                        .unwrap_or_default(),
                    name: object
                        .key
                        .strip_prefix(&prefix)
                        .filter(|name| !name.is_empty())?
                        .to_owned(),
                    bytes: object.size.unwrap_or_default(),
                })
            }));

            match page.next_continuation_token {
                Some(token) => request.with_continuation_token(token),
                None => return Ok(all),
            }
        }
        Err(self.failed(format!("its list has more than {MAX_PAGES} pages")))
    }

    async fn send(&self, method: Method, url: Url) -> Result<Response, BackupError> {
        let request = self.http.request(method.clone(), url);
        self.exchange(&method, request, IDLE_TIMEOUT).await
    }

    /// Sends a request, again if the provider is busy. Each request of this client is safe to repeat.
    async fn exchange(
        &self,
        method: &Method,
        mut request: RequestBuilder,
        limit: Duration,
    ) -> Result<Response, BackupError> {
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            let again = request.try_clone().zip(delays.next());
            let response = self.within(limit, request.send()).await?;
            match again {
                _ if response.status().is_success() => return Ok(response),
                Some((copy, delay)) if is_busy(response.status()) => {
                    request = copy;
                    sleep(delay).await;
                }
                _ => return Err(self.refusal(method, response).await),
            }
        }
    }

    async fn refusal(&self, method: &Method, response: Response) -> BackupError {
        let status = response.status();
        let region = response.headers().get("x-amz-bucket-region");
        let region = region.and_then(|region| region.to_str().ok());
        let advice = region
            .filter(|region| *region != self.bucket.region())
            .map(|region| format!(": the bucket is in another region, so give --s3-region {region}"));
        let xml = self.read_xml(response).await.unwrap_or_default();
        let element = |tag: &str| {
            let text = xml.split_once(tag)?.1.chars().take_while(|c| *c != '<');
            Some(format!(
                ": {}",
                String::from_iter(text.filter(|c| !c.is_control()).take(300))
            ))
        };
        let details = String::from_iter(["<Code>", "<Message>"].into_iter().filter_map(element));
        let needs_host = details.contains("SecondLevelDomainForbidden") || details.contains("PathStyleDomainForbidden");
        let advice = advice.or(needs_host.then(|| ": give --s3-bucket-lookup dns".to_owned()));
        self.failed(format!(
            "{method} is answered with {status}{details}{}",
            advice.unwrap_or_default()
        ))
    }

    async fn read_xml(&self, response: Response) -> Result<String, BackupError> {
        let bytes = self.read(response, MAX_XML_BYTES, drop).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn read(&self, mut response: Response, limit: u64, progress: impl Fn(u64)) -> Result<Vec<u8>, BackupError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.within(IDLE_TIMEOUT, response.chunk()).await? {
            if (body.len() + chunk.len()) as u64 > limit {
                return Err(self.failed(format!("its answer has more than {limit} bytes")));
            }
            body.extend_from_slice(&chunk);
            progress(chunk.len() as u64);
        }
        Ok(body)
    }

    async fn within<T>(
        &self,
        limit: Duration,
        step: impl Future<Output = reqwest::Result<T>>,
    ) -> Result<T, BackupError> {
        let result = timeout(limit, step).await;
        let result = result.map_err(|_| self.failed(format!("no answer within {limit:?}")))?;
        // The URL has the signature.
        result.map_err(|error| {
            let mut reason = sampan_tls::origin(&error.without_url());
            if reason.contains("UnknownIssuer") {
                reason.push_str(": give the certificate of its authority with --s3-ca");
            }
            self.failed(reason)
        })
    }

    fn failed(&self, reason: String) -> BackupError {
        self.prefix
            .error(format!("{}: {reason}", self.bucket.base_url().authority()))
    }
}

fn is_busy(status: StatusCode) -> bool {
    matches!(status.as_u16(), 429 | 500 | 502..=504)
}

/// Gives a list the only XML namespace that the parser knows. Google Cloud Storage has another.
fn in_amazons_namespace(xml: &str) -> String {
    let root = xml.split_once("<ListBucketResult");
    match root.and_then(|(_, rest)| rest.split_once('>')) {
        Some((_, content)) => format!("<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{content}"),
        None => xml.to_owned(),
    }
}

#[cfg(test)]
#[path = "s3_tests.rs"]
mod tests;
