//! The pages about the agent itself: `/healthz`, `/metrics/slis`, `/configz`, `/flagz` and `/statusz`.
use crate::{
    Node,
    response::{Refusal, Response},
};
use http::{StatusCode, request::Parts};
use sampan_http::introspection::health::{self, Check};
use serde_json::{Value, json};
use std::time::Duration;
use tonic::body::Body;

pub const PATHS: [&str; 15] = [
    "/checkpoint/",
    "/configz",
    "/containerLogs/",
    "/flagz",
    "/healthz",
    "/logs/",
    "/metrics",
    "/metrics/cadvisor",
    "/metrics/probes",
    "/metrics/resource",
    "/metrics/slis",
    "/pods",
    "/runningpods/",
    "/stats/summary",
    "/statusz",
];

/// Time in which the agent's main loop must answer.
const LOOP_TIMEOUT: Duration = Duration::from_secs(10);

async fn check_loop(node: &Node) -> Check {
    let answer = tokio::time::timeout(LOOP_TIMEOUT, node.agent.running()).await;
    let is_silent = !matches!(answer, Ok(Some(_)));
    ("syncloop", is_silent.then_some("the agent's main loop does not answer"))
}

/// `path` is the rest after `/healthz`.
pub async fn health(node: &Node, path: &str, query: &str) -> Result<Response, Refusal> {
    let page = health::serve("healthz", path, query, vec![check_loop(node).await]);
    let unknown = || {
        (
            StatusCode::NOT_FOUND,
            "not found: the checks are ping and syncloop".to_owned(),
        )
    };
    Ok(page.ok_or_else(unknown)?.map(Body::new))
}

pub async fn health_metrics(node: &Node) -> Response {
    let check = check_loop(node).await;
    health::series(&["healthz"], |_| vec![check]).map(Body::new)
}

pub fn configuration(node: &Node) -> String {
    let kind = [
        ("apiVersion", json!("kubelet.config.k8s.io/v1beta1")),
        ("kind", json!("KubeletConfiguration")),
    ];
    let fields = node
        .settings
        .iter()
        .filter_map(|setting| Some((setting.field?, setting.value.clone())));
    json!({"kubeletconfig": Value::from_iter(kind.into_iter().chain(fields))}).to_string()
}

pub fn flags(node: &Node, request: &Parts) -> Response {
    let flags = node.settings.iter().filter_map(|setting| {
        let sign = if setting.flag? == "eviction-hard" { '<' } else { '=' };
        Some((setting.flag?.to_owned(), plain(&setting.value, sign)))
    });
    sampan_http::introspection::flags("kubelet", &flags.collect(), &request.headers).map(Body::new)
}

/// Writes a value as in a flag. `sign` stands between the names and values of a map.
fn plain(value: &Value, sign: char) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(|item| plain(item, sign))).join(","),
        Value::Object(map) => Vec::from_iter(
            map.iter()
                .map(|(name, value)| format!("{name}{sign}{}", plain(value, sign))),
        )
        .join(","),
        other => other.to_string(),
    }
}

pub fn status(node: &Node, request: &Parts) -> Response {
    let uptime = node.started.elapsed();
    let version = sampan_api::version::kubernetes();
    sampan_http::introspection::status("kubelet", uptime, &version, &PATHS, &request.headers).map(Body::new)
}
