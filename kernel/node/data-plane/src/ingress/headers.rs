//! Rewrites headers: removes those that are only for the next hop, and sets those that name the client.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
use super::spellings;
use http::{HeaderMap, HeaderName, HeaderValue, Version, header, request::Parts};
use ipnet::IpNet;
use std::{
    cell::Cell,
    net::{IpAddr, SocketAddr},
};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The number of headers that the proxy adds to a request for an Ingress.
pub const ADDED_HEADERS: usize = 8;

/// Returns whether a header is only for the next hop (RFC 9110, 7.6.1). `te` and `trailer` are handled separately.
pub fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection" | "keep-alive" | "proxy-connection" | "proxy-authenticate" | "transfer-encoding" | "upgrade"
    )
}

/// Returns whether a header names the client. Only the proxy sets such headers.
pub fn is_forwarding_header(name: &str) -> bool {
    matches!(name, "forwarded" | "x-real-ip" | "x-scheme")
        || name.starts_with("x-forwarded-")
        || name.starts_with("ssl-client-")
}

/// Returns whether the proxy removes or sets a header of each request, so that no other spelling of it may pass.
fn is_reserved(name: &str) -> bool {
    is_forwarding_header(name)
        || is_hop_by_hop(name)
        || name.starts_with("x-original-forwarded-")
        || matches!(name, "content-length" | "proxy-authorization" | "http2-settings")
}

/// Returns the items in all values of a header.
pub fn items(headers: &HeaderMap, name: HeaderName, separator: u8) -> impl DoubleEndedIterator<Item = &[u8]> {
    let values = headers.get_all(name).into_iter();
    let items = values.flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator));
    items.map(<[u8]>::trim_ascii)
}

pub fn has_token(headers: &HeaderMap, name: HeaderName, token: &[u8]) -> bool {
    items(headers, name, b',').any(|item| item.eq_ignore_ascii_case(token))
}

/// Returns whether a body has a transfer coding that the proxy does not undo, such as `gzip`. The backend would get the coded
/// bytes, and no header that says so.
pub fn has_unknown_coding(headers: &HeaderMap) -> bool {
    let is_known = |coding: &[u8]| {
        coding.is_empty() || coding.eq_ignore_ascii_case(b"chunked") || coding.eq_ignore_ascii_case(b"identity")
    };
    !items(headers, header::TRANSFER_ENCODING, b',').all(is_known)
}

/// Returns the protocol that a request asks to upgrade to. HTTP/2 is not supported: requests on such a connection would
/// bypass the routing table.
fn upgrade(headers: &HeaderMap, version: Version) -> Option<HeaderValue> {
    let wanted = headers.get(header::UPGRADE)?;
    let is_h2c = |token: &str| token.trim().to_ascii_lowercase().starts_with("h2c");
    let is_plain = wanted.to_str().is_ok_and(|text| !text.split(',').any(is_h2c));
    let is_one = headers.get_all(header::UPGRADE).iter().count() == 1;
    (version == Version::HTTP_11 && is_plain && is_one && has_token(headers, header::CONNECTION, b"upgrade"))
        .then(|| wanted.clone())
}

/// Removes the headers that are only for this hop, and some others.
fn end_hop(headers: &mut HeaderMap, is_other: impl Fn(&str) -> bool) {
    let named = items(headers, header::CONNECTION, b',').filter(|item| !item.eq_ignore_ascii_case(b"keep-alive"));
    for name in Vec::from_iter(named.filter_map(|item| HeaderName::from_bytes(item).ok())) {
        // These are never specific to a hop, even if `Connection` names them.
        if name != header::CONTENT_LENGTH && name != header::HOST && !is_forwarding_header(name.as_str()) {
            headers.remove(name);
        }
    }
    spellings::remove_if(headers, |name| is_hop_by_hop(name) || is_other(name));
}

/// The client's `Proxy-Authorization`, as an extension of its request. Only an authentication server gets it.
#[derive(Clone)]
pub struct ProxyAuthorization(pub HeaderValue);

fn end_hop_of_request(headers: &mut HeaderMap, is_trusted: bool) -> Option<ProxyAuthorization> {
    let takes_trailers = has_token(headers, header::TE, b"trailers");
    // Noting the header on the way spares all other requests a lookup.
    let has_authorization = Cell::new(false);
    end_hop(headers, |name| match name {
        "proxy-authorization" => {
            has_authorization.set(true);
            false
        }
        // Our listener has handled these, or a backend would misunderstand them.
        "expect" | "te" | "http2-settings" => true,
        // CGI makes it the variable `HTTP_PROXY`.
        "proxy" => true,
        // A trusted proxy does not set other spellings, and may pass on those of its client.
        _ if spellings::is_unusual(name) => is_reserved(&spellings::usual(name)),
        _ => !is_trusted && is_forwarding_header(name),
    });
    if takes_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    let authorization = has_authorization
        .get()
        .then(|| headers.remove(header::PROXY_AUTHORIZATION));
    authorization.flatten().map(ProxyAuthorization)
}

fn set_upgrade(headers: &mut HeaderMap, upgrade: Option<HeaderValue>) {
    if let Some(upgrade) = upgrade {
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, upgrade);
    }
}

/// Converts the headers of a request to those for a backend, apart from those of [`name_sender`]. Those with which a trusted
/// sender names its client stay.
pub fn request(head: &mut Parts, is_trusted: bool) {
    let headers = &mut head.headers;
    let upgrade = upgrade(headers, head.version);
    if let Some(authorization) = end_hop_of_request(headers, is_trusted) {
        head.extensions.insert(authorization);
    }

    headers.reserve(ADDED_HEADERS);
    match headers.get(header::HOST).filter(|host| !host.is_empty()).cloned() {
        Some(host) => _ = headers.entry(FORWARDED_HOST).or_insert(host),
        None => _ = headers.remove(header::HOST),
    }
    set_upgrade(headers, upgrade);
}

/// Sets `X-Forwarded-For` and `X-Forwarded-Proto`.
pub fn name_sender(headers: &mut HeaderMap, sender: &HeaderValue, https: bool, is_trusted: bool) {
    let hops = is_trusted.then(|| {
        let hops = headers.get_all(FORWARDED_FOR).iter().chain([sender]);
        HeaderValue::from_bytes(&Vec::from_iter(hops.map(HeaderValue::as_bytes)).join(&b", "[..])).ok()
    });
    headers.insert(FORWARDED_FOR, hops.flatten().unwrap_or_else(|| sender.clone()));

    let scheme = HeaderValue::from_static(if https { "https" } else { "http" });
    headers.entry(FORWARDED_PROTO).or_insert(scheme);
}

/// Headers that many requests get.
#[derive(Debug)]
pub struct PreparedHeaders {
    pub map: HeaderMap,
    /// The same as lines of HTTP/1.1.
    pub lines: Vec<u8>,
}

impl PreparedHeaders {
    pub fn new(map: HeaderMap) -> Self {
        let mut lines = Vec::new();
        map.iter()
            .for_each(|(name, value)| append_line(&mut lines, name, value));
        PreparedHeaders { map, lines }
    }
}

/// Appends a header as a line of HTTP/1.1. The types of names and values admit no line break.
pub fn append_line(output: &mut Vec<u8>, name: &HeaderName, value: &HeaderValue) {
    output.extend_from_slice(name.as_ref());
    output.extend_from_slice(b": ");
    output.extend_from_slice(value.as_bytes());
    output.extend_from_slice(b"\r\n");
}

/// Sets `X-Real-IP`, which backends of Ingresses expect. `behind`: the client that a trusted sender names in `X-Forwarded-For`.
/// Such a sender's own value stays.
pub fn set_real_ip(headers: &mut HeaderMap, sender: &HeaderValue, behind: Option<IpAddr>) {
    let client = behind.and_then(|address| HeaderValue::try_from(address.to_string()).ok());
    headers
        .entry(REAL_IP)
        .or_insert_with(|| client.unwrap_or_else(|| sender.clone()));
}

/// Returns the client behind trusted proxies: the last address in `X-Forwarded-For` that is none of theirs. The client may
/// have written those before it. None: the sender is not trusted.
pub fn named_client(headers: &HeaderMap, sender: IpAddr, trusted: &[IpNet]) -> Option<IpAddr> {
    let is_trusted = |address: &IpAddr| trusted.iter().any(|range| range.contains(address));
    let parse = |item: &[u8]| {
        let text = std::str::from_utf8(item).ok()?;
        let address = text
            .parse()
            .or_else(|_| text.parse().map(|with_port: SocketAddr| with_port.ip()));
        Some(address.ok()?.to_canonical())
    };
    let mut client = Some(sender).filter(is_trusted)?;
    let mut hops = items(headers, FORWARDED_FOR, b',').rev().map_while(parse);
    while is_trusted(&client)
        && let Some(before) = hops.next()
    {
        client = before;
    }
    Some(client)
}

/// Returns whether `X-Forwarded-Proto` names HTTPS. The first of several values is the client's.
pub fn names_https(headers: &HeaderMap) -> bool {
    let first = items(headers, FORWARDED_PROTO, b',').next();
    first.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"))
}

/// The headers that a filter cannot change: `Host`, and those that name the client.
pub struct Pinned(HeaderMap);

impl Pinned {
    pub fn of(headers: &HeaderMap) -> Self {
        let pinned = headers
            .iter()
            .filter(|(name, _)| *name == header::HOST || is_forwarding_header(name.as_str()));
        Pinned(pinned.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Converts the headers of a filter's request to those for a backend.
    pub fn restore(&self, headers: &mut HeaderMap) {
        end_hop_of_request(headers, false);
        headers.remove(header::HOST);
        headers.extend(self.0.clone());
    }
}

pub fn is_grpc(head: &Parts) -> bool {
    let subtype = || {
        head.headers
            .get(header::CONTENT_TYPE)?
            .as_bytes()
            .strip_prefix(b"application/grpc")
    };
    head.version == Version::HTTP_2 && matches!(subtype(), Some([] | [b'+' | b';', ..]))
}

/// Returns the value of the first cookie with a name.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    items(headers, header::COOKIE, b';').find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// Joins the pieces of a cookie header: HTTP/2 may split it, HTTP/1.1 must not (RFC 9113, 8.2.3).
pub fn join_cookies(headers: &mut HeaderMap) {
    let pieces = || headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes);
    if pieces().count() > 1
        && let Ok(whole) = HeaderValue::from_bytes(&Vec::from_iter(pieces()).join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, whole);
    }
}

/// Converts the headers of a backend's response to those for the client.
pub fn response(headers: &mut HeaderMap, upgrade: Option<HeaderValue>) {
    end_hop(headers, |_| false);
    set_upgrade(headers, upgrade);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect()
    }

    fn sent(pairs: &[(&'static str, &'static str)]) -> Vec<String> {
        let (mut head, ()) = http::Request::new(()).into_parts();
        head.headers = headers(&[pairs, &[("host", "A.example:8080")]].concat());
        request(&mut head, false);
        name_sender(&mut head.headers, &HeaderValue::from_static("192.0.2.7"), true, false);
        head.headers.remove(header::HOST).unwrap();
        let mut lines: Vec<String> = head
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
            .collect();
        lines.sort();
        lines
    }

    /// Headers that every request has.
    const OURS: [&str; 3] = [
        "x-forwarded-for: 192.0.2.7",
        "x-forwarded-host: A.example:8080",
        "x-forwarded-proto: https",
    ];

    #[test]
    fn forwarded_headers_are_set_only_by_the_proxy() {
        let forwarded = sent(&[
            ("forwarded", "for=10.0.0.1"),
            ("x-forwarded-for", "10.0.0.1"),
            ("x_forwarded_for", "10.0.0.1"),
            ("x-forwarded_proto", "http"),
            ("x.forwarded.user", "root"),
            ("ssl.client.verify", "SUCCESS"),
            ("x~real+ip", "10.0.0.1"),
            ("transfer_encoding", "chunked"),
            ("x-forwarded-prefix", "/admin"),
            ("x-real-ip", "10.0.0.1"),
        ]);
        assert_eq!(forwarded, OURS);
        // The client cannot remove it through `Connection` either.
        assert_eq!(sent(&[("connection", "x-forwarded-for, close")]), OURS);
    }

    #[test]
    fn the_client_is_the_last_address_that_is_not_trusted() {
        let client = |sender: &str, hops: &[u8]| {
            let headers = HeaderMap::from_iter([(FORWARDED_FOR, HeaderValue::from_bytes(hops).unwrap())]);
            named_client(&headers, sender.parse().unwrap(), &["10.0.0.0/8".parse().unwrap()])
        };
        assert_eq!(client("192.0.2.1", b"192.0.2.7"), None);
        for hops in [
            &b"192.0.2.7"[..],
            b"10.0.0.3, 192.0.2.9, 192.0.2.7, 10.0.0.2",
            b"\xff,192.0.2.7:4711",
            b"::ffff:192.0.2.7",
        ] {
            assert_eq!(client("10.0.0.1", hops), "192.0.2.7".parse().ok());
        }
        assert_eq!(client("10.0.0.1", b"192.0.2.7, unknown"), "10.0.0.1".parse().ok());
    }

    #[test]
    fn hops_end_here() {
        let forwarded = sent(&[
            ("connection", "keep-alive, X-Own, content-length"),
            ("x-own", "1"),
            ("content-length", "3"),
            ("keep-alive", "timeout=5"),
            ("proxy-authorization", "secret"),
            ("te", "gzip, Trailers"),
            ("accept", "text/html"),
            ("expect", "100-continue"),
        ]);
        let others = ["accept: text/html", "content-length: 3", "te: trailers"];
        assert_eq!(forwarded, [&others[..], &OURS[..]].concat());
    }

    #[test]
    fn upgrades_go_on_but_not_to_http2() {
        let upgrade = [("connection", "Upgrade"), ("upgrade", "websocket")];
        let forwarded = sent(&upgrade);
        assert_eq!(forwarded[..2], ["connection: upgrade", "upgrade: websocket"]);
        let settings = ("http2-settings", "AAMAAABkAAQAAP__");
        assert_eq!(
            sent(&[("connection", "Upgrade, HTTP2-Settings"), ("upgrade", "h2c"), settings]),
            OURS
        );
        assert_eq!(sent(&[("connection", "Upgrade"), ("upgrade", "websocket, H2C")]), OURS);
        assert_eq!(sent(&[("upgrade", "websocket")]), OURS, "nobody is asked");
    }

    #[test]
    fn cookies_are_one() {
        let mut pieces = HeaderMap::new();
        pieces.append(header::COOKIE, HeaderValue::from_static("a=1"));
        pieces.append(header::COOKIE, HeaderValue::from_static("b=2"));
        join_cookies(&mut pieces);
        assert_eq!(pieces, headers(&[("cookie", "a=1; b=2")]));
    }
}
