//! Connector to the control plane's servers, which tries the next server when one is unreachable.
use crate::Proxies;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::{
    future::Future,
    hash::{BuildHasher, RandomState},
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

/// Timeout of a connection to one server, after which the next is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same through a proxy.
const PROXY_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout of a connection: it may try several servers, and includes the TLS handshake.
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval and timeout of keep-alive pings, which detect a server whose packets are silently dropped.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// gRPC sends an error in headers, and that of a manifest may list many fields.
const MAX_HEADER_BYTES: u32 = 4 << 20;

/// Returns the settings of a channel to the servers. The connector chooses the server, so the address is not used.
pub fn endpoint() -> Endpoint {
    Endpoint::from_static("http://servers.sampan")
        .connect_timeout(CHANNEL_TIMEOUT)
        .http2_max_header_list_size(MAX_HEADER_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
}

/// Servers by `HOST:PORT`. Clones share the list. Each connection starts with the server after the one tried last, so a
/// client that reconnects leaves its server.
#[derive(Clone, Debug)]
pub struct Servers {
    list: Arc<Mutex<ServerList>>,
    proxies: Option<Arc<Proxies>>,
    /// Decides the order of the servers.
    shuffle: Option<RandomState>,
    has_user_timeout: bool,
}

#[derive(Debug)]
struct ServerList {
    addresses: Vec<String>,
    /// The server tried last, by address, since a new list may have another order.
    last: Option<String>,
    /// The remote address of the last direct connection.
    reached: Option<SocketAddr>,
    starts_anywhere: bool,
}

impl Servers {
    /// Parses a list in the format of contexts: `https://A:7443,https://B:7443`, with or without the scheme.
    pub fn parse(list: &str) -> Self {
        let addresses = list
            .split(',')
            .map(|server| server.trim().trim_start_matches("https://").trim_end_matches('/'))
            .filter(|server| !server.is_empty());
        let list = ServerList {
            addresses: addresses.map(str::to_owned).collect(),
            last: None,
            reached: None,
            starts_anywhere: false,
        };
        Servers {
            list: Arc::new(Mutex::new(list)),
            proxies: None,
            shuffle: None,
            has_user_timeout: false,
        }
    }

    /// Uses a proxy if no server is reached directly. Many machines have a proxy that does not reach their own network.
    #[must_use]
    pub fn with_proxies(mut self, proxies: Proxies) -> Self {
        self.proxies = Some(Arc::new(proxies));
        self
    }

    /// Reconnects in a random order of its own, so that the clients of a lost server spread over the others.
    #[must_use]
    pub fn shuffled(mut self) -> Self {
        self.shuffle = Some(RandomState::new());
        self
    }

    /// Lets Linux close a connection whose pings the server's machine does not acknowledge (`TCP_USER_TIMEOUT`). The machine
    /// of a slow server does acknowledge them, so the client can wait longer for their answers.
    #[must_use]
    pub fn with_user_timeout(mut self) -> Self {
        self.has_user_timeout = true;
        self
    }

    /// Makes the first connection in the order of [`Servers::shuffled`], too, for a client without a server on its machine.
    pub fn start_anywhere(&self) {
        self.list.lock().starts_anywhere = true;
    }

    pub fn all(&self) -> Vec<String> {
        self.list.lock().addresses.clone()
    }

    /// Returns the address at which a server was last reached directly. It is known without a lookup of the server's name.
    pub fn last_reached(&self) -> Option<SocketAddr> {
        self.list.lock().reached
    }

    /// Returns the server of the last connection, or of the attempt under way.
    pub fn last_tried(&self) -> Option<String> {
        self.list.lock().last.clone()
    }

    /// Makes the next connection start after this server, or else with the first.
    pub fn continue_after(&self, server: Option<String>) {
        self.list.lock().last = server;
    }

    /// Returns the first server in the random order of a client that [starts anywhere](Servers::start_anywhere).
    pub fn preferred(&self) -> Option<String> {
        let list = self.list.lock();
        let shuffle = self
            .shuffle
            .as_ref()
            .filter(|_| list.starts_anywhere && list.addresses.len() > 1)?;
        list.addresses
            .iter()
            .min_by_key(|server| shuffle.hash_one(server))
            .cloned()
    }

    /// Replaces the list, unless `servers` is empty. Returns whether it changed.
    pub fn replace(&self, servers: Vec<String>) -> bool {
        let mut list = self.list.lock();
        let changes = !servers.is_empty() && list.addresses != servers;
        if changes {
            list.addresses = servers;
        }
        changes
    }

    /// Returns all servers in the order in which the next connection tries them.
    pub(crate) fn next_order(&self) -> Vec<String> {
        let list = self.list.lock();
        let mut order = list.addresses.clone();
        if let Some(shuffle) = self
            .shuffle
            .as_ref()
            .filter(|_| list.reached.is_some() || list.starts_anywhere)
        {
            order.sort_by_key(|server| shuffle.hash_one(server));
        }
        let last = order.iter().position(|server| Some(server) == list.last.as_ref());
        order.rotate_left(last.map_or(0, |last| last + 1));
        order
    }

    async fn connect(self) -> io::Result<TokioIo<TcpStream>> {
        let mut failure = none_known();
        for server in self.next_order() {
            // Before the attempt: if the caller gives up during it, the next connection continues with the next server.
            self.list.lock().last = Some(server.clone());
            match self.connect_directly(&server).await {
                Ok(stream) => return Ok(TokioIo::new(stream)),
                Err(error) => failure = error,
            }
        }
        self.connect_through_proxy(failure).await.map(TokioIo::new)
    }

    pub(crate) async fn connect_directly(&self, server: &str) -> io::Result<TcpStream> {
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(server))
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| io::Error::new(error.kind(), format!("{server}: {error}")))?;
        stream.set_nodelay(true)?;
        if self.has_user_timeout {
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(KEEP_ALIVE_TIMEOUT))?;
        }
        self.list.lock().reached = stream.peer_addr().ok();
        Ok(stream)
    }

    pub(crate) async fn connect_through_proxy(&self, direct: io::Error) -> io::Result<TcpStream> {
        let mut message = direct.to_string();
        for server in self.next_order() {
            if let Some((host, Ok(port))) = server.rsplit_once(':').map(|(host, port)| (host, port.parse()))
                && let Some(proxy) = self.proxies.as_ref().and_then(|all| all.choose(true, host, port))
            {
                self.list.lock().last = Some(server.clone());
                message = match tokio::time::timeout(PROXY_TIMEOUT, proxy.plain_tunnel(host, port)).await {
                    Ok(Ok(stream)) => return Ok(stream),
                    Ok(Err(error)) => format!("{direct}; {error}"),
                    Err(_) => format!("{direct}; {}", proxy.explain(host, "timed out")),
                };
            }
        }
        Err(io::Error::new(direct.kind(), message))
    }
}

pub(crate) fn none_known() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "no server is known")
}

impl tower::Service<Uri> for Servers {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<TcpStream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;
    use tower::Service as _;

    /// Returns an address that refuses connections.
    fn closed() -> SocketAddr {
        test_support::ports::reserve().unwrap()
    }

    async fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    async fn connect(servers: &mut Servers) -> io::Result<SocketAddr> {
        let stream = servers.call(Uri::from_static("https://any")).await?;
        stream.inner().peer_addr()
    }

    #[tokio::test]
    async fn shuffled_clients_leave_their_first_server_for_all_others() {
        let (_listener, first) = listener().await;
        let mut next = std::collections::BTreeSet::new();
        for _ in 0..40 {
            let mut servers = Servers::parse(&first.to_string()).shuffled();
            servers.replace(vec![
                first.to_string(),
                "127.0.0.1:1".to_owned(),
                "127.0.0.1:2".to_owned(),
            ]);
            assert_eq!(connect(&mut servers).await.unwrap(), first);
            next.insert(servers.next_order().remove(0));
        }
        assert_eq!(Vec::from_iter(next), ["127.0.0.1:1", "127.0.0.1:2"]);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_user_timeout_is_that_of_pings() {
        let (_listener, open) = listener().await;
        let servers = Servers::parse(&open.to_string()).with_user_timeout();
        let stream = servers.connect().await.unwrap().into_inner();
        let timeout = socket2::SockRef::from(&stream).tcp_user_timeout().unwrap();
        assert_eq!(timeout, Some(KEEP_ALIVE_TIMEOUT));
    }

    #[tokio::test]
    async fn an_unreachable_server_is_skipped() {
        let (_listener, open) = listener().await;
        let closed = closed();
        let mut servers = Servers::parse(&format!("https://{closed}, {open}"));
        for _ in 0..4 {
            assert_eq!(connect(&mut servers).await.unwrap(), open);
        }
        servers.replace(vec![closed.to_string()]);
        let error = connect(&mut servers).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(error.to_string().contains(&closed.to_string()), "{error}");
        assert_eq!(servers.last_reached(), Some(open));
    }

    #[tokio::test]
    async fn a_proxy_is_used_only_if_no_server_is_reached_directly() {
        use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
        let ((proxy, at), (_listener, open)) = (listener().await, listener().await);
        let proxies = Proxies::from_variables(|name| (name == "HTTPS_PROXY").then(|| at.to_string()));
        // The kernel refuses TCP to a multicast address without sending a packet.
        let far = "224.0.0.1:7443";
        let mut servers = Servers::parse(&format!("{far},{open}")).with_proxies(proxies);
        assert_eq!(connect(&mut servers).await.unwrap(), open);
        servers.replace(vec![far.to_owned()]);
        let serve = tokio::spawn(async move {
            let (mut stream, mut head) = (BufReader::new(proxy.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            (head, stream)
        });
        assert_eq!(connect(&mut servers).await.unwrap(), at);
        assert!(serve.await.unwrap().0.starts_with(&format!("CONNECT {far} ")));
    }

    #[tokio::test]
    async fn a_new_connection_goes_to_another_server() {
        let ((_first, first), (_second, second)) = (listener().await, listener().await);
        // With an unreachable server in the list, and after the list has got another order.
        let mut servers = Servers::parse(&format!("{},{first},{second}", closed()));
        assert_eq!(connect(&mut servers).await.unwrap(), first);
        assert_eq!(connect(&mut servers).await.unwrap(), second);
        servers.replace(vec![first.to_string(), second.to_string()]);
        assert_eq!(connect(&mut servers).await.unwrap(), first);
        servers.replace(vec![second.to_string(), first.to_string()]);
        assert_eq!(connect(&mut servers).await.unwrap(), second);
    }
}
