//! The page `/statusz`: the server's version, its start, and its paths that are no resources.
use crate::{
    output::MediaRange,
    response::{self, Response},
};
use http::{HeaderMap, StatusCode};
use jiff::Timestamp;
use sampan_api::version;
use serde_json::json;

pub const PATHS: [&str; 7] = [
    "/healthz",
    "/livez",
    "/metrics",
    "/metrics/slis",
    "/readyz",
    "/statusz",
    "/version",
];

/// Answers with text, or with the kind Statusz if the client asks for it.
pub fn serve(started: Timestamp, headers: &HeaderMap) -> Response {
    let seconds = Timestamp::now().duration_since(started).as_secs().max(0);
    let (started, version) = (format!("{started:.0}"), version::kubernetes());
    let is_object = |range: &MediaRange<'_>| range.is_json() && range.parameter("as") == "Statusz";
    if MediaRange::accepted(headers).iter().any(is_object) {
        let status = json!({"kind": "Statusz", "apiVersion": "config.k8s.io/v1beta1", "metadata": {"name": "sampan"},
            "startTime": started, "uptimeSeconds": seconds, "goVersion": "", "binaryVersion": version, "paths": PATHS});
        return response::json(StatusCode::OK, &status);
    }
    let paths = PATHS.join(" ");
    let text = format!("Started: {started}\nUp: {seconds} sec\nBinary version: {version}\nPaths: {paths}\n");
    response::text(StatusCode::OK, text)
}
