//! The log shipper: sends the logs of a node's containers to a receiver. `sampan logs ship` runs it as a DaemonSet.
//!
//! `logs` finds the files, `log` reads those of one container, `traces` joins stack traces, `batch` collects encoded lines,
//! `receiver` sends them, `held` keeps those that wait for another attempt, and `shipper` is the loop. Its tests run natively.
mod batch;
mod cri;
mod encoding;
mod fields;
mod handover;
mod held;
mod labels;
mod line;
mod log;
mod logs;
mod readiness;
mod receiver;
mod shipper;
mod state;
#[cfg(test)]
mod tests;
mod traces;

use batch::Protocol;
use labels::Labels;
use receiver::Receiver;
use sampan_image_http::{Wasi, api_server};
use shipper::{Settings, Shipper};
use std::{env, fs, io, process::ExitCode};

const LOGS: &str = "/var/log/pods";

/// Bytes of removed files that stay open until they are sent. They take room on the node's disk.
const MAX_REMOVED: u64 = 64 << 20;

fn main() -> ExitCode {
    match settings() {
        Ok(settings) => {
            eprintln!("sending to {}", settings.receiver.url);
            let user_agent = "sampan-log-shipper";
            let mut shipper = Shipper::new(settings, Wasi { user_agent });
            loop {
                shipper.step();
            }
        }
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn settings() -> Result<Settings, String> {
    let required = |name: &str| env::var(name).map_err(|_| format!("the variable {name} is not set"));
    let protocol = match required("PROTOCOL")?.as_str() {
        "elasticsearch" => Protocol::Elasticsearch,
        "loki" => Protocol::Loki,
        "otlp" => Protocol::Otlp,
        other => return Err(format!("PROTOCOL is {other:?}: expected elasticsearch, loki or otlp")),
    };

    if !has_logs_of(&required("POD_UID")?).map_err(|error| format!("cannot read {LOGS}: {error}"))? {
        return Err("this node keeps its logs elsewhere: give `sampan logs ship` the node's --log-dir".to_owned());
    }

    Ok(Settings {
        logs: LOGS.into(),
        state: "/var/lib/log-shipper/state.json".into(),
        node: required("NODE_NAME")?,
        max_removed: MAX_REMOVED,
        parses_json: env::var("PARSE_JSON").is_ok_and(|value| value == "true"),
        joins_traces: env::var("JOIN_TRACES").is_ok_and(|value| value == "true"),
        readiness_port: env::var("READINESS_PORT").ok().and_then(|port| port.parse().ok()),
        receiver: Receiver {
            protocol,
            url: required("URL")?,
            tenant: env::var("TENANT").ok(),
            credentials: "/etc/receiver".into(),
        },
        labels: Labels::new(
            api_server(),
            "/var/run/secrets/kubernetes.io/serviceaccount/token".into(),
        ),
    })
}

/// The shipper's own pod has a log. Without this check, one with a wrong directory would be ready and send nothing.
fn has_logs_of(uid: &str) -> io::Result<bool> {
    let mut pods = fs::read_dir(LOGS)?.flatten();
    Ok(pods.any(|pod| pod.file_name().to_string_lossy().ends_with(uid)))
}
