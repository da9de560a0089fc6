//! Requests to the Kubernetes API of the hub or of the member.
use federation_model::views::ObjectList;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sampan_image_http::{Host, Request, Response};
use serde_json::Value;
use std::{
    fmt, fs,
    path::PathBuf,
    time::{Duration, Instant},
};

/// Admission webhooks may take this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The most characters of a server's message.
pub const MAX_MESSAGE: usize = 500;

/// Objects in one response, unless that is too large.
const PAGE: usize = 200;

/// A request is repeated in place after a `Retry-After` up to this. After a longer one its purpose may be outdated.
const SHORT_PAUSE: Duration = Duration::from_secs(1);
const MAX_REPEATS: usize = 3;

/// The longest `Retry-After` that is obeyed.
const MAX_PAUSE: Duration = Duration::from_secs(600);

pub const JSON: &str = "application/json";
pub const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
pub const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";

#[derive(Clone, Debug)]
pub enum Error {
    /// There was no response, or not one of this API.
    Unreachable(String),
    /// The status and the server's message.
    Refused(u16, String),
    /// The server has asked for a pause, with this status. No request is sent until it is over.
    Busy(u16, String),
    TooLarge(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Error::Unreachable(message)
        | Error::Refused(_, message)
        | Error::Busy(_, message)
        | Error::TooLarge(message)) = self;
        f.write_str(message)
    }
}

pub struct Api<H> {
    pub host: H,
    /// URLs of the same cluster. The first is used until it fails.
    servers: Vec<String>,
    /// The node replaces this file when the token is renewed.
    token: PathBuf,
    read_timeout: Duration,
    /// The end of the last pause, and its cause.
    pause: Option<(Instant, Error)>,
}

impl<H: Host> Api<H> {
    pub fn new(host: H, servers: Vec<String>, token: PathBuf, read_timeout: Duration) -> Self {
        Api {
            host,
            servers,
            token,
            read_timeout,
            pause: None,
        }
    }

    pub fn token(&self) -> String {
        fs::read_to_string(&self.token).unwrap_or_default().trim().to_owned()
    }

    pub fn get(&mut self, path: &str) -> Result<Value, Error> {
        self.get_as(path, JSON)
    }

    pub fn get_as(&mut self, path: &str, accept: &str) -> Result<Value, Error> {
        self.call("GET", path, accept, None)
    }

    /// Visits the items of a list page by page, and returns its revision.
    pub fn list(&mut self, path: &str, accept: &str, mut visit: impl FnMut(&Value)) -> Result<String, Error> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let mut limit = PAGE;
        let mut next = String::new();
        loop {
            let page = match self.get_as(&format!("{path}{separator}limit={limit}&continue={next}"), accept) {
                Err(Error::TooLarge(_)) if limit > 1 => {
                    limit = limit.div_ceil(4);
                    continue;
                }
                page => page?,
            };
            let page = ObjectList::new(&page);
            page.items().iter().for_each(&mut visit);
            next = escape(page.metadata().continue_token());
            if next.is_empty() {
                return Ok(page.metadata().resource_version().to_owned());
            }
        }
    }

    /// As [`Api::get`]; `None` if it does not exist.
    pub fn find(&mut self, path: &str) -> Result<Option<Value>, Error> {
        match self.get(path) {
            Err(Error::Refused(404, _)) => Ok(None),
            found => found.map(Some),
        }
    }

    pub fn post(&mut self, path: &str, object: &Value) -> Result<Value, Error> {
        self.call("POST", path, JSON, Some((JSON, object)))
    }

    pub fn merge(&mut self, path: &str, patch: &Value) -> Result<Value, Error> {
        self.call("PATCH", path, JSON, Some(("application/merge-patch+json", patch)))
    }

    /// Applies an object on the server's side, and takes its fields from other managers.
    pub fn apply(&mut self, path: &str, object: &Value) -> Result<Value, Error> {
        let path = format!("{path}?fieldManager=sampan-federation&force=true");
        self.call("PATCH", &path, JSON, Some(("application/apply-patch+yaml", object)))
    }

    pub fn delete(&mut self, path: &str, options: &Value) -> Result<Value, Error> {
        self.call("DELETE", path, JSON, Some((JSON, options)))
    }

    /// Waits for the first change of a list, whose path has a query, after a revision. Returns false after the timeout.
    pub fn wait_for_change(&mut self, path: &str, revision: &str, timeout: Duration) -> Result<bool, Error> {
        let path = format!("{path}&watch=true&resourceVersion={revision}");
        let end = self.host.now() + timeout;
        match self.send("GET", &path, METADATA, None, Some(timeout)) {
            Ok(response) if response.status == 200 && !response.body.is_empty() => Ok(true),
            Ok(response) => Err(Error::Refused(
                response.status,
                format!("the watch has ended: {}", response.summary()),
            )),
            Err(_) if self.host.now() >= end => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the time that is left of a pause.
    pub fn paused_for(&self) -> Duration {
        let left = |(end, _): &(Instant, Error)| end.saturating_duration_since(self.host.now());
        self.pause.as_ref().map(left).unwrap_or_default()
    }

    /// Fails during a pause.
    pub fn check_pause(&self) -> Result<(), Error> {
        match &self.pause {
            Some((end, cause)) if self.host.now() < *end => Err(cause.clone()),
            _ => Ok(()),
        }
    }

    fn call(
        &mut self,
        method: &'static str,
        path: &str,
        accept: &str,
        body: Option<(&str, &Value)>,
    ) -> Result<Value, Error> {
        let mut repeats = 0;
        let response = loop {
            match self.send(method, path, accept, body, None) {
                Err(Error::Busy(..)) if repeats < MAX_REPEATS && self.paused_for() <= SHORT_PAUSE => {
                    repeats += 1;
                    self.host.sleep(self.paused_for());
                }
                Err(error @ Error::Unreachable(_)) => {
                    self.servers.rotate_left(1);
                    return Err(error);
                }
                response => break response?,
            }
        };
        let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        match (response.status, json["message"].as_str()) {
            (200..300, _) if json.is_object() => Ok(json),
            (200..300, _) => Err(Error::Unreachable(response.summary())),
            (status, Some(message)) => Err(Error::Refused(status, message.chars().take(MAX_MESSAGE).collect())),
            (status, None) => Err(Error::Refused(status, response.summary())),
        }
    }

    /// `watch` is the time for which the first line of a watch is awaited.
    fn send(
        &mut self,
        method: &'static str,
        path: &str,
        accept: &str,
        body: Option<(&str, &Value)>,
        watch: Option<Duration>,
    ) -> Result<Response, Error> {
        self.check_pause()?;

        let server = &self.servers[0];
        let timeout = watch.unwrap_or(body.map_or(self.read_timeout, |_| WRITE_TIMEOUT));
        let mut headers = vec![
            ("authorization", format!("Bearer {}", self.token())),
            ("accept", accept.to_owned()),
        ];
        headers.extend(body.map(|(media_type, _)| ("content-type", media_type.to_owned())));
        let body = body.map(|(_, json)| json.to_string());
        let request = Request {
            method,
            url: &format!("{server}{path}"),
            headers,
            body: body.as_deref().map(str::as_bytes),
            timeout,
            until_line: watch.is_some(),
        };

        let response = self.host.send(&request, &mut || {}).map_err(|cause| {
            if cause.starts_with(sampan_image_http::TOO_LARGE) {
                Error::TooLarge(format!("{server}: {cause}"))
            } else {
                Error::Unreachable(format!("no answer from {server}: {cause}"))
            }
        })?;

        let pause = match (response.status, response.retry_after) {
            (429 | 500.., Some(pause)) => pause.clamp(SHORT_PAUSE, MAX_PAUSE),
            (429, None) => SHORT_PAUSE,
            _ => return Ok(response),
        };
        let cause = Error::Busy(
            response.status,
            format!("{server} asks for a pause: {}", response.summary()),
        );
        self.pause = Some((self.host.now() + pause, cause.clone()));
        Err(cause)
    }
}

/// Encodes a text for a segment of a path or a value of a query.
pub fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');
    utf8_percent_encode(text, RESERVED).to_string()
}
