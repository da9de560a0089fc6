//! HTTP clients that check that no request fails while the cluster changes.
use anyhow::{Context, Result, ensure};
use sampan_http::{body, client};
use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{net::TcpStream, sync::watch, task::JoinHandle};

/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay after each request of a client, for a few hundred requests per second in total.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);

/// Limit of a response, in bytes.
const MAX_BODY: usize = 1 << 20;

/// Results so far.
#[derive(Default)]
pub struct Tally {
    pub answered: AtomicU64,
    pub failed: AtomicU64,
    /// Latency of the slowest response, in milliseconds.
    pub slowest: AtomicU64,
    /// Errors of the first failed requests.
    pub failures: Mutex<Vec<String>>,
}

/// Clients that send requests to all ready endpoints in turn.
pub struct LoadTest {
    pub errors: Arc<Tally>,
    clients: Vec<JoinHandle<()>>,
}

impl LoadTest {
    /// Starts the clients. A response is a success if its body starts with `expected`.
    pub fn start(clients: usize, endpoints: watch::Receiver<Vec<SocketAddr>>, expected: &'static str) -> Self {
        let errors = Arc::new(Tally::default());
        let client = |number| tokio::spawn(run(number, endpoints.clone(), expected, errors.clone()));
        LoadTest {
            clients: (0..clients).map(client).collect(),
            errors,
        }
    }

    /// Stops the clients. Pending requests are not counted.
    pub fn stop(self) -> Arc<Tally> {
        self.clients.iter().for_each(JoinHandle::abort);
        self.errors
    }
}

async fn run(mut turn: usize, endpoints: watch::Receiver<Vec<SocketAddr>>, expected: &'static str, errors: Arc<Tally>) {
    loop {
        let ready = endpoints.borrow().clone();
        if let Some(endpoint) = ready.get(turn % ready.len().max(1)).copied() {
            let started = Instant::now();
            let answer = tokio::time::timeout(REQUEST_TIMEOUT, get(endpoint)).await;
            let answer = answer.unwrap_or_else(|_| Err(anyhow::anyhow!("no response in {REQUEST_TIMEOUT:?}")));

            match answer.and_then(|body| {
                ensure!(body.starts_with(expected), "unexpected response: {body}");
                Ok(())
            }) {
                Ok(()) => {
                    errors.answered.fetch_add(1, Ordering::Relaxed);
                    let millis = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
                    errors.slowest.fetch_max(millis, Ordering::Relaxed);
                }
                Err(error) => {
                    errors.failed.fetch_add(1, Ordering::Relaxed);
                    if let Ok(mut failures) = errors.failures.lock()
                        && failures.len() < 5
                    {
                        failures.push(format!("{endpoint}: {error:#}"));
                    }
                }
            }
        }

        turn += 1;
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
}

/// Returns the body of `GET /`, over a new connection.
pub async fn get(endpoint: SocketAddr) -> Result<String> {
    let stream = TcpStream::connect(endpoint).await.context("cannot connect")?;
    let request = http::Request::get("/")
        .header("host", endpoint.to_string())
        .body(String::new())?;
    let response = client::send(Box::new(stream), request).await?;
    let status = response.status();
    let body = body::read(response.into_body(), MAX_BODY).await?;
    ensure!(status.is_success(), "{status}");
    Ok(String::from_utf8_lossy(&body).into_owned())
}
