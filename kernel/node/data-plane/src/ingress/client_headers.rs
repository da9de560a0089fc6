//! The headers that name a client to its backend: its address, scheme and port.
//!
//! They are the same for all requests of a connection, unless a trusted proxy sends those. Putting them into each request's map
//! takes a tenth of the proxy's work, so a request whose route does not read them gets them only when its head is written.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
use super::{
    client::ClientInfo,
    headers::{self, PreparedHeaders},
    nginx_defaults,
};
use http::HeaderMap;
use std::net::IpAddr;

impl ClientInfo {
    /// Sets the headers, and returns whether the client has used HTTPS. `named`: the client that a trusted proxy names.
    pub(super) fn set_headers(&self, map: &mut HeaderMap, named: Option<IpAddr>) -> bool {
        headers::name_sender(map, &self.address_text, self.https, named.is_some());
        let is_https = named.map_or(self.https, |_| headers::names_https(map));

        if self.is_for_ingresses() {
            let behind = named.filter(|named| *named != self.address);
            headers::set_real_ip(map, &self.address_text, behind);
            nginx_defaults::set_scheme(map, is_https);
        }
        is_https
    }

    /// Returns the headers for the requests of a client that is no trusted proxy.
    pub(super) fn headers(&self) -> &PreparedHeaders {
        self.prepared_headers.get_or_init(|| {
            let mut map = HeaderMap::new();
            self.set_headers(&mut map, None);
            PreparedHeaders::new(map)
        })
    }
}
