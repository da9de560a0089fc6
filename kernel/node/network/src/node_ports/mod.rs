//! Node ports that the agent serves with sockets of its own, since the datapath cannot: the health checks of load
//! balancers, and node ports and host ports at the loopback addresses.
mod health;
mod loopback;

pub use health::HealthChecks;
pub use loopback::LoopbackPorts;

use crate::health::{HealthReporter, Part};
use sampan_supervision::supervised;
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, runtime::Handle};
use tokio_util::task::AbortOnDropHandle;

/// Connections of one port. Further ones wait in the system's queue.
const MAX_CONNECTIONS: usize = 1024;

/// Delay after a failure to listen.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A listening port. Dropping it closes the port and its connections.
type Port = AbortOnDropHandle<()>;

/// Clears the problem of a port when it is dropped: the port is then open, or not wanted any more.
struct Waiting(HealthReporter, Part);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.set(self.1, None);
    }
}

/// Listens at an address as soon as it is free, and serves each connection in a task.
fn listen<F>(
    runtime: &Handle,
    health: &HealthReporter,
    address: SocketAddr,
    serve: impl Fn(TcpStream) -> F + Send + 'static,
) -> Port
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let waiting = Waiting(health.clone(), Part::Port(address));
    AbortOnDropHandle::new(runtime.spawn(supervised(async move {
        let mut is_repeated = false;
        let listener = loop {
            match crate::ingress::bind(address) {
                Ok(listener) => break listener,
                Err(error) if is_repeated => {
                    let problem = format!(
                        "cannot listen on {address} for a Service or a pod: {error}: free the port, or use another"
                    );
                    waiting.0.set(waiting.1, Some(problem));
                }
                // The task that had the port before may still be ending.
                Err(_) => {}
            }
            is_repeated = true;
            tokio::time::sleep(RETRY_DELAY).await;
        };
        drop(waiting);
        sampan_http::listen::serve_each(listener, MAX_CONNECTIONS, serve).await;
    })))
}
