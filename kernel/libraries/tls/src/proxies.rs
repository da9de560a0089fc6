//! Reaches servers outside the cluster through the proxy that `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` choose.
//!
//! Operators write these variables for Go programs, so Go's rules are added to those of hyper-util: loopback needs no proxy, and
//! `NO_PROXY` may have ports, `*.domain`, and a `*` that includes addresses.
use crate::{machine_authorities, trusting};
use http::{HeaderValue, Uri};
use hyper_util::{
    client::{
        legacy::connect::proxy::Tunnel,
        proxy::matcher::{Intercept, Matcher},
    },
    rt::TokioIo,
};
use rustls_pki_types::ServerName;
use std::{error::Error, fmt, io, net::IpAddr, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;
use tower::Service;

/// A connection, direct or through a tunnel.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

/// The values of the proxy variables. By default none is set.
#[derive(Clone, Default)]
pub struct Proxies {
    http: String,
    https: String,
    exceptions: String,
}

/// The proxy for one server.
pub struct Proxy {
    /// The URL, with the credentials.
    pub url: String,
    parsed: Intercept,
}

impl Proxies {
    /// The names of the variables, which may also be in lower case.
    pub const VARIABLES: [&str; 4] = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"];

    pub fn from_env() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let set = |name: &str| variable(name).filter(|value| !value.is_empty());
        let [http, https, all, exceptions] =
            Self::VARIABLES.map(|name| set(name).or_else(|| set(&name.to_lowercase())));
        // Go ignores `ALL_PROXY`, so a SOCKS proxy in it is meant for other programs.
        let all = all.filter(|url| !url.starts_with("socks"));
        let [http, https] =
            [http, https].map(|value| value.as_deref().or(all.as_deref()).map(url_of).unwrap_or_default());
        Proxies {
            http,
            https,
            exceptions: exceptions.unwrap_or_default(),
        }
    }

    /// Returns the URL of the proxy for a server, which may be invalid, or `None` if the connection is direct.
    pub fn url(&self, is_https: bool, host: &str, port: u16) -> Option<&str> {
        let url = if is_https { &self.https } else { &self.http };
        let is_loopback =
            host.eq_ignore_ascii_case("localhost") || bare(host).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let entries = self.exceptions.split(',').map(str::trim);
        if url.is_empty() || is_loopback || entries.clone().any(|entry| entry == "*") {
            return None;
        }
        let exceptions: Vec<&str> = entries.map(|entry| exception(entry, port)).collect();
        let matcher = Matcher::builder()
            .all("any.invalid")
            .no(exceptions.join(","))
            .build_lossy();
        matcher.intercept(&uri(host, port).ok()?).map(|_| url.as_str())
    }

    /// Returns the proxy for a server, or `None` if the connection is direct. As in Go, an invalid URL counts as none.
    pub fn choose(&self, is_https: bool, host: &str, port: u16) -> Option<Proxy> {
        Proxy::parse(self.url(is_https, host, port)?)
    }

    /// Connects to an HTTPS server. The caller makes the handshake, and sets the timeout.
    ///
    /// # Errors
    /// If the server or its proxy cannot be reached, or the proxy refuses.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn ByteStream>> {
        let Some(proxy) = self.choose(true, host, port) else {
            return Ok(Box::new(connect_directly(host, port).await?));
        };
        proxy.tunnel(host, port, connect_to_proxy).await
    }
}

/// Leaves out the URLs, which may have passwords.
impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

impl Proxy {
    pub fn parse(url: &str) -> Option<Self> {
        let matcher = Matcher::builder().all(url).build_lossy();
        let parsed = matcher.intercept(&Uri::from_static("https://any.invalid"))?;
        Some(Proxy {
            url: url.to_owned(),
            parsed,
        })
    }

    /// Returns the URL without the credentials.
    pub fn uri(&self) -> &Uri {
        self.parsed.uri()
    }

    /// Returns the value of `Proxy-Authorization`.
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.parsed.basic_auth()
    }

    /// Connects to a server through a proxy without TLS, for callers that need the socket itself.
    ///
    /// # Errors
    /// As [`Proxies::connect`].
    pub async fn plain_tunnel(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let connect = |proxy: Uri| async move {
            if proxy.scheme_str() != Some("http") {
                return Err(io::Error::other("only a proxy with http:// is supported"));
            }
            let host = proxy.host().unwrap_or_default();
            let port = proxy.port_u16().unwrap_or(80);
            connect_directly(host, port).await.map(TokioIo::new)
        };
        self.tunnel(host, port, connect).await
    }

    async fn tunnel<S, F>(&self, host: &str, port: u16, connect: fn(Uri) -> F) -> io::Result<S>
    where
        S: ByteStream + 'static,
        F: Future<Output = io::Result<TokioIo<S>>> + Send + 'static,
    {
        let mut tunnel = Tunnel::new(self.uri().clone(), tower::service_fn(connect));
        if let Some(credentials) = self.authorization() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let stream = tunnel.call(uri(host, port)?).await.map_err(|error| {
            let cause = error.source().unwrap_or(&error);
            io::Error::other(self.explain(host, cause))
        })?;
        Ok(stream.into_inner())
    }

    /// Returns the message of a failure to reach `host` through this proxy, without the credentials.
    pub fn explain(&self, host: &str, cause: impl fmt::Display) -> String {
        format!(
            "{cause}, through the proxy {}; if {host} needs none, add it to NO_PROXY",
            self.parsed.uri()
        )
    }
}

/// Returns the URL in a variable, which may lack its scheme and have `@` in its credentials.
fn url_of(value: &str) -> String {
    let scheme = if value.contains("://") { "" } else { "http://" };
    let escaped = value.replacen('@', "%40", value.matches('@').count().saturating_sub(1));
    let url = format!("{scheme}{}", escaped.trim());
    if Proxy::parse(&url).is_none() {
        tracing::warn!(
            "a proxy variable is ignored: write it as http://[USER:PASSWORD@]HOST:PORT, with percent-encoding"
        );
    }
    url
}

/// Removes the brackets of an IPv6 address.
fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Returns an entry of `NO_PROXY` as the matcher reads it. An entry with another port keeps that, and so matches no host.
fn exception(entry: &str, port: u16) -> &str {
    let host = entry
        .strip_suffix(&format!(":{port}"))
        .filter(|_| entry.parse::<IpAddr>().is_err());
    bare(host.unwrap_or(entry)).trim_start_matches('*')
}

fn uri(host: &str, port: u16) -> io::Result<Uri> {
    let text = match bare(host) {
        host if host.contains(':') => format!("https://[{host}]:{port}"),
        host => format!("https://{host}:{port}"),
    };
    text.parse().map_err(io::Error::other)
}

async fn connect_directly(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((bare(host), port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn connect_to_proxy(proxy: Uri) -> io::Result<TokioIo<Box<dyn ByteStream>>> {
    let host = bare(proxy.host().unwrap_or_default());
    let port = proxy.port_u16();
    let stream: Box<dyn ByteStream> = match proxy.scheme_str() {
        Some("http") => Box::new(connect_directly(host, port.unwrap_or(80)).await?),
        Some("https") => {
            let authorities = tokio::task::spawn_blocking(machine_authorities).await?;
            let tls = TlsConnector::from(Arc::new(trusting(authorities).map_err(io::Error::other)?));
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            let stream = connect_directly(host, port.unwrap_or(443)).await?;
            Box::new(tls.connect(name, stream).await?)
        }
        _ => return Err(io::Error::other("SOCKS is not supported")),
    };
    Ok(TokioIo::new(stream))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    fn proxies(url: &str, exceptions: &str) -> Proxies {
        Proxies::from_variables(|name| match name {
            "https_proxy" => Some(url.to_owned()),
            "NO_PROXY" => Some(exceptions.to_owned()),
            _ => Some(String::new()),
        })
    }

    #[test]
    fn exceptions_are_read_as_go_reads_them() {
        for (exceptions, host, is_direct) in [
            ("", "a.example", false),
            ("", "localhost", true),
            ("", "127.0.0.2", true),
            ("", "[::1]", true),
            ("b.example, example", "a.example", true),
            ("*.example", "a.example", true),
            ("a.example:5000", "a.example", true),
            ("a.example:443", "a.example", false),
            ("*", "192.0.2.1", true),
            ("192.0.2.0/24", "192.0.2.1", true),
            ("192.0.2.1:5000", "192.0.2.1", true),
            ("[2001:db8::1]:5000", "2001:db8::1", true),
            ("2001:db8::1:5000", "[2001:db8::1]", false),
        ] {
            let proxies = proxies("proxy.example:3128", exceptions);
            assert_eq!(
                proxies.choose(true, host, 5000).is_none(),
                is_direct,
                "{exceptions} {host}"
            );
            assert!(proxies.choose(false, host, 5000).is_none());
        }
    }

    #[tokio::test]
    async fn a_tunnel_carries_bytes_and_a_refusal_names_the_proxy_without_its_password() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let proxies = proxies(&format!("http://user:se@ret@{address}"), "");
        let serve = async |status: &str| {
            let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            assert!(
                head.starts_with("CONNECT a.invalid:8443 ") && head.contains("Basic dXNlcjpzZUByZXQ="),
                "{head}"
            );
            stream
                .write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes())
                .await
                .unwrap();
            stream
        };
        let (mut far, near) = tokio::join!(serve("200 OK"), proxies.connect("a.invalid", 8443));
        near.unwrap().write_all(b"x").await.unwrap();
        assert_eq!(far.fill_buf().await.unwrap(), b"x");
        let (_, result) = tokio::join!(serve("403 Forbidden"), proxies.connect("a.invalid", 8443));
        let error = result.err().unwrap().to_string();
        assert!(error.contains(&format!("the proxy http://{address}/")), "{error}");
    }
}
