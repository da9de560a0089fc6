//! The steps that only the requests for Ingresses have: applications and logins expect them of ingress-nginx.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
use super::{
    route::Outcome,
    spellings,
    table::{Lookup, Table},
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header, request::Parts};
use sampan_node_plugins::ingress::{Reference, TlsMode};

/// One year, also for the names below the host.
const STRICT_TRANSPORT_SECURITY: HeaderValue = HeaderValue::from_static("max-age=31536000; includeSubDomains");

const SCHEME: HeaderName = HeaderName::from_static("x-scheme");
const FORWARDED_SCHEME: HeaderName = HeaderName::from_static("x-forwarded-scheme");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// A scheme with its port.
const HTTP: [HeaderValue; 2] = [HeaderValue::from_static("http"), HeaderValue::from_static("80")];
const HTTPS: [HeaderValue; 2] = [HeaderValue::from_static("https"), HeaderValue::from_static("443")];

/// Returns the route of a request for Ingresses.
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
    // Most requests have none of the four, and one pass costs less than the lookups.
    let is_concerned = |name: &str| name.starts_with("x-forwarded-") || name.starts_with("x-original-");
    if !headers.keys().map(HeaderName::as_str).any(is_concerned) {
        return;
    }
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
pub fn set_scheme(headers: &mut HeaderMap, is_https: bool) {
    let [scheme, port] = if is_https { HTTPS } else { HTTP };
    headers.insert(SCHEME, scheme.clone());
    headers.insert(FORWARDED_SCHEME, scheme);
    headers.entry(FORWARDED_PORT).or_insert(port);
}

/// The sender's own id stays.
pub fn set_request_id(headers: &mut HeaderMap) {
    let id = headers.entry(REQUEST_ID).or_insert_with(random_id);
    if id.is_empty() {
        *id = random_id();
    }
}

/// Returns 32 hexadecimal digits.
fn random_id() -> HeaderValue {
    let digit = |half: u8| b"0123456789abcdef"[usize::from(half)];
    let bytes = rand::random::<u128>().to_le_bytes();
    let digits = bytes.map(|byte| [digit(byte >> 4), digit(byte & 15)]);
    HeaderValue::from_bytes(digits.as_flattened()).unwrap_or(HeaderValue::from_static(""))
}

/// Such a header could pass for one that a program in front of the application sets.
pub fn remove_unusual_headers(headers: &mut HeaderMap, keeps_underscores: bool) {
    spellings::remove_if(headers, |name| {
        spellings::is_unusual(name) && (!keeps_underscores || name.split('_').any(spellings::is_unusual))
    });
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
    let bytes = uri.path().as_bytes();
    if !bytes.contains(&b'%') && !bytes.windows(2).any(|pair| pair == b"//") {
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
    if is_https && !certificates(table, host).is_empty() {
        response
            .entry(header::STRICT_TRANSPORT_SECURITY)
            .or_insert(STRICT_TRANSPORT_SECURITY);
    }
}

/// Returns the Secrets from which a host of Ingresses takes its certificate.
pub fn certificates<'a>(table: &'a Table, host: &str) -> &'a [Reference] {
    match table.host("", host).and_then(|host| host.tls.as_ref()) {
        Some(TlsMode::Https(termination)) => &termination.certificates,
        _ => &[],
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
