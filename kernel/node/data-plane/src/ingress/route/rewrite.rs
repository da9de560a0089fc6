//! Builds the paths of rewrites, and the locations of redirects.
use super::{CompiledRoute, matcher::Matcher};
use crate::ingress::{client::RequestContext, request_target};
use http::{HeaderValue, Uri, uri::PathAndQuery};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use sampan_node_plugins::ingress::{PathRewrite, Redirect};

/// Characters that the target of a request cannot have.
const NOT_IN_TARGET: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>').add(b'`');

/// Characters of a path that have another meaning in a query.
const NOT_IN_QUERY: &AsciiSet = &CONTROLS.add(b'&').add(b'+').add(b';');

/// Size from which a path is too long for a URI, in bytes.
const MAX_PATH: usize = 64 << 10;

/// Returns the URI for the backend. None: it would be invalid, or leave the directory that the rewrite names.
pub fn uri(route: &CompiledRoute, rewrite: &PathRewrite, uri: &Uri) -> Option<Uri> {
    let target = path_and_query(&route.matcher, Some(rewrite), uri)?;
    let target = PathAndQuery::try_from(percent_encode(target.as_bytes(), NOT_IN_TARGET).to_string()).ok()?;
    (!request_target::has_dot_segments(target.path())).then(|| target.into())
}

/// Returns the location of a redirect. None: the request names no host, or the URL would be invalid.
pub fn location(route: &CompiledRoute, to: &Redirect, uri: &Uri, context: &RequestContext) -> Option<HeaderValue> {
    let authority = context.request_target.authority.as_ref();
    let socket = &context.client.socket;
    let host = to.host.as_deref().or(authority.map(|authority| authority.host()))?;
    let scheme = to
        .scheme
        .as_deref()
        .unwrap_or(if context.is_https { "https" } else { "http" });
    let port = if to.port.is_some() || to.scheme.is_some() {
        to.port
    } else if socket.listener.is_empty() || context.is_https != context.client.https {
        // A load balancer in front may have other ports than the node.
        authority.and_then(|authority| authority.port_u16())
    } else {
        Some(socket.port)
    };
    let path = path_and_query(&route.matcher, to.path.as_ref(), uri)?;
    let url = match (scheme, port) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{host}{path}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}{path}"),
    };
    HeaderValue::try_from(url).ok()
}

fn path_and_query(matcher: &Matcher, rewrite: Option<&PathRewrite>, uri: &Uri) -> Option<String> {
    let mut text = match (rewrite, matcher.rest(uri.path())) {
        (None, _) => uri.path().to_owned(),
        (Some(PathRewrite::Full(path)), _) | (Some(PathRewrite::Prefix(path)), "") => path.clone(),
        (Some(PathRewrite::Prefix(prefix)), rest) => [prefix.trim_end_matches('/'), rest].concat(),
        (Some(PathRewrite::Captures(template)), _) => expand(template, matcher, uri.path())?,
    };
    if !text.starts_with('/') {
        text.insert(0, '/');
    }
    // As in nginx, a template that ends with `?` drops the query of the request.
    if matches!(rewrite, Some(PathRewrite::Captures(template)) if template.ends_with('?')) {
        text.pop();
    } else if let Some(query) = uri.query() {
        text.push(if text.contains('?') { '&' } else { '?' });
        text.push_str(query);
    }
    Some(text)
}

/// Replaces `$1` to `$9`. The crate `regex` would read `$1x` as the name of a group.
fn expand(template: &str, matcher: &Matcher, path: &str) -> Option<String> {
    let captures = matcher.captures(path);
    let mut pieces = template.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let Some(digit @ b'1'..=b'9') = piece.bytes().next() else {
            text.extend(["$", piece]);
            continue;
        };
        if let Some(group) = captures.as_ref().and_then(|all| all.get(usize::from(digit - b'0'))) {
            let escaped = if text.contains('?') { NOT_IN_QUERY } else { CONTROLS };
            text.extend(percent_encode(group.as_bytes(), escaped));
        }
        text.push_str(&piece[1..]);
        if text.len() >= MAX_PATH {
            return None;
        }
    }
    Some(text)
}
