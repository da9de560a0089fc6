//! Sends a workload's requests through the proxy that its container names.
use super::{connect, tls};
use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, Response, StatusCode, Uri,
    header::{HOST, PROXY_AUTHORIZATION, RETRY_AFTER},
};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use sampan_http::{Connection, client};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use wasmtime_wasi_http::{Error, WasiBody};

/// The container's proxy variables, by their names in upper case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proxies(BTreeMap<String, String>);

impl Proxies {
    /// Returns None if no proxy is set. `variables` must not have those of the image, which could otherwise name a
    /// forbidden host as its proxy.
    pub fn from_variables(variables: &BTreeMap<String, String>) -> Option<Self> {
        let set = |name: &str| variables.get(name).filter(|value| !value.is_empty()).cloned();
        let variable = |name: &str| set(name).or_else(|| set(&name.to_ascii_lowercase()));
        let named = |name: &str| Some((name.to_owned(), variable(name)?));
        let mut kept: BTreeMap<_, _> = ["HTTP_PROXY", "HTTPS_PROXY"].into_iter().filter_map(named).collect();
        if kept.is_empty() {
            return None;
        }
        let exceptions = ["NO_PROXY", "KUBERNETES_SERVICE_HOST"].map(|name| variable(name).unwrap_or_default());
        kept.insert("NO_PROXY".to_owned(), exceptions.join(","));
        Some(Proxies(kept))
    }

    /// Returns the proxy for a destination, if it has one. An unusable proxy is an error, and is never bypassed.
    pub(super) fn select(&self, host: &str, port: u16, secure: bool) -> Result<Option<Proxy>, Error> {
        let all = sampan_tls::Proxies::from_variables(|name| self.0.get(name).cloned());
        let Some(url) = all.url(secure, host, port) else {
            return Ok(None);
        };
        let target = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        let server = sampan_tls::Proxy::parse(url);
        let Some(server) = server.filter(|server| matches!(server.uri().scheme_str(), Some("http" | "https"))) else {
            // The message leaves out the URL, which may have a password.
            eprintln!("the proxy for {target} is invalid: write http://[USER:PASSWORD@]HOST[:PORT], or https://");
            return Err(Error::ConfigurationError);
        };
        Ok(Some(Proxy { server, target }))
    }
}

fn parse(uri: &str) -> Result<Uri, Error> {
    uri.parse().map_err(|_| Error::HttpRequestUriInvalid)
}

pub(super) enum Connected {
    Open(Connection),
    /// The proxy asks for a pause. No error of `wasi:http` could say for how long, so the workload gets this response.
    Busy(Box<Response<WasiBody>>),
}

/// Returns the status and the `Retry-After` of a refusal that has one. Nothing else of it may pass for the destination's answer.
fn pause<B>(refusal: &Response<B>) -> Option<Response<WasiBody>> {
    let is_busy = refusal.status() == StatusCode::TOO_MANY_REQUESTS || refusal.status().is_server_error();
    let delay = refusal.headers().get(RETRY_AFTER).filter(|_| is_busy)?;
    let mut response = Response::new(Empty::new().map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = refusal.status();
    response.headers_mut().insert(RETRY_AFTER, delay.clone());
    Some(response)
}

/// The proxy of one request.
pub(super) struct Proxy {
    server: sampan_tls::Proxy,
    /// `HOST:PORT`, as the allowlist has seen them. The proxy gets no other spelling, which it might read differently.
    target: String,
}

impl Proxy {
    /// Returns the connection for a request whose URI is a path. Without TLS the request is rewritten for the proxy.
    pub async fn connect<B>(&self, request: &mut Request<B>, host: String, secure: bool) -> Result<Connected, Error> {
        if secure {
            return match self.tunnel().await? {
                Connected::Open(tunnel) => tls::handshake(host, tunnel).await.map(Connected::Open),
                busy @ Connected::Busy(_) => Ok(busy),
            };
        }
        let path = request.uri().to_string();
        if !path.starts_with('/') || request.method() == Method::CONNECT {
            return Err(Error::HttpRequestUriInvalid);
        }
        let authority = self.target.strip_suffix(":80").unwrap_or(&self.target);
        *request.uri_mut() = parse(&format!("http://{authority}{path}"))?;
        self.set_headers(request, authority)?;
        self.open().await.map(Connected::Open)
    }

    fn set_headers<B>(&self, request: &mut Request<B>, authority: &str) -> Result<(), Error> {
        let host = HeaderValue::from_str(authority).map_err(|_| Error::HttpRequestUriInvalid)?;
        request.headers_mut().insert(HOST, host);
        if let Some(credentials) = self.server.authorization() {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        Ok(())
    }

    async fn open(&self) -> Result<Connection, Error> {
        let uri = self.server.uri();
        let (host, port, secure) = super::destination(uri)?;
        let connected = connect(host, port, secure).await;
        connected.inspect_err(|error| eprintln!("cannot reach the proxy {uri}: {error:?}"))
    }

    async fn tunnel(&self) -> Result<Connected, Error> {
        let mut request = Request::new(Empty::<Bytes>::new());
        *request.method_mut() = Method::CONNECT;
        *request.uri_mut() = parse(&self.target)?;
        self.set_headers(&mut request, &self.target)?;
        let response = client::send(self.open().await?, request).await?;
        if !response.status().is_success() {
            let proxy = self.server.uri();
            let status = response.status();
            eprintln!("the proxy {proxy} does not connect to {}: {status}", self.target);
            let busy = pause(&response).ok_or(Error::DestinationUnavailable)?;
            return Ok(Connected::Busy(Box::new(busy)));
        }
        Ok(Connected::Open(Box::new(TokioIo::new(
            hyper::upgrade::on(response).await?,
        ))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(url: &str, exceptions: &str) -> Proxies {
        let variables = [
            ("https_proxy", url),
            ("NO_PROXY", exceptions),
            ("KUBERNETES_SERVICE_HOST", "192.0.2.1"),
        ];
        Proxies::from_variables(
            &variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        )
        .unwrap()
    }

    #[test]
    fn exceptions_are_reached_directly() {
        for (exceptions, host, is_direct) in [
            ("", "a.example", false),
            ("", "::1", true),
            ("", "192.0.2.1", true),
            ("b.example, .svc", "a.shop.svc", true),
            ("*.example", "a.example", true),
            ("a.example:443", "a.example", true),
            ("a.example:444", "a.example", false),
            ("192.0.2.0/24", "192.0.2.7", true),
            ("*", "192.0.2.7", true),
        ] {
            let selected = proxies("proxy.example:3128", exceptions).select(host, 443, true);
            assert_eq!(selected.unwrap().is_none(), is_direct, "{exceptions} {host}");
        }
    }

    #[tokio::test]
    async fn of_a_refused_tunnel_only_a_pause_reaches_the_workload() {
        use std::io::{BufRead, BufReader, Write};
        for (status, is_passed) in [(429, true), (503, true), (302, false), (407, false)] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let all = proxies(&listener.local_addr().unwrap().to_string(), "");
            std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .find(String::is_empty);
                write!(
                    stream,
                    "HTTP/1.1 {status} No\r\nretry-after: 20\r\nset-cookie: a=b\r\ncontent-length: 0\r\n\r\n"
                )
            });
            let proxy = all.select("a.invalid", 443, true).unwrap().unwrap();
            match proxy.connect(&mut Request::new(()), "a.invalid".to_owned(), true).await {
                Ok(Connected::Busy(response)) => {
                    assert!(is_passed && response.status() == status && response.headers().len() == 1);
                    assert_eq!(response.headers()[RETRY_AFTER], "20");
                }
                other => assert!(!is_passed && other.is_err(), "{status}"),
            }
        }
    }

    #[test]
    fn an_unusable_proxy_is_not_bypassed() {
        for url in ["socks5://proxy.example", "no url"] {
            assert!(proxies(url, "").select("a.example", 443, true).is_err());
            assert!(proxies(url, "").select("a.example", 80, false).unwrap().is_none());
        }
    }
}
