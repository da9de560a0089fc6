//! The spans of authenticated calls. As in Kubernetes, only two groups may choose their trace: any other caller could have all
//! its requests sampled.
use crate::{
    authorization::request_info::RequestInfo,
    pki::{Identity, MASTERS},
};
use http::request::Parts;
use sampan_api::{rbac::Action, rest::RestRequest};
use sampan_traces::{SharedSpan, Span, TRACEPARENT, Tracer};
use std::sync::Arc;
use tonic::Code;

/// Begins the span of a call. The calls of a request to the Kubernetes API are the children of one span.
pub fn begin(tracer: &Tracer, who: &Identity, head: &Parts) -> Span {
    if !tracer.is_on() {
        return Span::default();
    }
    let is_trusted = who.is_in(MASTERS) || who.is_in("system:monitoring");
    let parent = head
        .headers
        .get(TRACEPARENT)
        .filter(|_| is_trusted)
        .and_then(|value| value.to_str().ok());
    let method = head.uri.path().trim_start_matches('/');
    let (Some(shared), Some(rest)) = (
        head.extensions.get::<SharedSpan>(),
        head.extensions.get::<Arc<RestRequest>>(),
    ) else {
        return tracer.request(method, parent);
    };
    let of_request = || {
        let info = RequestInfo::new(&rest.method, &rest.target);
        let mut span = tracer.request(&name(&rest.method, &info), parent);
        span.set("http.request.method", &rest.method);
        // The query is left out: that of `exec` has the command.
        span.set("url.path", info.path());
        span
    };
    shared.lock().get_or_insert_with(of_request).child(method)
}

pub fn end(mut span: Span, code: Code) {
    span.set_number("rpc.grpc.status_code", code as i64);
    if matches!(code, Code::Internal | Code::Unavailable | Code::DeadlineExceeded) {
        span.fail(code);
    }
}

/// Returns a name such as `GET /api/v1/namespaces/{:namespace}/pods/{:name}`.
fn name(method: &str, info: &RequestInfo<'_>) -> String {
    let Action::Resource(on) = info.action() else {
        return method.to_owned();
    };
    let version = info.path().split('/').take(if on.group.is_empty() { 3 } else { 4 });
    let unless_empty = |value: &str, part| if value.is_empty() { "" } else { part };
    let rest = [
        unless_empty(on.namespace, "namespaces/{:namespace}"),
        on.resource,
        unless_empty(on.name, "{:name}"),
        on.subresource,
    ];
    format!(
        "{method} /{}",
        Vec::from_iter(version.chain(rest).filter(|part| !part.is_empty())).join("/")
    )
}
