//! The headers that the proxy removes, adds and changes.
use crate::streams::{connection::tokens, token::TOKEN_PROTOCOL};
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};

/// Headers of one connection, beside those that `Connection` names (RFC 9110, section 7.6.1).
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];
/// Beginnings of the names of headers that say who the caller is.
const CREDENTIALS: [&str; 3] = ["authorization", "impersonate-", "x-remote-"];

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = tokens(headers, header::CONNECTION)
        .filter_map(|name| name.parse().ok())
        .collect();
    for name in named.into_iter().chain(HOP_BY_HOP.map(HeaderName::from_static)) {
        headers.remove(name);
    }
}

/// Replaces a header, or removes it if the value is empty.
fn set(headers: &mut HeaderMap, name: HeaderName, value: &[u8]) {
    match HeaderValue::from_bytes(value) {
        Ok(value) if !value.is_empty() => headers.insert(name, value),
        _ => headers.remove(name),
    };
}

pub fn prepare_request(headers: &mut HeaderMap, uri: &Uri) {
    let upgrade = headers.get(header::UPGRADE).cloned();
    remove_hop_by_hop(headers);
    if let Some(upgrade) = upgrade {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, upgrade);
    }

    let is_credential = |name: &&HeaderName| CREDENTIALS.iter().any(|start| name.as_str().starts_with(start));
    for name in headers.keys().filter(is_credential).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    let protocols = tokens(headers, header::SEC_WEBSOCKET_PROTOCOL).filter(|it| !it.starts_with(TOKEN_PROTOCOL));
    let protocols = protocols.collect::<Vec<_>>().join(", ");
    set(headers, header::SEC_WEBSOCKET_PROTOCOL, protocols.as_bytes());

    // HTTP/2 has the host in the URI, and a header for each cookie.
    let host = uri.authority().map(|host| host.as_str().as_bytes());
    let host = host
        .or(headers.get(header::HOST).map(HeaderValue::as_bytes))
        .unwrap_or(b"localhost")
        .to_vec();
    let cookies: Vec<&[u8]> = headers
        .get_all(header::COOKIE)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    let cookies = cookies.join(b"; ".as_slice());
    set(headers, header::COOKIE, &cookies);
    set(headers, header::HOST, &host);

    set(headers, HeaderName::from_static("x-forwarded-host"), &host);
    set(headers, HeaderName::from_static("x-forwarded-proto"), b"https");
    set(
        headers,
        HeaderName::from_static("x-forwarded-uri"),
        uri.path().as_bytes(),
    );

    // The links of a compressed page could not be changed.
    if tokens(headers, header::ACCEPT).any(|accepted| accepted.starts_with("text/html")) {
        headers.remove(header::ACCEPT_ENCODING);
    }
}

/// Makes a redirect within the service lead through the proxy. `host` is the one that the service was given.
pub fn prepare_response(headers: &mut HeaderMap, prefix: &str, host: Option<&HeaderValue>) {
    remove_hop_by_hop(headers);
    let host = host.and_then(|host| host.to_str().ok()).unwrap_or_default();
    let Some(location) = headers
        .get(header::LOCATION)
        .and_then(|location| location.to_str().ok())
    else {
        return;
    };
    let on_host = |scheme: &str| location.strip_prefix(scheme)?.strip_prefix(host);
    let path = on_host("http://").or(on_host("https://")).unwrap_or(location);
    if path.starts_with('/') && !path.starts_with("//") && !path.starts_with(prefix) {
        let location = format!("{prefix}{path}");
        set(headers, header::LOCATION, location.as_bytes());
    }
}

pub fn is_plain_html(headers: &HeaderMap) -> bool {
    let is_html = tokens(headers, header::CONTENT_TYPE).any(|it| it.to_ascii_lowercase().starts_with("text/html"));
    is_html && !headers.contains_key(header::CONTENT_ENCODING)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect()
    }

    #[test]
    fn the_service_learns_nothing_of_the_caller() {
        let mut headers = map(&[
            ("authorization", "Bearer secret"),
            ("impersonate-extra-scopes", "a"),
            ("x-remote-user", "root"),
            (
                "sec-websocket-protocol",
                "base64url.bearer.authorization.k8s.io.c2VjcmV0, chat",
            ),
            ("connection", "x-private"),
            ("x-private", "1"),
            ("cookie", "a=1"),
            ("cookie", "b=2"),
        ]);
        prepare_request(&mut headers, &Uri::from_static("https://api:6443/p/x?q"));
        let expected = [
            ("sec-websocket-protocol", "chat"),
            ("cookie", "a=1; b=2"),
            ("host", "api:6443"),
            ("x-forwarded-host", "api:6443"),
            ("x-forwarded-proto", "https"),
            ("x-forwarded-uri", "/p/x"),
        ];
        assert_eq!(headers, map(&expected));
    }

    #[test]
    fn only_redirects_within_the_service_are_changed() {
        for (sent, passed_on) in [
            ("/login?a", "/p/login?a"),
            ("http://api/login", "/p/login"),
            ("/p/login", "/p/login"),
            ("login", "login"),
            ("//example.com/", "//example.com/"),
            ("https://api.example.com/", "https://api.example.com/"),
        ] {
            let mut headers = map(&[("location", sent)]);
            prepare_response(&mut headers, "/p", Some(&HeaderValue::from_static("api")));
            assert_eq!(headers["location"], passed_on);
        }
    }
}
