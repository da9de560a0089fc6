//! Bounds the connections of clients without a certificate, in number and in idle time. Anybody can open one.
//!
//! Only a request that was granted counts as use: bytes alone would not do, since HTTP/2 exchanges pings.
use parking_lot::Mutex;
use socket2::SockRef;
use std::{
    io,
    net::{Shutdown, SocketAddr, TcpStream},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{task::JoinSet, time::Instant};

/// The open connections without a client certificate. At the limit a new one replaces another, so that strangers cannot lock
/// clients out by holding connections.
#[derive(Debug)]
pub struct AnonymousConnections {
    max: usize,
    idle_timeout: Duration,
    open: Mutex<Vec<Weak<Connection>>>,
}

#[derive(Debug)]
struct Connection {
    /// A second descriptor of the socket, by which it is shut down.
    stream: TcpStream,
    peer: SocketAddr,
    usage: Mutex<Usage>,
}

/// The least is closed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Usage {
    was_granted: bool,
    idle_since: Instant,
}

impl AnonymousConnections {
    pub fn new(max: usize, idle_timeout: Duration) -> Arc<Self> {
        Arc::new(AnonymousConnections {
            max,
            idle_timeout,
            open: Mutex::default(),
        })
    }

    /// Notes that a request from this address was granted.
    pub fn note_grant(&self, peer: SocketAddr) {
        let open = self.open.lock();
        for connection in open.iter().filter_map(Weak::upgrade).filter(|known| known.peer == peer) {
            *connection.usage.lock() = Usage {
                was_granted: true,
                idle_since: Instant::now(),
            };
        }
    }

    /// Adds a connection, and returns the task that closes it when it is idle. Dropping that removes the connection.
    pub(crate) fn add(&self, stream: &tokio::net::TcpStream) -> io::Result<JoinSet<()>> {
        let connection = Arc::new(Connection {
            stream: SockRef::from(stream).try_clone()?.into(),
            peer: stream.peer_addr()?,
            usage: Mutex::new(Usage {
                was_granted: false,
                idle_since: Instant::now(),
            }),
        });
        let mut open = self.open.lock();
        open.retain(|known| known.strong_count() > 0);
        if open.len() >= self.max {
            let usage = |at: &usize| open[*at].upgrade().map(|known| known.usage());
            let least = (0..open.len()).min_by_key(usage);
            if let Some(replaced) = least.and_then(|at| open.remove(at).upgrade()) {
                replaced.close();
            }
        }
        open.push(Arc::downgrade(&connection));
        let mut task = JoinSet::new();
        task.spawn(connection.close_when_idle(self.idle_timeout));
        Ok(task)
    }
}

impl Connection {
    fn usage(&self) -> Usage {
        *self.usage.lock()
    }

    /// Reads and writes end, so the owner of the socket drops it.
    fn close(&self) {
        // The peer may have closed it already.
        let _ = self.stream.shutdown(Shutdown::Both);
    }

    async fn close_when_idle(self: Arc<Self>, timeout: Duration) {
        loop {
            let deadline = self.usage().idle_since + timeout;
            if deadline <= Instant::now() {
                return self.close();
            }
            tokio::time::sleep_until(deadline).await;
        }
    }
}
