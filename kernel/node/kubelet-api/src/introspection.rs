//! The pages about the agent itself: `/healthz`, `/metrics/slis`, `/configz`, `/flagz` and `/statusz`.
use crate::{
    Node,
    response::{self, JSON, PLAIN, Refusal, Response},
};
use http::{StatusCode, header::ACCEPT, request::Parts};
use jiff::Timestamp;
use sampan_metrics::page::{GAUGE, Page, labels};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

pub const PATHS: [&str; 13] = [
    "/configz",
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

/// Returns each check with its success.
async fn checks(node: &Node) -> [(&'static str, bool); 2] {
    let answer = tokio::time::timeout(LOOP_TIMEOUT, node.agent.running()).await;
    [("ping", true), ("syncloop", matches!(answer, Ok(Some(_))))]
}

pub async fn health(node: &Node, query: &str) -> Result<Response, Refusal> {
    let checks = checks(node).await;
    let line = |(name, is_ok)| {
        if is_ok {
            format!("[+]{name} ok\n")
        } else {
            format!("[-]{name} failed\n")
        }
    };
    let lines = checks.map(line).concat();
    if checks.iter().any(|(_, is_ok)| !is_ok) {
        return Err((StatusCode::INTERNAL_SERVER_ERROR, lines + "healthz check failed"));
    }
    let is_verbose = url::form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == "verbose");
    Ok(response::text(
        PLAIN,
        if is_verbose {
            lines + "healthz check passed\n"
        } else {
            "ok".to_owned()
        },
    ))
}

pub async fn health_metrics(node: &Node) -> String {
    let (checks, mut page) = (checks(node).await, Page::default());
    page.metric(GAUGE, "kubernetes_healthcheck", "1 if a health check succeeds.");
    for (name, is_ok) in checks {
        page.add(&labels(&[("name", name), ("type", "healthz")]), f64::from(is_ok));
    }
    page.text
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
    let flags = node
        .settings
        .iter()
        .filter_map(|setting| Some((setting.flag?, plain(&setting.value))));
    let flags = BTreeMap::from_iter(flags);
    let lines = String::from_iter(flags.iter().map(|(name, value)| format!("{name}={value}\n")));
    page(request, "Flagz", json!({"flags": flags}), &lines)
}

/// Writes a value as in a flag. The only map is that of the thresholds of eviction.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(plain)).join(","),
        Value::Object(map) => {
            Vec::from_iter(map.iter().map(|(name, least)| format!("{name}<{}", plain(least)))).join(",")
        }
        other => other.to_string(),
    }
}

pub fn status(node: &Node, request: &Parts) -> Response {
    let seconds = node.started.elapsed().as_secs();
    let started = Timestamp::from_second(Timestamp::now().as_second() - seconds.cast_signed()).unwrap_or_default();
    let version = sampan_api::version::kubernetes();
    let version = version.trim_start_matches('v');
    let lines = format!(
        "Started: {started}\nUp: {seconds} sec\nBinary version: {version}\nPaths: {}\n",
        PATHS.join(" ")
    );
    let fields =
        json!({"startTime": started.to_string(), "uptimeSeconds": seconds, "binaryVersion": version, "paths": PATHS});
    page(request, "Statusz", fields, &lines)
}

/// Answers with the object if the client asks for its kind, and otherwise with text.
fn page(request: &Parts, kind: &str, mut object: Value, lines: &str) -> Response {
    let accepted = request.headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    if !accepted.is_some_and(|accepted| accepted.contains(&format!("as={kind}"))) {
        return response::text(PLAIN, format!("kubelet {}\n\n{lines}", kind.to_lowercase()));
    }
    object["apiVersion"] = json!("config.k8s.io/v1beta1");
    object["kind"] = json!(kind);
    object["metadata"] = json!({"name": "kubelet"});
    response::text(JSON, object.to_string())
}
