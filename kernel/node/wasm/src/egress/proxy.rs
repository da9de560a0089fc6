//! Sends a workload's requests through the proxy that its container names.
use super::{Stream, connect, tls};
use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, Uri,
    header::{HOST, PROXY_AUTHORIZATION},
};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::{
    client::proxy::matcher::{Intercept, Matcher},
    rt::TokioIo,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use wasmtime_wasi_http::Error;

/// A proxy would take these for its own machine.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// The values of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    exceptions: String,
}

impl Proxies {
    /// Returns None if no proxy is set. `variables` must not have those of the image, which could otherwise name a
    /// forbidden host as its proxy.
    pub fn from_variables(variables: &BTreeMap<String, String>) -> Option<Self> {
        let set = |name: &str| variables.get(name).filter(|value| !value.is_empty()).cloned();
        let variable = |name: &str| set(name).or_else(|| set(&name.to_ascii_lowercase()));
        let (http, https) = (variable("HTTP_PROXY"), variable("HTTPS_PROXY"));
        let [own, api] = ["NO_PROXY", "KUBERNETES_SERVICE_HOST"].map(|name| variable(name).unwrap_or_default());
        let exceptions = format!("{LOOPBACK},{api},{own}");
        (http.is_some() || https.is_some()).then_some(Proxies {
            http,
            https,
            exceptions,
        })
    }

    /// Returns the proxy for a destination, if it has one. An unusable proxy is an error, and is never bypassed.
    pub(super) fn select(&self, host: &str, port: u16, secure: bool) -> Result<Option<Proxy>, Error> {
        let Some(url) = (if secure { &self.https } else { &self.http }) else {
            return Ok(None);
        };
        let target = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        let uri = parse(&format!("http://{target}"))?;
        if self.is_exception(&uri, port) {
            return Ok(None);
        }
        let server = Matcher::builder().all(url).build().intercept(&uri);
        let Some(server) = server.filter(|server| matches!(server.uri().scheme_str(), Some("http" | "https"))) else {
            // The message leaves out the URL, which may have a password.
            eprintln!("the proxy for {target} is invalid: write http://[USER:PASSWORD@]HOST[:PORT], or https://");
            return Err(Error::ConfigurationError);
        };
        Ok(Some(Proxy { server, target }))
    }

    /// Adds to the matcher the forms that Go has: `HOST:PORT`, `*.DOMAIN`, and `*` for addresses too.
    fn is_exception(&self, uri: &Uri, port: u16) -> bool {
        let port = format!(":{port}");
        let entries = self.exceptions.split(',').map(str::trim).map(|entry| {
            let host = entry.strip_suffix(&port).unwrap_or(entry);
            host.trim_start_matches("*.").trim_matches(['[', ']'])
        });
        let hosts: Vec<&str> = entries.collect();
        let matcher = Matcher::builder().all("proxy.invalid").no(hosts.join(",")).build();
        hosts.contains(&"*") || matcher.intercept(uri).is_none()
    }
}

fn parse(uri: &str) -> Result<Uri, Error> {
    uri.parse().map_err(|_| Error::HttpRequestUriInvalid)
}

/// The proxy of one request.
pub(super) struct Proxy {
    server: Intercept,
    /// `HOST:PORT`, as the allowlist has seen them. The proxy gets no other spelling, which it might read differently.
    target: String,
}

impl Proxy {
    /// Returns the connection for a request whose URI is a path. Without TLS the request is rewritten for the proxy.
    pub async fn connect<B>(
        &self,
        request: &mut Request<B>,
        host: String,
        secure: bool,
    ) -> Result<Box<dyn Stream>, Error> {
        if secure {
            return Ok(Box::new(tls::handshake(host, self.tunnel().await?).await?));
        }
        let path = request.uri().to_string();
        if !path.starts_with('/') || request.method() == Method::CONNECT {
            return Err(Error::HttpRequestUriInvalid);
        }
        let authority = self.target.strip_suffix(":80").unwrap_or(&self.target);
        *request.uri_mut() = parse(&format!("http://{authority}{path}"))?;
        self.set_headers(request, authority)?;
        self.open().await
    }

    fn set_headers<B>(&self, request: &mut Request<B>, authority: &str) -> Result<(), Error> {
        let host = HeaderValue::from_str(authority).map_err(|_| Error::HttpRequestUriInvalid)?;
        request.headers_mut().insert(HOST, host);
        if let Some(credentials) = self.server.basic_auth() {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        Ok(())
    }

    async fn open(&self) -> Result<Box<dyn Stream>, Error> {
        let uri = self.server.uri();
        let (host, port, secure) = super::destination(uri)?;
        let connected = connect(host, port, secure).await;
        connected.inspect_err(|error| eprintln!("cannot reach the proxy {uri}: {error:?}"))
    }

    async fn tunnel(&self) -> Result<Box<dyn Stream>, Error> {
        let mut request = Request::new(Empty::<Bytes>::new());
        *request.method_mut() = Method::CONNECT;
        *request.uri_mut() = parse(&self.target)?;
        self.set_headers(&mut request, &self.target)?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(self.open().await?)).await?;
        let _driver = wasmtime_wasi::runtime::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            let (proxy, status) = (self.server.uri(), response.status());
            eprintln!("the proxy {proxy} does not connect to {}: {status}", self.target);
            return Err(Error::DestinationUnavailable);
        }
        Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await?)))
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

    #[test]
    fn an_unusable_proxy_is_not_bypassed() {
        for url in ["socks5://proxy.example", "no url"] {
            assert!(proxies(url, "").select("a.example", 443, true).is_err());
            assert!(proxies(url, "").select("a.example", 80, false).unwrap().is_none());
        }
    }
}
