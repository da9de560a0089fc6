//! The HTTP/2 connections to one backend. Another is opened when each has as many streams as the backend allows.
//!
//! No pings are sent: by default a gRPC server closes a connection that pings more often than every five minutes. TCP's
//! keepalive finds a backend that is gone.
use super::{body::Body, upstream::MAX_HEAD_SIZE};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use rustix::net::sockopt;
use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::net::TcpStream;

/// With this many full connections, a request waits on the one with the fewest streams.
const MAX_CONNECTIONS: usize = 128;

/// The interval of TCP's keepalive, and the milliseconds without an acknowledgement after which a connection ends.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const USER_TIMEOUT_MILLIS: u32 = 30_000;

/// The longest delay between two checks for the backend's SETTINGS frame.
const MAX_SETTINGS_DELAY: Duration = Duration::from_millis(100);

/// Counts as a stream of its connection until it is dropped.
#[derive(Clone, Debug, Default)]
pub struct StreamPermit(Arc<()>);

/// The means to send one request.
pub type Stream = (http2::SendRequest<Body>, StreamPermit);

#[derive(Default)]
pub struct Connections {
    open: Mutex<Vec<Connection>>,
    /// Locked while a connection is opened, so that simultaneous requests share it.
    opening: tokio::sync::Mutex<()>,
}

impl Connections {
    /// Reserves a stream. Awaits `connect` if that needs another connection.
    pub async fn stream(&self, connect: impl Future<Output = io::Result<TcpStream>>) -> io::Result<Stream> {
        if let Some(stream) = self.existing() {
            return Ok(stream);
        }
        let _opening = self.opening.lock().await;
        if let Some(stream) = self.existing() {
            return Ok(stream);
        }
        let mut connection = Connection::open(connect.await?).await?;
        let stream = connection.reserve();
        self.open.lock().push(connection);
        Ok(stream)
    }

    fn existing(&self) -> Option<Stream> {
        let mut open = self.open.lock();
        open.retain(|connection| !connection.sender.is_closed());
        let chosen = if open.len() < MAX_CONNECTIONS {
            open.iter_mut()
                .find(|one| one.max_streams().is_some_and(|max| one.streams() < max))
        } else {
            open.iter_mut().min_by_key(|one| one.streams())
        };
        chosen.map(Connection::reserve)
    }

    /// Closes each connection that has no streams and was not used for `idle`. The first connection stays open.
    pub fn sweep(&self, idle: Duration) {
        let mut is_first = true;
        self.open
            .lock()
            .retain(|one| std::mem::take(&mut is_first) || one.streams() > 0 || one.used.elapsed() < idle);
    }
}

struct Connection {
    sender: http2::SendRequest<Body>,
    /// Knows the backend's settings. The task that polls it owns it.
    driver: Weak<Mutex<http2::Connection<TokioIo<TcpStream>, Body, TokioExecutor>>>,
    permits: StreamPermit,
    used: Instant,
}

impl Connection {
    async fn open(stream: TcpStream) -> io::Result<Self> {
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_user_timeout(&stream, USER_TIMEOUT_MILLIS)?;
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .initial_max_send_streams(0)
            .max_header_list_size(MAX_HEAD_SIZE as u32);
        let (sender, driver) = builder
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        let driver = Arc::new(Mutex::new(driver));
        let connection = Connection {
            sender,
            driver: Arc::downgrade(&driver),
            permits: StreamPermit::default(),
            used: Instant::now(),
        };
        tokio::spawn(poll_fn(move |context| Pin::new(&mut *driver.lock()).poll(context)));
        // The backend would refuse streams beyond its limit, and hyper has no signal for the arrival of the settings.
        let mut delay = Duration::from_millis(1);
        while connection.max_streams() == Some(0) {
            tokio::time::sleep(delay).await;
            delay = MAX_SETTINGS_DELAY.min(2 * delay);
        }
        Ok(connection)
    }

    /// Returns the backend's limit; None once the connection has ended.
    fn max_streams(&self) -> Option<usize> {
        Some(self.driver.upgrade()?.lock().current_max_send_streams())
    }

    fn streams(&self) -> usize {
        Arc::strong_count(&self.permits.0) - 1
    }

    fn reserve(&mut self) -> Stream {
        self.used = Instant::now();
        (self.sender.clone(), self.permits.clone())
    }
}
