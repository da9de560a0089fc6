//! UDP and TCP sockets of the DNS server, with limits on connections, time and size.
//!
//! Keeps the invariant D4 of `docs/internals/networking.md`.
use super::{
    message::{DnsTransport, MAX_REQUEST},
    metrics::DnsCounter,
    responder::{Responder, ResponseAction},
};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    time::{sleep, timeout},
};
use tokio_util::task::TaskTracker;

/// Maximum number of UDP requests that wait for upstream servers.
const MAX_PENDING_REQUESTS: ConcurrencyLimit = ConcurrencyLimit { all: 1024, one: 128 };

/// Maximum number of TCP connections.
const MAX_CONNECTIONS: ConcurrencyLimit = ConcurrencyLimit { all: 128, one: 16 };

/// Timeout of a connection on which nothing is sent or received.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn serve_udp(socket: UdpSocket, responder: Arc<Responder>, tasks: TaskTracker) {
    let socket = Arc::new(socket);
    let counts = Counts::default();
    // One byte more, to detect packets that are too large.
    let mut buffer = vec![0; MAX_REQUEST + 1];

    loop {
        let (length, from) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            // For example, the client of an earlier answer is gone.
            Err(error) => {
                tracing::debug!(%error, "cannot receive a DNS request");
                sleep(Duration::from_millis(1)).await;
                continue;
            }
        };

        // A pod's request must not end the process.
        let action = sampan_tasks::supervision::catch(|| responder.respond_now(&buffer[..length], DnsTransport::Udp));
        match action.unwrap_or(ResponseAction::Nothing) {
            ResponseAction::Nothing => {}
            ResponseAction::Send(answer) => send(&socket, &answer, from).await,
            ResponseAction::Ask(request, onward) => {
                let is_of_stub = responder.forwarder.upstreams.is_in_stub_domain(&onward.question.name);
                let Some(counted) = CountGuard::new(&counts, (from.ip(), is_of_stub), MAX_PENDING_REQUESTS) else {
                    responder.metrics.count(DnsCounter::Overload);
                    continue;
                };

                let socket = socket.clone();
                let responder = responder.clone();
                tasks.spawn(async move {
                    let answer = responder.respond_forwarded(request, onward).await;
                    send(&socket, &answer, from).await;
                    drop(counted);
                });
            }
        }
    }
}

/// Sends an answer. Failures are only logged, since the client will ask again.
async fn send(socket: &UdpSocket, answer: &[u8], to: SocketAddr) {
    if let Err(error) = socket.send_to(answer, to).await {
        tracing::debug!(%error, %to, "cannot send a DNS answer");
    }
}

/// Limits in total and for each client address, so that one pod cannot use up the total.
#[derive(Clone, Copy)]
struct ConcurrencyLimit {
    all: usize,
    one: usize,
}

/// A client's address, and whether it asks for a stub domain. A silent server of one must leave the client its other names.
type Share = (IpAddr, bool);

/// Number of uses of each share.
type Counts = Arc<Mutex<HashMap<Share, usize>>>;

/// Counts as one use until it is dropped.
struct CountGuard {
    counts: Counts,
    of: Share,
}

impl CountGuard {
    /// None if a limit is reached.
    fn new(counts: &Counts, of: Share, most: ConcurrencyLimit) -> Option<Self> {
        let mut all = counts.lock();
        let count = all.get(&of).copied().unwrap_or_default();
        if count >= most.one || all.values().sum::<usize>() >= most.all {
            return None;
        }
        all.insert(of, count + 1);
        let counts = counts.clone();
        Some(CountGuard { counts, of })
    }
}

impl Drop for CountGuard {
    fn drop(&mut self) {
        let mut all = self.counts.lock();
        match all.get_mut(&self.of) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(all.remove(&self.of)),
        }
    }
}

pub async fn serve_tcp(listener: TcpListener, responder: Arc<Responder>, tasks: TaskTracker) {
    let counts = Counts::default();
    loop {
        let (stream, from) = sampan_http::listen::accept(&listener).await;
        let Some(counted) = CountGuard::new(&counts, (from.ip(), false), MAX_CONNECTIONS) else {
            responder.metrics.count(DnsCounter::Overload);
            continue;
        };
        let responder = responder.clone();
        tasks.spawn(async move {
            // Errors only end the connection.
            let _ = serve_connection(stream, &responder).await;
            drop(counted);
        });
    }
}

/// Answers requests one after the other, until either side closes the connection.
async fn serve_connection(mut stream: TcpStream, responder: &Responder) -> io::Result<()> {
    loop {
        let packet = timeout(IDLE_TIMEOUT, read(&mut stream)).await??;
        let answer = match responder.respond_now(&packet, DnsTransport::Tcp) {
            ResponseAction::Nothing => return Ok(()),
            ResponseAction::Send(answer) => answer,
            ResponseAction::Ask(request, onward) => responder.respond_forwarded(request, onward).await,
        };
        let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
        let framed = [&length.to_be_bytes()[..], &answer].concat();
        timeout(IDLE_TIMEOUT, stream.write_all(&framed)).await??;
    }
}

async fn read(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_REQUEST {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut packet = vec![0; length];
    stream.read_exact(&mut packet).await?;
    Ok(packet)
}
