//! The pages of a server or a node about itself, in Kubernetes' formats: its health, `/statusz` and `/flagz`.
pub mod health;

use crate::server::{TextResponse, text_response};
use http::{HeaderMap, StatusCode, header::ACCEPT};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

const PLAIN: &str = "text/plain; charset=utf-8";

/// Answers `/statusz`.
pub fn status(component: &str, uptime: Duration, version: &str, paths: &[&str], headers: &HeaderMap) -> TextResponse {
    let started = format!("{:.0}", Timestamp::now().checked_sub(uptime).unwrap_or_default());
    let seconds = uptime.as_secs();
    let version = version.trim_start_matches('v');
    let listed = paths.join(" ");
    let lines = format!("Started: {started}\nUp: {seconds} sec\nBinary version: {version}\nPaths: {listed}\n");
    let fields = json!({"startTime": started, "uptimeSeconds": seconds, "binaryVersion": version, "paths": paths});
    page(component, "Statusz", fields, &lines, headers)
}

/// Answers `/flagz`.
pub fn flags(component: &str, flags: &BTreeMap<String, String>, headers: &HeaderMap) -> TextResponse {
    let lines = String::from_iter(flags.iter().map(|(name, value)| format!("{name}={value}\n")));
    page(component, "Flagz", json!({"flags": flags}), &lines, headers)
}

/// Answers with the object if the client asks for its kind, and otherwise with text.
fn page(component: &str, kind: &str, mut object: Value, lines: &str, headers: &HeaderMap) -> TextResponse {
    let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    if !accepted.is_some_and(|accepted| accepted.contains(&format!("as={kind}"))) {
        return text_response(
            StatusCode::OK,
            PLAIN,
            format!("{component} {}\n\n{lines}", kind.to_lowercase()),
        );
    }
    object["apiVersion"] = json!("config.k8s.io/v1beta1");
    object["kind"] = json!(kind);
    object["metadata"] = json!({"name": component});
    text_response(StatusCode::OK, "application/json", object.to_string())
}
