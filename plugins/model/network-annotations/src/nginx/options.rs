//! The annotations that turn a default of the proxy off, for an application that needs that.
use super::{reader::Reader, values};
use crate::ingress::NGINX_SSL_REDIRECT;
use pod_model::well_known::SSL_REDIRECT;

/// It also applies to an HTTPRoute.
pub const REQUEST_BUFFERING: &str = "nginx.ingress.kubernetes.io/proxy-request-buffering";

/// This annotation of an Ingress passes on request headers with underscores in their names. ingress-nginx has this setting and the
/// next only in its ConfigMap.
pub const UNDERSCORES: &str = "ingress.sampan.dev/underscores-in-headers";
/// This annotation of an Ingress sets the header Strict-Transport-Security of its responses.
pub const STRICT_TRANSPORT_SECURITY: &str = "ingress.sampan.dev/strict-transport-security";

/// The contract has no fields for these options. A route states one by removing the request header of its name.
pub const BUFFER_BODY: &str = "x-sampan-buffer-body";
pub const STREAM_BODY: &str = "x-sampan-stream-body";
pub const KEEP_UNDERSCORES: &str = "x-sampan-keep-underscores";
pub const ALLOW_HTTP: &str = "x-sampan-allow-http";

#[derive(Debug, Default)]
pub struct Options {
    /// The value of `proxy-request-buffering`: the proxy reads a request's whole body before it calls the backend.
    pub buffers_bodies: Option<bool>,
    /// The names of headers may have underscores.
    pub keeps_underscores: bool,
    /// Plain HTTP is served although the host has TLS.
    pub allows_http: bool,
    /// The value of that header in responses.
    pub strict_transport_security: Option<String>,
}

impl Options {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        let mut redirects = [SSL_REDIRECT, NGINX_SSL_REDIRECT].into_iter();
        let redirects = redirects.find_map(|key| values::boolean(reader.peek(key)?).ok());
        Options {
            buffers_bodies: reader.option("proxy-request-buffering", values::boolean),
            keeps_underscores: reader.own_option(UNDERSCORES, values::boolean) == Some(true),
            allows_http: redirects == Some(false),
            strict_transport_security: reader.own_option(STRICT_TRANSPORT_SECURITY, values::line),
        }
    }

    /// Returns the request headers that a route with these options removes.
    pub fn headers(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            self.buffers_bodies.map(header_for),
            self.keeps_underscores.then_some(KEEP_UNDERSCORES),
            self.allows_http.then_some(ALLOW_HTTP),
        ];
        all.into_iter().flatten()
    }
}

fn header_for(buffers_bodies: bool) -> &'static str {
    if buffers_bodies { BUFFER_BODY } else { STREAM_BODY }
}

/// Returns the request header that a route removes for a value of [`REQUEST_BUFFERING`].
pub fn buffering_header(value: &str) -> Option<&'static str> {
    values::boolean(value.trim()).ok().map(header_for)
}
