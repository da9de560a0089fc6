//! An ingress, backends that return the requests they receive, and clients.
use bytes::Bytes;
use http::{Request, Response, Version};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use sampan_data_plane::{
    ingress::{Ingress, IngressConfig, IngressListener, TableChange},
    sockets,
    tables::ListenerSocket,
};
use sampan_metrics::Exposition;
use sampan_node_plugins::ingress::{
    self, Action, EntryKey, Forward, HostKey, HostName, ListenerProtocol, Path, Pool, Protocol, Reference, Route,
    RouteKey, Termination, TlsMode, VirtualHost,
};
use std::{
    convert::Infallible,
    net::SocketAddr,
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
    time::timeout,
};

pub type TestResponse = Response<BoxBody<Bytes, hyper::Error>>;

/// Longer than anything in these tests takes, even on a busy machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(30);

pub fn local() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

pub fn config() -> IngressConfig {
    let mut config = IngressConfig {
        cluster_ranges: vec!["127.0.0.0/8".parse().unwrap()],
        ..IngressConfig::default()
    };
    // Tests count connections.
    config.timeouts.reuse = Duration::MAX;
    config
}

/// All rows of a routing table.
#[derive(Default)]
pub struct Table {
    keys: Vec<EntryKey>,
    pub rows: Vec<TableChange>,
}

impl Table {
    pub fn of(entries: impl IntoIterator<Item = ingress::Entry>) -> Self {
        let mut table = Table::default();
        for entry in entries {
            table.keys.push(entry.key());
            table.rows.push(match entry {
                ingress::Entry::Pool(pool) => TableChange::Pool(pool.name.clone(), Some(pool)),
                ingress::Entry::Route(route) => TableChange::Route(route.key.clone(), Some(route.into())),
                ingress::Entry::Host(host) => TableChange::Host(host.key.clone(), Some(host)),
                ingress::Entry::Listener(_) => continue,
            });
        }
        table
    }
}

/// The proxy with its sockets.
pub struct TestIngress {
    pub proxy: Ingress,
    listeners: Vec<(IngressListener, OwnedFd, ListenerSocket)>,
    /// The keys of the current table.
    keys: Vec<EntryKey>,
}

impl TestIngress {
    fn without_sockets(config: IngressConfig, table: Table) -> Self {
        let mut ingress = TestIngress {
            proxy: Ingress::start(config),
            listeners: Vec::new(),
            keys: Vec::new(),
        };
        ingress.set_table(table);
        ingress
    }

    /// Adds a socket for HTTP and one for HTTPS.
    pub fn listen(&mut self, address: SocketAddr) {
        for is_https in [false, true] {
            let socket = sockets::listen(address).unwrap();
            let port = sockets::local_address(&socket).unwrap().port();
            self.serve(socket, ListenerSocket::for_ingresses(port, is_https));
        }
    }

    /// Adds a socket for a listener whose clients know the port 80, or 443 with TLS.
    pub fn listen_as(&mut self, listener: &str, protocol: ListenerProtocol) -> SocketAddr {
        let socket = match protocol {
            ListenerProtocol::Udp => sockets::bind_early(local(), sampan_node_plugins::network::Protocol::Udp).unwrap(),
            _ => sockets::listen(local()).unwrap(),
        };
        let address = sockets::local_address(&socket).unwrap();
        let port = if protocol == ListenerProtocol::Tls { 443 } else { 80 };
        self.serve(
            socket,
            ListenerSocket {
                listener: listener.to_owned(),
                protocol,
                port,
            },
        );
        address
    }

    fn serve(&mut self, socket: OwnedFd, row: ListenerSocket) {
        let listener = self.proxy.listen(&socket, &row).unwrap();
        self.listeners.push((listener, socket, row));
    }

    fn addresses(&self, protocol: ListenerProtocol) -> Vec<SocketAddr> {
        let listeners = self.listeners.iter().filter(|(.., row)| row.protocol == protocol);
        Vec::from_iter(listeners.map(|(_, socket, _)| sockets::local_address(socket).unwrap()))
    }

    pub fn http_addresses(&self) -> Vec<SocketAddr> {
        self.addresses(ListenerProtocol::Http)
    }

    pub fn https_addresses(&self) -> Vec<SocketAddr> {
        self.addresses(ListenerProtocol::Tls)
    }

    /// Replaces the table in one change.
    pub fn set_table(&mut self, table: Table) {
        let before = std::mem::replace(&mut self.keys, table.keys);
        let removed = before.into_iter().filter(|key| !self.keys.contains(key));
        let removals = removed.filter_map(|key| match key {
            EntryKey::Pool(name) => Some(TableChange::Pool(name, None)),
            EntryKey::Route(key) => Some(TableChange::Route(key, None)),
            EntryKey::Host(key) => Some(TableChange::Host(key, None)),
            EntryKey::Listener(_) => None,
        });
        self.proxy.change(table.rows.into_iter().chain(removals));
    }

    /// Starts a successor on the same sockets, and leaves new connections to it.
    pub fn hand_over(&mut self, table: Table) -> TestIngress {
        let mut successor = TestIngress::without_sockets(config(), table);
        for (listener, socket, row) in self.listeners.drain(..) {
            successor.serve(socket, row);
            listener.hand_over();
        }
        successor
    }

    /// Closes the sockets, and waits for the current requests.
    pub async fn shutdown(mut self) {
        self.listeners.clear();
        self.proxy.drained().await;
    }
}

pub fn start(config: IngressConfig, table: Table) -> TestIngress {
    let mut ingress = TestIngress::without_sockets(config, table);
    ingress.listen(local());
    ingress
}

pub fn figure(ingress: &TestIngress, name: &str) -> u64 {
    let mut exposition = Exposition::default();
    ingress.proxy.add_metrics(&mut exposition);
    crate::value_of(exposition, name)
}

pub fn full(text: impl Into<Bytes>) -> BoxBody<Bytes, hyper::Error> {
    Full::new(text.into()).map_err(|never| match never {}).boxed()
}

/// A backend at its own port. When it is dropped, its connections are closed.
pub struct Backend {
    pub address: SocketAddr,
    /// Number of accepted connections, and of requests.
    pub connections: Arc<AtomicUsize>,
    pub requests: Arc<AtomicUsize>,
    task: JoinHandle<()>,
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Backend {
    /// Returns its name, the request's head, and its body.
    pub async fn named(name: &'static str) -> Self {
        Self::named_at(local(), name).await
    }

    pub async fn named_at(at: SocketAddr, name: &'static str) -> Self {
        Self::answering_at(at, false, move |request| async move {
            let mut lines = vec![format!("{name} {} {}", request.method(), request.uri())];
            let headers = request.headers().iter();
            lines.extend(headers.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())));
            let sent = request.into_body().collect().await.unwrap();
            lines.push(format!("body: {}", String::from_utf8_lossy(&sent.to_bytes())));
            Response::new(full(lines.join("\n")))
        })
        .await
    }

    /// Responds with `answer`, in HTTP/1.1 or HTTP/2 only.
    pub async fn answering<F, R>(is_h2: bool, answer: F) -> Self
    where
        F: Fn(Request<Incoming>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = TestResponse> + Send + 'static,
    {
        Self::answering_at(local(), is_h2, answer).await
    }

    pub async fn answering_at<F, R>(at: SocketAddr, is_h2: bool, answer: F) -> Self
    where
        F: Fn(Request<Incoming>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = TestResponse> + Send + 'static,
    {
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = requests.clone();
        let mut backend = Self::raw_at(at, move |stream| {
            let (answer, counted) = (answer.clone(), counted.clone());
            async move {
                let service = service_fn(move |request| {
                    counted.fetch_add(1, Ordering::Relaxed);
                    let answered = answer(request);
                    async move { Ok::<_, Infallible>(answered.await) }
                });
                let stream = TokioIo::new(stream);
                // The client sees errors as well.
                let _ = if is_h2 {
                    let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                    builder.serve_connection(stream, service).await
                } else {
                    let connection = hyper::server::conn::http1::Builder::new().serve_connection(stream, service);
                    connection.with_upgrades().await
                };
            }
        })
        .await;
        backend.requests = requests;
        backend
    }

    /// Handles its connections with `serve`.
    pub async fn raw<F, R>(serve: F) -> Self
    where
        F: Fn(TcpStream) -> R + Send + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        Self::raw_at(local(), serve).await
    }

    async fn raw_at<F, R>(at: SocketAddr, serve: F) -> Self
    where
        F: Fn(TcpStream) -> R + Send + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        let listener = TcpListener::bind(at).await.unwrap();
        let address = listener.local_addr().unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let counted = connections.clone();
        let task = tokio::spawn(async move {
            let mut all = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                counted.fetch_add(1, Ordering::Relaxed);
                all.spawn(serve(stream));
            }
        });
        Backend {
            address,
            connections,
            requests: Arc::default(),
            task,
        }
    }

    pub fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

pub fn host(text: &str) -> HostName {
    HostName::of_rule(text)
}

pub fn secret(name: &str) -> Reference {
    Reference {
        namespace: "default".to_owned(),
        name: name.to_owned(),
    }
}

/// Returns a route that passes the requests for a path prefix to a pool. [`TableBuilder::routes`] gives it its key.
pub fn prefix_route(prefix: &str, pool: &str) -> Route {
    let key = RouteKey::new("", HostName::Any, "");
    Route::new(key, Path::Prefix(prefix.to_owned()), Action::Forward(Forward::to(pool)))
}

/// Builds the routing table of the listener for Ingresses.
#[derive(Default)]
pub struct TableBuilder(Vec<ingress::Entry>);

impl TableBuilder {
    pub fn pool(mut self, name: &str, backends: &[(SocketAddr, u16)]) -> Self {
        self.0.push(pool(name, Protocol::Http1, backends));
        self
    }

    pub fn h2c(mut self, name: &str, backends: &[(SocketAddr, u16)]) -> Self {
        self.0.push(pool(name, Protocol::Http2, backends));
        self
    }

    /// Adds a host with path prefixes and their pools.
    pub fn host(self, name: &str, routes: &[(&str, &str)]) -> Self {
        let routes = routes.iter().map(|(prefix, pool)| prefix_route(prefix, pool));
        self.routes(name, routes.collect())
    }

    /// Adds the routes of a host, in their order.
    pub fn routes(mut self, name: &str, routes: Vec<Route>) -> Self {
        for (number, route) in (1_u64..).zip(routes) {
            self.0.push(ingress::Entry::Route(Route {
                key: RouteKey::new("", host(name), &number.to_string()),
                name: host(name).to_string(),
                order: vec![number],
                ..route
            }));
        }
        self
    }

    pub fn certificate(mut self, name: &str, of: &str) -> Self {
        self.0.push(ingress::Entry::Host(VirtualHost {
            key: HostKey {
                listener: String::new(),
                name: host(name),
            },
            group: String::new(),
            tls: Some(TlsMode::Https(Termination {
                certificates: vec![secret(of)],
                clients: None,
            })),
        }));
        self
    }

    /// Lets the routes so far pass the bodies of requests on as they arrive.
    pub fn streaming(mut self) -> Self {
        for entry in &mut self.0 {
            if let ingress::Entry::Route(route) = entry
                && let Action::Forward(forward) = &mut route.action
            {
                let name = network_annotations::nginx::STREAM_BODY.to_owned();
                forward.request_headers.push(ingress::HeaderChange::Remove(name));
            }
        }
        self
    }

    pub fn done(self) -> Table {
        Table::of(self.0)
    }
}

fn pool(name: &str, protocol: Protocol, backends: &[(SocketAddr, u16)]) -> ingress::Entry {
    let backend = |(address, weight): &(SocketAddr, u16)| ingress::Backend {
        address: address.ip().into(),
        port: address.port(),
        weight: *weight,
    };
    ingress::Entry::Pool(Pool {
        protocol,
        ..Pool::new(name, backends.iter().map(backend).collect())
    })
}

/// Returns a table in which all hosts lead to these backends.
pub fn all_to(backends: &[&Backend]) -> Table {
    let weighted: Vec<_> = backends.iter().map(|backend| (backend.address, 1)).collect();
    TableBuilder::default()
        .pool("all", &weighted)
        .host("", &[("/", "all")])
        .done()
}

/// As [`all_to`], and the bodies of requests are not buffered.
pub fn all_streamed_to(backend: &Backend) -> Table {
    let table = TableBuilder::default().pool("all", &[(backend.address, 1)]);
    table.host("", &[("/", "all")]).streaming().done()
}

/// A connection of a client.
pub enum TestClient {
    Http1(http1::SendRequest<BoxBody<Bytes, hyper::Error>>),
    Http2(http2::SendRequest<BoxBody<Bytes, hyper::Error>>),
}

impl TestClient {
    pub async fn connect(to: SocketAddr) -> Self {
        Self::over(TcpStream::connect(to).await.unwrap(), false).await
    }

    pub async fn over<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(stream: S, is_h2: bool) -> Self {
        let stream = TokioIo::new(stream);
        if is_h2 {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
            tokio::spawn(connection);
            TestClient::Http2(sender)
        } else {
            let (sender, connection) = http1::handshake(stream).await.unwrap();
            tokio::spawn(connection.with_upgrades());
            TestClient::Http1(sender)
        }
    }

    pub async fn send(
        &mut self,
        mut request: Request<BoxBody<Bytes, hyper::Error>>,
    ) -> hyper::Result<Response<Incoming>> {
        match self {
            TestClient::Http1(sender) => {
                sender.ready().await?;
                timeout(TEST_TIMEOUT, sender.send_request(request)).await.unwrap()
            }
            TestClient::Http2(sender) => {
                *request.version_mut() = Version::HTTP_2;
                sender.ready().await?;
                timeout(TEST_TIMEOUT, sender.send_request(request)).await.unwrap()
            }
        }
    }

    /// Returns the status and the body of the response.
    pub async fn get(&mut self, host: &str, path: &str) -> hyper::Result<(u16, String)> {
        let request = match self {
            TestClient::Http1(_) => Request::get(path).header("host", host),
            TestClient::Http2(_) => Request::get(format!("https://{host}{path}")),
        };
        let response = self.send(request.body(full("")).unwrap()).await?;
        let status = response.status().as_u16();
        let body = timeout(TEST_TIMEOUT, response.into_body().collect()).await.unwrap()?;
        Ok((status, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
    }
}

/// Sends one request over a new connection.
pub async fn get(ingress: &TestIngress, host: &str, path: &str) -> (u16, String) {
    let mut client = TestClient::connect(ingress.http_addresses()[0]).await;
    client.get(host, path).await.unwrap()
}

/// Sends raw bytes, and returns what is received until the other side closes.
pub async fn raw(to: SocketAddr, bytes: &str) -> String {
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(bytes.as_bytes()).await.unwrap();
    read_all(stream).await
}

pub async fn read_all<S: AsyncRead + Unpin>(mut stream: S) -> String {
    let mut answer = Vec::new();
    let read = timeout(TEST_TIMEOUT, stream.read_to_end(&mut answer)).await;
    assert!(read.is_ok(), "the other side closes");
    // A side that closes with unread bytes resets the connection. What was received before is valid.
    String::from_utf8_lossy(&answer).into_owned()
}
