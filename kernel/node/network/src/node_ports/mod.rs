//! Node ports that the agent serves with sockets of its own, since the datapath cannot: the health checks of load
//! balancers, and node ports and host ports at the loopback addresses.
mod health;
mod loopback;

pub use health::HealthChecks;
pub use loopback::LoopbackPorts;

use sampan_supervision::supervised;
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, runtime::Handle, task::JoinSet};
use tokio_util::task::AbortOnDropHandle;

/// Connections of one port. Further ones wait in the system's queue.
const MAX_CONNECTIONS: usize = 1024;

/// Delay after a failure to listen or to accept.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A listening port. Dropping it closes the port and its connections.
type Port = AbortOnDropHandle<()>;

/// Listens at an address as soon as it is free, and serves each connection in a task.
fn listen<F>(runtime: &Handle, address: SocketAddr, serve: impl Fn(TcpStream) -> F + Send + 'static) -> Port
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    AbortOnDropHandle::new(runtime.spawn(supervised(async move {
        let mut is_logged = false;
        let listener = loop {
            match crate::ingress::bind(address) {
                Ok(listener) => break listener,
                Err(error) if !is_logged => {
                    tracing::warn!(%address, %error, "cannot listen on a node port: will retry")
                }
                Err(_) => {}
            }
            is_logged = true;
            tokio::time::sleep(RETRY_DELAY).await;
        };
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((stream, _)) => drop(connections.spawn(serve(stream))),
                    Err(_) => tokio::time::sleep(RETRY_DELAY).await,
                },
                Some(ended) = connections.join_next() => if let Ok(Err(error)) = ended {
                    tracing::debug!(%address, %error, "a connection to a node port ended early");
                },
            }
        }
    })))
}
