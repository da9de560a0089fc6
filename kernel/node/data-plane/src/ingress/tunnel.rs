//! Connections whose bytes are copied in both directions: those of TCP and TLS routes, and upgraded ones. They last until
//! both sides have ended, nothing is sent for too long, or the node stops.
use super::{
    body::Body, client::ClientInfo, forward_error::ForwardError, http1::Upgraded, metrics::IngressCounter, state::Proxy,
};
use http::Response;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use sampan_http::Connection;
use sampan_wasm::BoxError;
use std::{sync::Arc, time::Duration};
use tokio::io::{AsyncWriteExt, copy_bidirectional};

/// A client's connection for a TCP or TLS route.
pub struct StreamConnection {
    pub stream: Connection,
    pub pool: String,
    /// The bytes that were read of a connection which stays encrypted.
    pub hello: Option<Vec<u8>>,
}

impl StreamConnection {
    pub fn spawn(self, proxy: &Arc<Proxy>, client: Arc<ClientInfo>) {
        let own = proxy.clone();
        run(proxy, client, proxy.timeouts.tcp_idle, async move {
            let backend = connect(&own, &self.pool, self.hello.is_some()).await;
            let backend = backend.map_err(|error| format!("{}: {error}", self.pool))?;
            join(self.stream, &self.hello.unwrap_or_default(), backend).await
        });
    }
}

/// Connects to the first backend of a pool that accepts.
async fn connect(proxy: &Proxy, pool: &str, is_encrypted: bool) -> Result<Connection, ForwardError> {
    let routing = proxy.routing.read().clone();
    let backends = proxy.backends(&routing, pool).await?;
    for backend in proxy.allowed_in_order(&routing, pool, &backends, None)? {
        let tls = backend.tls.as_deref().filter(|_| !is_encrypted);
        match backend.connect(&proxy.certificates, &proxy.timeouts, tls, &[]).await {
            Ok(stream) => {
                backend.outcomes.succeeded();
                return Ok(Box::new(stream));
            }
            Err(error) => proxy.count_unreached(pool, backend, &error),
        }
    }
    Err(ForwardError::Unreached)
}

/// Joins both sides of an upgrade, once the client has the response.
pub fn spawn(proxy: &Proxy, ours: OnUpgrade, response: &mut Response<Body>, client: Arc<ClientInfo>) {
    proxy.metrics.count(IngressCounter::Upgraded);
    let theirs = response.extensions_mut().remove().and_then(Upgraded::take);
    run(proxy, client, proxy.timeouts.idle, async move {
        let ours = Box::new(TokioIo::new(ours.await?));
        let (theirs, read) = theirs.ok_or("the backend's connection cannot be upgraded")?;
        join(Box::new(theirs), &read, ours).await
    });
}

/// `read` are the first bytes of `one`.
async fn join(mut one: Connection, read: &[u8], mut other: Connection) -> Result<(), BoxError> {
    other.write_all(read).await?;
    other.flush().await?;
    copy_bidirectional(&mut one, &mut other).await?;
    Ok(())
}

fn run(
    proxy: &Proxy,
    client: Arc<ClientInfo>,
    idle: Duration,
    joined: impl Future<Output = Result<(), BoxError>> + Send + 'static,
) {
    proxy.tunnels.spawn(async move {
        tokio::select! {
            result = joined => if let Err(error) = result {
                tracing::debug!(%error, from = %client.address, "a tunnel failed");
            },
            () = client.activity.idle_for(idle) => tracing::debug!("a tunnel was idle for too long"),
            () = client.slot.holder.aborted.cancelled() => {}
        }
    });
}
