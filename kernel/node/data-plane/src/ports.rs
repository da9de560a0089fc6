//! Serves the node ports that the kernel's datapath cannot: it passes connections to loopback addresses on, and answers
//! the health checks of load balancers with the status, headers and body of kube-proxy.
use crate::{
    Changes,
    join::join,
    node_sockets, sockets,
    tables::{self, PortTarget},
};
use futures::FutureExt;
use http::{HeaderValue, StatusCode, header};
use sampan_http::{
    listen::accept,
    server::{self, Handler},
};
use sampan_tasks::supervision::supervised;
use serde_json::json;
use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::timeout,
};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// Connections of one port. Further ones wait in the system's queue.
const MAX_CONNECTIONS: usize = 1024;

/// Limits of a health check's connection, which carries one request: its time, and its buffer in bytes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BUFFER: usize = 16 << 10;

pub struct Ports {
    tasks: TaskTracker,
    open: BTreeMap<SocketAddr, AbortOnDropHandle<()>>,
}

impl Ports {
    pub fn new(tasks: TaskTracker) -> Self {
        let open = BTreeMap::new();
        Ports { tasks, open }
    }

    /// The connections of a port outlast it, as those of a node port in the kernel do.
    pub fn apply(&mut self, changes: &Changes) {
        for (address, entry) in changes.of::<tables::Ports>() {
            self.open.remove(&address);
            let Some((target, socket)) = entry.and_then(|entry| Some((entry.value, entry.descriptor?))) else {
                continue;
            };
            match sockets::tcp(&socket) {
                Ok(listener) => {
                    let accepting = self
                        .tasks
                        .spawn(supervised(serve(listener, target, self.tasks.clone())));
                    self.open.insert(address, AbortOnDropHandle::new(accepting));
                }
                Err(error) => sampan_tasks::supervision::fail(format!("cannot serve the port {address}: {error}")),
            }
        }
    }

    pub fn retire(&mut self) {
        self.open.clear();
    }
}

async fn serve(listener: TcpListener, target: PortTarget, tasks: TaskTracker) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let (place, (stream, from)) = (places.clone().acquire_owned().await, accept(&listener).await);
        let target = target.clone();
        tasks.spawn(async move {
            let served = match target {
                PortTarget::Forward(to) => forward(stream, to).await,
                PortTarget::HealthCheck {
                    namespace,
                    name,
                    endpoints,
                } => answer(stream, &namespace, &name, endpoints).await,
            };
            if let Err(error) = served {
                tracing::debug!(%from, %error, "a connection ended early");
            }
            drop(place);
        });
    }
}

async fn forward(client: TcpStream, to: SocketAddr) -> io::Result<()> {
    join(client, node_sockets::tcp(to).await?).await
}

async fn answer(stream: TcpStream, namespace: &str, name: &str, endpoints: usize) -> io::Result<()> {
    let body = json!({"service": {"namespace": namespace, "name": name},
        "localEndpoints": endpoints, "serviceProxyHealthy": true});
    let status = if endpoints > 0 {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let mut response = server::text_response(status, "application/json", body.to_string());
    let headers = response.headers_mut();
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert("x-load-balancing-endpoint-weight", endpoints.into());
    let handler: Handler = Box::new(move |_| std::future::ready(response.clone()).boxed());
    let mut settings = server::http1(CHECK_TIMEOUT);
    settings.keep_alive(false).max_buf_size(MAX_BUFFER);
    timeout(CHECK_TIMEOUT, server::serve(&settings, Box::new(stream), handler)).await?
}
