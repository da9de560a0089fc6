//! The worker of a federation: applies the hub's Works to one member, and reports their status and the member's health.
//! `sampan federation join` runs one for each member, so each trusts one member's authority and waits for no other member.
//!
//! `worker` is the loop, `informer` keeps the Works, `work` carries out one, `member` reads and writes objects there, `pods` finds
//! those of deleted workloads, `token` reads the claims of the member's token, and `api` makes the requests.
mod api;
mod clock;
mod informer;
mod member;
mod pods;
#[cfg(test)]
mod tests;
#[allow(dead_code)] // The rest of the SDK would add its WIT worlds to this component.
#[path = "../../../plugins/sdk/src/time.rs"]
mod time;
mod token;
mod work;
mod worker;

use api::Api;
use member::MemberCluster;
use sampan_image_http::Wasi;
use std::{env, process::ExitCode, time::Duration};
use worker::Worker;

const HUB_TIMEOUT: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    match worker() {
        Ok(mut worker) => loop {
            worker.step();
        },
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn worker() -> Result<Worker<Wasi>, String> {
    let required = |name: &str| env::var(name).map_err(|_| format!("the variable {name} is not set"));
    let period = required("PERIOD_SECONDS")?.parse().ok().filter(|seconds| *seconds > 0);
    let period = Duration::from_secs(period.ok_or("PERIOD_SECONDS is not a positive number")?);
    let api = |servers, token: &str, timeout| {
        let user_agent = "sampan-federation";
        Api::new(Wasi { user_agent }, servers, token.into(), timeout)
    };
    // A node without root has no Services, and the Service outlasts the server that the command has used.
    let mut servers = vec![required("HUB_URL")?];
    servers.extend(sampan_image_http::api_server());
    let hub = api(
        servers,
        "/var/run/secrets/kubernetes.io/serviceaccount/token",
        HUB_TIMEOUT,
    );
    let member = api(vec![required("MEMBER_URL")?], "/etc/member/token", period);
    let member = MemberCluster::new(member, required("HUB_ID")?);
    Ok(Worker::new(required("MEMBER")?, hub, member, period))
}
