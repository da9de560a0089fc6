//! Accepts connections, and finds out by their listener and their first bytes how to serve them.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
use super::{
    activity::TrackedStream,
    certificates::Version,
    client::ClientInfo,
    handshake::{self, Handshaker},
    metrics::IngressCounter,
    proxy_protocol,
    routing::RoutingState,
    server::HttpConnection,
    slots::Holder,
    state::Proxy,
    tunnel::StreamConnection,
};
use crate::tables::ListenerSocket;
use http::HeaderValue;
use sampan_http::{Connection, listen::accept, server::has_http2_preface};
use sampan_node_plugins::ingress::{ListenerProtocol, Termination, TlsMode};
use sampan_wasm::BoxError;
use std::{
    io,
    net::{self, IpAddr},
    sync::Arc,
};
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_rustls::StartHandshake;
use tokio_util::sync::CancellationToken;

/// The TLS of a host that has no entry.
static DEFAULT_TLS: TlsMode = TlsMode::Https(Termination {
    certificates: Vec::new(),
    clients: None,
});

pub struct Listener {
    proxy: Arc<Proxy>,
    socket: Arc<ListenerSocket>,
    tls: Option<Handshaker>,
}

#[derive(Debug, thiserror::Error)]
#[error("no route takes the connection")]
struct NoRoute;

enum Opened {
    Http(HttpConnection),
    Stream(StreamConnection),
}

impl Listener {
    pub fn new(proxy: Arc<Proxy>, socket: Arc<ListenerSocket>) -> Result<Arc<Self>, BoxError> {
        let is_tls = socket.protocol == ListenerProtocol::Tls;
        let tls = is_tls
            .then(|| Handshaker::new(socket.listener.is_empty()))
            .transpose()?;
        Ok(Arc::new(Listener { proxy, socket, tls }))
    }

    /// Accepts connections for as long as the future is polled. After `closing` they take no new requests.
    pub async fn run(self: Arc<Self>, listener: TcpListener, closing: CancellationToken) {
        loop {
            let (stream, from) = accept(&listener).await;
            self.proxy.metrics.count(IngressCounter::Connections);
            let client = ClientInfo::new(&self.proxy, from.ip(), self.socket.clone(), closing.child_token());
            // The socket leaves the poller of this runtime for that of its thread.
            let serving = self.clone().serve(stream.into_std(), client);
            self.proxy.tasks.spawn_on(serving, &self.proxy.threads.least_busy());
        }
    }

    async fn serve(self: Arc<Self>, stream: io::Result<net::TcpStream>, mut client: ClientInfo) {
        let closing = client.closing.clone();
        let aborted = client.slot.holder.aborted.clone();
        let opened = tokio::select! {
            () = closing.cancelled() => return,
            () = aborted.cancelled() => return,
            opened = timeout(self.proxy.timeouts.header, Box::pin(self.open(stream, &mut client))) => opened,
        };
        let connection = match opened.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(Opened::Http(connection)) => connection,
            Ok(Opened::Stream(connection)) => return connection.spawn(&self.proxy, Arc::new(client)),
            Err(error) => {
                self.proxy.metrics.count(match self.tls {
                    _ if error.is::<NoRoute>() => IngressCounter::NoRoute,
                    Some(_) => IngressCounter::Handshakes,
                    None => IngressCounter::Malformed,
                });
                return tracing::debug!(%error, from = %client.address, "a connection failed at its start");
            }
        };
        connection.serve(&self.proxy, &Arc::new(client)).await;
    }

    async fn open(&self, stream: io::Result<net::TcpStream>, client: &mut ClientInfo) -> Result<Opened, BoxError> {
        let mut stream = TcpStream::from_std(stream?)?;
        stream.set_nodelay(true)?;

        let senders = &self.proxy.settings.proxy_protocol_senders;
        if self.socket.listener.is_empty()
            && senders.iter().any(|range| range.contains(&client.address))
            && let Some(address) = proxy_protocol::read_client(&mut stream).await?
        {
            client.address = address.to_canonical();
            client.address_text = text_of(client.address);
            client.slot.move_to(address);
        }

        let is_http = self.socket.protocol == ListenerProtocol::Http;
        let is_h2 = is_http && has_http2_preface(&stream).await;
        client.pipe = (is_http && !is_h2).then(Arc::default);
        let stream = TrackedStream::new(stream, client.activity.clone(), client.pipe.clone());
        if let Some(tls) = &self.tls {
            return self.open_tls(tls, stream, client).await;
        }

        let stream: Connection = Box::new(stream);
        let authorities = Version::default();
        Ok(if is_http {
            Opened::Http(HttpConnection {
                stream,
                is_h2,
                authorities,
            })
        } else {
            let pool = self.pool(&self.proxy.routing.read(), client)?;
            Opened::Stream(StreamConnection {
                stream,
                pool,
                hello: None,
            })
        })
    }

    async fn open_tls(
        &self,
        tls: &Handshaker,
        mut stream: TrackedStream,
        client: &mut ClientInfo,
    ) -> Result<Opened, BoxError> {
        let (hello, bytes) = handshake::read_hello(&mut stream).await?;
        client.server_name = hello
            .client_hello()
            .server_name()
            .map(|name| name.trim_end_matches('.').to_ascii_lowercase());

        let name = client.server_name.as_deref().unwrap_or_default();
        let routing = self.proxy.routing.read().clone();
        let host = routing.table.host(&self.socket.listener, name);
        let mode = host.and_then(|host| host.tls.as_ref()).unwrap_or(&DEFAULT_TLS);
        let (TlsMode::Https(termination) | TlsMode::Terminate(termination)) = mode else {
            let pool = self.pool(&routing, client)?;
            return Ok(Opened::Stream(StreamConnection {
                stream: Box::new(stream),
                pool,
                hello: Some(bytes),
            }));
        };

        client.https = matches!(mode, TlsMode::Https(_));
        let pool = (!client.https).then(|| self.pool(&routing, client)).transpose()?;
        let start = StartHandshake::from_parts(hello, stream);
        let (stream, authorities) = tls
            .terminate(start, termination, &self.proxy.certificates, client)
            .await?;
        let is_h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");

        let stream: Connection = Box::new(stream);
        Ok(match pool {
            Some(pool) => Opened::Stream(StreamConnection {
                stream,
                pool,
                hello: None,
            }),
            None => Opened::Http(HttpConnection {
                stream,
                is_h2,
                authorities,
            }),
        })
    }

    fn pool(&self, routing: &RoutingState, client: &ClientInfo) -> Result<String, NoRoute> {
        let name = client.server_name.as_deref().unwrap_or_default();
        let pool = routing.stream_pool(&self.socket, name, client.address);
        pool.map(str::to_owned).ok_or(NoRoute)
    }
}

fn text_of(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).unwrap_or(HeaderValue::from_static("unknown"))
}

impl ClientInfo {
    /// Admits a new connection, which may evict another.
    pub fn new(proxy: &Proxy, address: IpAddr, socket: Arc<ListenerSocket>, closing: CancellationToken) -> Self {
        let holder = Holder::new(address, &proxy.stopping);
        let address = address.to_canonical();
        ClientInfo {
            address,
            address_text: text_of(address),
            prepared_headers: Default::default(),
            socket,
            https: false,
            server_name: None,
            validation: None,
            certificate: None,
            activity: holder.activity.clone(),
            pipe: None,
            slot: proxy.connections.take(holder, &proxy.metrics),
            closing,
        }
    }
}
