//! A workload's interface to the network and to time, which tests replace. Only [`Wasi`] needs WebAssembly.
mod wasi;

use std::{
    env,
    time::{Duration, Instant},
};
pub use wasi::Wasi;

/// The start of the error for a response that exceeds the limit.
pub const TOO_LARGE: &str = "the response is larger than";

pub struct Request<'a> {
    pub method: &'static str,
    pub url: &'a str,
    pub headers: Vec<(&'static str, String)>,
    pub body: Option<&'a [u8]>,
    /// For the whole exchange.
    pub timeout: Duration,
    /// The response ends as soon as a line of its body has arrived, as for the first event of a watch.
    pub until_line: bool,
}

#[derive(Default)]
pub struct Response {
    pub status: u16,
    pub retry_after: Option<Duration>,
    pub body: Vec<u8>,
}

impl Response {
    /// Returns the status and the beginning of the body, as one line.
    pub fn summary(&self) -> String {
        let start = &self.body[..self.body.len().min(300)];
        format!("status {}: {:?}", self.status, String::from_utf8_lossy(start).trim())
    }
}

pub trait Host {
    /// Sends a request, and calls `waiting` about once a second until the response is read. An error is a message.
    fn send(&mut self, request: &Request<'_>, waiting: &mut dyn FnMut()) -> Result<Response, String>;

    fn now(&self) -> Instant;

    fn sleep(&mut self, time: Duration);
}

/// Returns the URL of the Service `kubernetes`, from the pod's environment.
pub fn api_server() -> Option<String> {
    let host = env::var("KUBERNETES_SERVICE_HOST").ok()?;
    let port = env::var("KUBERNETES_SERVICE_PORT").ok()?;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    Some(format!("https://{host}:{port}"))
}
