//! Rewrites headers: removes those that are only for the next hop, and sets those that name the client.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
use super::request_target::RequestTarget;
use http::{HeaderMap, HeaderName, HeaderValue, Version, header};
use std::net::IpAddr;

/// Headers that are only for the next hop (RFC 9110, 7.6.1). `te` and `trailer` are handled separately.
const HOP_BY_HOP: [HeaderName; 6] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    header::PROXY_AUTHENTICATE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

/// Headers that are removed from requests as well: our listener has handled them, or a backend would misunderstand
/// them.
const REQUEST_HOP_HEADERS: [HeaderName; 4] = [
    header::PROXY_AUTHORIZATION,
    header::EXPECT,
    header::TE,
    HeaderName::from_static("http2-settings"),
];

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// Returns the protocol that a request asks to upgrade to. HTTP/2 is not supported: requests on such a connection would
/// bypass the routing table.
pub fn upgrade(headers: &HeaderMap, version: Version) -> Option<HeaderValue> {
    let wanted = headers.get(header::UPGRADE)?;
    let is_h2c = |token: &str| token.trim().to_ascii_lowercase().starts_with("h2c");
    let is_plain = wanted.to_str().is_ok_and(|text| !text.split(',').any(is_h2c));
    let is_one = headers.get_all(header::UPGRADE).iter().count() == 1;
    (version == Version::HTTP_11 && is_plain && is_one && tokens(headers).any(|token| token == "upgrade"))
        .then(|| wanted.clone())
}

/// Returns the names listed in `Connection`, in lower case.
fn tokens(headers: &HeaderMap) -> impl Iterator<Item = String> {
    let values = headers.get_all(header::CONNECTION).iter();
    let texts = values.filter_map(|value| value.to_str().ok());
    texts.flat_map(|text| text.split(',').map(|token| token.trim().to_ascii_lowercase()))
}

fn end_hop(headers: &mut HeaderMap) {
    let named: Vec<String> = tokens(headers).collect();
    for name in named {
        // These are never specific to a hop, even if `Connection` names them.
        if name != "content-length" && name != "host" {
            headers.remove(name);
        }
    }
    HOP_BY_HOP.iter().for_each(|name| drop(headers.remove(name)));
}

fn set_upgrade(headers: &mut HeaderMap, upgrade: Option<&HeaderValue>) {
    if let Some(upgrade) = upgrade {
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, upgrade.clone());
    }
}

/// Returns whether a header names the client. Only the proxy sets such headers. Some servers treat `_` like `-`.
fn is_forwarding_header(name: &str) -> bool {
    let plain = name.replace('_', "-");
    plain.starts_with("x-forwarded-") || plain == "forwarded" || plain == "x-real-ip"
}

/// Converts the headers of a client's request to those for a backend.
pub fn request(
    headers: &mut HeaderMap,
    request_target: &RequestTarget,
    from: IpAddr,
    https: bool,
    upgrade: Option<&HeaderValue>,
) {
    let takes_trailers = headers
        .get_all(header::TE)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .any(|text| {
            text.split(',')
                .any(|token| token.trim().eq_ignore_ascii_case("trailers"))
        });
    end_hop(headers);
    REQUEST_HOP_HEADERS.iter().for_each(|name| drop(headers.remove(name)));
    let theirs: Vec<HeaderName> = headers
        .keys()
        .filter(|name| is_forwarding_header(name.as_str()))
        .cloned()
        .collect();
    theirs.iter().for_each(|name| drop(headers.remove(name)));
    if takes_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if let Ok(from) = HeaderValue::try_from(from.to_canonical().to_string()) {
        headers.insert(FORWARDED_FOR, from);
    }
    let proto = if https { "https" } else { "http" };
    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(proto));
    if let Some(host) = host_value(request_target) {
        headers.insert(FORWARDED_HOST, host);
    }
    set_upgrade(headers, upgrade);
}

/// The headers with which a trusted proxy in front names the client. Empty for all other senders.
#[derive(Default)]
pub struct Forwarded(HeaderMap);

impl Forwarded {
    pub fn of(headers: &HeaderMap) -> Self {
        // A proxy does not set the spellings with `_`, and may pass on those of its client.
        let named = headers
            .iter()
            .filter(|(name, _)| is_forwarding_header(name.as_str()) && !name.as_str().contains('_'));
        Forwarded(named.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Returns whether the client used HTTPS, if the proxy says so. The first of several values is the client's.
    pub fn is_https(&self) -> Option<bool> {
        let first = self.0.get(FORWARDED_PROTO)?.to_str().ok()?.split(',').next()?;
        Some(first.trim().eq_ignore_ascii_case("https"))
    }

    /// Puts the headers in place of those that [`request`] has set. The proxy's address follows those that it names.
    pub fn restore(&self, headers: &mut HeaderMap) {
        if self.0.is_empty() {
            return;
        }
        let hops = self.0.get_all(FORWARDED_FOR).iter().chain(headers.get(FORWARDED_FOR));
        let hops = hops.map(HeaderValue::as_bytes).collect::<Vec<_>>().join(&b", "[..]);
        headers.extend(self.0.clone());
        if let Ok(hops) = HeaderValue::from_bytes(&hops) {
            headers.insert(FORWARDED_FOR, hops);
        }
    }
}

/// Returns the host as the client wrote it.
pub fn host_value(request_target: &RequestTarget) -> Option<HeaderValue> {
    HeaderValue::try_from(request_target.authority.as_ref()?.as_str()).ok()
}

/// Joins the pieces of a cookie header: HTTP/2 may split it, HTTP/1.1 must not (RFC 9113, 8.2.3).
pub fn join_cookies(headers: &mut HeaderMap) {
    let pieces: Vec<&[u8]> = headers
        .get_all(header::COOKIE)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    if pieces.len() > 1
        && let Ok(whole) = HeaderValue::from_bytes(&pieces.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, whole);
    }
}

/// Converts the headers of a backend's response to those for the client.
pub fn response(headers: &mut HeaderMap, upgrade: Option<&HeaderValue>) {
    end_hop(headers);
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
        sent_by("192.0.2.7", pairs)
    }

    fn sent_by(from: &str, pairs: &[(&'static str, &'static str)]) -> Vec<String> {
        let mut headers = headers(pairs);
        let request_target = RequestTarget {
            host: "a.example".to_owned(),
            authority: Some("A.example:8080".parse().unwrap()),
        };
        let upgrade = upgrade(&headers, Version::HTTP_11);
        request(
            &mut headers,
            &request_target,
            from.parse().unwrap(),
            true,
            upgrade.as_ref(),
        );
        let mut lines: Vec<String> = headers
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
            ("x-forwarded-prefix", "/admin"),
            ("x-real-ip", "10.0.0.1"),
        ]);
        assert_eq!(forwarded, OURS);
        // The client cannot remove it through `Connection` either.
        assert_eq!(sent(&[("connection", "x-forwarded-for, close")]), OURS);
    }

    /// Without brackets, and without the parts that only the socket knows.
    #[test]
    fn addresses_are_forwarded_in_their_plain_form() {
        for (from, forwarded) in [
            ("2001:db8:0:0::7", "2001:db8::7"),
            ("::ffff:192.0.2.7", "192.0.2.7"),
            ("fe80::1", "fe80::1"),
        ] {
            assert_eq!(sent_by(from, &[])[0], format!("x-forwarded-for: {forwarded}"));
        }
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
