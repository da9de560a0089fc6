//! The access log: a line of JSON for each request. A thread writes the file, and lines are dropped while it is behind.
use super::{Ingress, body::Body, error_response::OwnResponse, observed_body::observed};
use crate::process;
use bytes::Bytes;
use http::{HeaderValue, Response, header, request::Parts};
use hyper::body::Body as _;
use parking_lot::RwLock;
use percent_encoding::{CONTROLS, percent_encode};
use sampan_metrics::{Exposition, Labels, Value};
use serde::Serialize;
use std::{
    fs::File,
    io::{self, Write},
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    task::Poll,
    thread,
    time::{Duration, Instant},
};

/// Maximum number of lines that wait.
const MAX_WAITING: usize = 4096;

/// Bytes that are logged of each text of a client.
const MAX_TEXT: usize = 512;

/// Time in which lines gather, so that few requests have to wake the thread.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// The status of a request whose client has left before the response, as in nginx.
const CLIENT_CLOSED: u16 = 499;

#[derive(Default)]
pub struct AccessLog {
    /// Spares requests the lock while there is no log.
    is_on: AtomicBool,
    lines: RwLock<Option<SyncSender<Vec<u8>>>>,
    dropped: Arc<AtomicU64>,
}

/// The line of a request. It is written when it is dropped.
#[derive(Serialize)]
pub struct LogLine {
    time: jiff::Timestamp,
    client: IpAddr,
    method: String,
    host: String,
    /// Without the query, which may have secrets.
    path: String,
    protocol: String,
    status: u16,
    bytes: u64,
    duration_ms: f64,
    pub route: Option<String>,
    pub backend: Option<SocketAddr>,
    reason: Option<String>,
    user_agent: String,
    #[serde(skip)]
    started: Instant,
    #[serde(skip)]
    lines: SyncSender<Vec<u8>>,
    #[serde(skip)]
    dropped: Arc<AtomicU64>,
}

/// Returns the start of a client's text in printable ASCII.
fn printable(text: &[u8]) -> String {
    percent_encode(text.get(..MAX_TEXT).unwrap_or(text), CONTROLS).to_string()
}

impl Ingress {
    /// Sets the access log for new requests; None: they are not logged.
    pub fn set_access_log(&self, file: Option<&OwnedFd>) {
        let log = &self.proxy.access_log;
        let failed = |error: &io::Error| tracing::error!(%error, "cannot start the access log");
        *log.lines.write() = file.and_then(|file| log.start(file).inspect_err(failed).ok());
        log.is_on.store(file.is_some(), Relaxed);
    }
}

impl AccessLog {
    fn start(&self, file: &OwnedFd) -> io::Result<SyncSender<Vec<u8>>> {
        let file = File::from(file.try_clone()?);
        let dropped = self.dropped.clone();
        let (sender, lines) = sync_channel(MAX_WAITING);
        let thread = thread::Builder::new().name("access-log".to_owned());
        thread.spawn(move || write_lines(file, &lines, &dropped))?;
        Ok(sender)
    }

    /// Begins the line of a request. None: there is no log.
    pub fn begin(&self, head: &Parts, client: IpAddr) -> Option<Box<LogLine>> {
        let lines = self.is_on.load(Relaxed).then(|| self.lines.read().clone())??;
        let value = |name| head.headers.get(name).map(HeaderValue::as_bytes);
        let host = value(header::HOST).or(head.uri.host().map(str::as_bytes));
        Some(Box::new(LogLine {
            time: jiff::Timestamp::now(),
            client,
            method: printable(head.method.as_str().as_bytes()),
            host: printable(host.unwrap_or_default()),
            path: printable(head.uri.path().as_bytes()),
            protocol: format!("{:?}", head.version),
            status: CLIENT_CLOSED,
            bytes: 0,
            duration_ms: 0.0,
            route: None,
            backend: None,
            reason: None,
            user_agent: printable(value(header::USER_AGENT).unwrap_or_default()),
            started: Instant::now(),
            lines,
            dropped: self.dropped.clone(),
        }))
    }

    pub fn add_metrics(&self, exposition: &mut Exposition) {
        exposition.add(
            "sampan_ingress_access_log_dropped_total",
            "Lines of the access log that could not be written.",
            Labels::default(),
            Value::Counter(self.dropped.load(Relaxed)),
        );
    }
}

impl LogLine {
    /// Keeps the line until the response was sent.
    pub fn attach(mut self: Box<Self>, response: Response<Body>) -> Response<Body> {
        self.status = response.status().as_u16();
        self.reason = response
            .extensions()
            .get()
            .map(|OwnResponse(words)| printable(words.as_bytes()));
        response.map(|body| {
            observed(body, move |body, cx| {
                let polled = body.poll_frame(cx);
                if let Poll::Ready(Some(Ok(frame))) = &polled {
                    self.bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
                }
                polled
            })
        })
    }
}

impl Drop for LogLine {
    fn drop(&mut self) {
        self.duration_ms = self.started.elapsed().as_micros() as f64 / 1000.0;
        if !serde_json::to_vec(self).is_ok_and(|line| self.lines.try_send(line).is_ok()) {
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// Returns when the log was replaced and its last request has ended.
fn write_lines(mut file: File, lines: &Receiver<Vec<u8>>, dropped: &AtomicU64) {
    process::reset_priority();
    let mut has_failed = false;
    while let Ok(first) = lines.recv() {
        // A failed write may have left a part of a line.
        let mut text = Vec::from_iter(has_failed.then_some(b'\n'));
        let mut count = 0;
        for line in [first].into_iter().chain(lines.try_iter().take(MAX_WAITING)) {
            text.extend(line);
            text.push(b'\n');
            count += 1;
        }
        let written = file.write_all(&text);
        if let Err(error) = &written {
            dropped.fetch_add(count, Relaxed);
            if !has_failed {
                tracing::warn!(%error, "cannot write the file of --ingress-access-log: its lines are dropped");
            }
        }
        has_failed = written.is_err();
        thread::sleep(WRITE_INTERVAL);
    }
}
