//! The steps that a node with `--ingress-defaults ingress-nginx` adds to the requests for Ingresses.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
use super::{
    headers::names_https,
    route::Outcome,
    table::{Lookup, Table},
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header, request::Parts};
use sampan_node_plugins::ingress::TlsMode;

/// One year, also for the names below the host.
const STRICT_TRANSPORT_SECURITY: &str = "max-age=31536000; includeSubDomains";

/// Returns the route of a request for Ingresses, whose headers it has cleaned and completed.
///
/// # Errors
/// The status and the text of the proxy's own answer.
pub fn lookup<'a>(
    table: &'a Table,
    group: &str,
    host: &str,
    head: &mut Parts,
) -> Result<Option<Lookup<'a>>, (StatusCode, &'static str)> {
    if head.method == Method::TRACE {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "TRACE is not served"));
    }
    remove_unusual_headers(&mut head.headers);
    add_headers(&mut head.headers);
    let found = lookup_normalised(table, group, host, head);
    // A rule without a host takes the path only if it names more than `/`.
    let is_unclaimed = || found.as_ref().is_none_or(|one| one.route.matcher.start().len() <= 1);
    if head.uri.path() == "/healthz" && is_unclaimed() && !table.has_own_routes(group, host) {
        return Err((StatusCode::OK, ""));
    }
    Ok(found)
}

/// Copies two headers of the sender to other names, before the proxy replaces them.
pub fn copy_original_headers(headers: &mut HeaderMap) {
    for (name, copy) in [
        ("x-forwarded-for", "x-original-forwarded-for"),
        ("x-forwarded-host", "x-original-forwarded-host"),
    ] {
        let lines = Vec::from_iter(headers.get_all(name).iter().map(HeaderValue::as_bytes));
        let joined = lines.join(&b", "[..]);
        match HeaderValue::from_bytes(&joined) {
            Ok(value) if !value.is_empty() => _ = headers.insert(copy, value),
            _ => _ = headers.remove(copy),
        }
    }
}

/// The port is the scheme's and not the listener's, since ingress-nginx names its pod's port, whichever port leads there.
fn add_headers(headers: &mut HeaderMap) {
    let (scheme, port) = if names_https(headers) {
        ("https", "443")
    } else {
        ("http", "80")
    };
    headers.insert("x-scheme", HeaderValue::from_static(scheme));
    headers.insert("x-forwarded-scheme", HeaderValue::from_static(scheme));
    headers
        .entry("x-forwarded-port")
        .or_insert(HeaderValue::from_static(port));
    if headers.get("x-request-id").is_none_or(HeaderValue::is_empty)
        && let Ok(id) = HeaderValue::try_from(format!("{:032x}", rand::random::<u128>()))
    {
        headers.insert("x-request-id", id);
    }
}

/// CGI and its relatives read `_` and `.` in a name as `-`, so such a header could pass for another.
fn remove_unusual_headers(headers: &mut HeaderMap) {
    let is_usual = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let unusual = headers.keys().filter(|name| !name.as_str().bytes().all(is_usual));
    for name in Vec::from_iter(unusual.cloned()) {
        headers.remove(name);
    }
}

/// Matches the normalised path. The backend gets the path as it was written, unless the route makes a new one from it.
fn lookup_normalised<'a>(table: &'a Table, group: &str, host: &str, head: &mut Parts) -> Option<Lookup<'a>> {
    let as_written = table.lookup(group, host, head);
    let Some(normal) = normalised(&head.uri) else {
        return as_written;
    };
    let written = std::mem::replace(&mut head.uri, normal);
    let Some(mut found) = table.lookup(group, host, head) else {
        head.uri = written;
        return as_written;
    };
    // A backend that does not normalise the path would serve it without the other route's restrictions.
    if let Some(other) = as_written {
        found.https_only |= other.https_only;
        found.is_ambiguous |= !found.route.is_as_restricted_as(other.route);
    }
    let mut targets = found.route.targets.iter();
    if !targets.any(|(_, one)| one.path.is_some() || matches!(one.outcome, Outcome::Redirect(..))) {
        head.uri = written;
    }
    Some(found)
}

/// Merges the slashes of the path, and decodes its unreserved characters (RFC 3986, 6.2.2.2). None: that changes nothing, or
/// the path has a `%` that begins no escape, and from which decoding could make one.
fn normalised(uri: &Uri) -> Option<Uri> {
    if !uri.path().contains('%') && !uri.path().contains("//") {
        return None;
    }
    let mut pieces = uri.path().split('%');
    let mut path = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2).filter(|_| !piece.starts_with('+'))?;
        match u8::from_str_radix(digits, 16).ok()? {
            byte if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => path.push(byte),
            _ => path.extend(b"%".iter().chain(digits.as_bytes())),
        }
        path.extend_from_slice(rest.as_bytes());
    }
    path.dedup_by(|next, before| [*before, *next] == *b"//");
    if path == uri.path().as_bytes() {
        return None;
    }
    if let Some(query) = uri.query() {
        path.extend(b"?".iter().chain(query.as_bytes()));
    }
    Uri::try_from(path).ok()
}

/// Hides the backend's software, and tells browsers to use only HTTPS for a host that has a certificate. A backend's own
/// `Strict-Transport-Security` stays.
pub fn finish_response(table: &Table, host: &str, is_https: bool, response: &mut HeaderMap) {
    response.remove(header::SERVER);
    if !is_https {
        return;
    }
    let tls = table.host("", host).and_then(|host| host.tls.as_ref());
    if matches!(tls, Some(TlsMode::Https(termination)) if !termination.certificates.is_empty()) {
        let value = HeaderValue::from_static(STRICT_TRANSPORT_SECURITY);
        response.entry(header::STRICT_TRANSPORT_SECURITY).or_insert(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_decoded_once_and_keeps_its_reserved_characters() {
        for (written, expected) in [
            ("//a///b/?c=//%61", Some("/a/b/?c=//%61")),
            ("/%61%2Fb%3f%7E", Some("/a%2Fb%3f~")),
            ("/a/b", None),
            ("/%2561", None),
            ("/%%36%31", None),
            ("//a%+6", None),
            ("//a%6", None),
        ] {
            let normal = normalised(&written.parse().unwrap()).map(|uri| uri.to_string());
            assert_eq!(normal.as_deref(), expected, "{written}");
        }
    }
}
