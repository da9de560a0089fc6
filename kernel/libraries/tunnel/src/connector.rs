//! The connector of a server's channel to an agent. It takes the first path whose TLS handshake succeeds, because another
//! machine may answer at the private address of a node behind NAT.
use crate::Tunnels;
use futures::{FutureExt, future::BoxFuture};
use http::Uri;
use hyper_util::rt::TokioIo;
use sampan_tls::{DialError, Dialer, Socket};
use std::{
    future::pending,
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tokio::{io::DuplexStream, net::TcpStream};
use tokio_rustls::client::TlsStream;
use tokio_util::{either::Either, task::AbortOnDropHandle};

/// Timeout of each path, with its handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Time without a TCP connection after which a tunnel is requested too; the delay of Happy Eyeballs (RFC 8305). A slow
/// handshake does not count: a server that dials thousands of nodes at once must not request a tunnel from each.
const TUNNEL_DELAY: Duration = Duration::from_millis(250);

type Connection = Either<TlsStream<Socket>, TlsStream<DuplexStream>>;

/// Connects to one agent, whatever URI the channel requests. It has its own timeouts.
#[derive(Clone)]
pub struct Connector {
    pub node: String,
    /// The agent's address, `IP:PORT`.
    pub address: String,
    /// Makes the handshakes, and checks that the certificate is the node's.
    pub tls: Dialer<()>,
    pub tunnels: Arc<Tunnels>,
}

impl Connector {
    async fn connect(self) -> io::Result<Connection> {
        let is_accepted = AtomicBool::new(false);
        let mut direct = pin!(in_time(self.directly(&is_accepted)));
        let mut tunnel = pin!(in_time(self.through_tunnel()));
        let delayed_tunnel = async {
            tokio::time::sleep(TUNNEL_DELAY).await;
            if is_accepted.load(Ordering::Relaxed) {
                pending::<()>().await;
            }
            tunnel.as_mut().await
        };
        let first = tokio::select! {
            biased;
            result = direct.as_mut() => Either::Left(result),
            result = delayed_tunnel => Either::Right(result),
        };
        let second = match first {
            Either::Left(Ok(connection)) | Either::Right(Ok(connection)) => return Ok(connection),
            Either::Left(Err(of_direct)) => tunnel.await.map_err(|of_tunnel| (of_direct, of_tunnel)),
            Either::Right(Err(of_tunnel)) => direct.await.map_err(|of_direct| (of_direct, of_tunnel)),
        };
        second.map_err(|(of_direct, of_tunnel)| {
            let server = &self.tunnels.address;
            io::Error::other(format!("{of_direct}; nor through a tunnel to {server}: {of_tunnel}"))
        })
    }

    async fn directly(&self, is_accepted: &AtomicBool) -> io::Result<Connection> {
        let stream = TcpStream::connect(self.address.as_str()).await?;
        is_accepted.store(true, Ordering::Relaxed);
        stream.set_nodelay(true)?;
        let stream = self.tls.handshake_tcp(stream).await;
        stream.map(Either::Left).map_err(root_cause)
    }

    async fn through_tunnel(&self) -> io::Result<Connection> {
        let stream = self.tunnels.request(&self.node).await?;
        let stream = self.tls.handshake(stream).await;
        stream.map(Either::Right).map_err(root_cause)
    }
}

fn root_cause(error: DialError) -> io::Error {
    io::Error::other(sampan_tls::origin(&error))
}

/// Awaits a path. Its time begins with the first poll.
async fn in_time(path: impl Future<Output = io::Result<Connection>>) -> io::Result<Connection> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {CONNECT_TIMEOUT:?}"));
    tokio::time::timeout(CONNECT_TIMEOUT, path).await.map_err(timed_out)?
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TokioIo<Connection>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        // A channel polls its connector only while a call waits. In a task, a connection that is too slow for one call is
        // there for the next.
        let connecting = AbortOnDropHandle::new(tokio::spawn(self.clone().connect()));
        async move { connecting.await.map_err(io::Error::other)?.map(TokioIo::new) }.boxed()
    }
}
