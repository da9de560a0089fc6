//! Stops this machine's server and node, and decides whether the pods are stopped too.
use super::{Cluster, notify, print_line};
use std::{
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};
use tokio::{process::Command, time::timeout};

/// Longest time that systemd may take to report its state.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Stops the cluster. The pods keep running, unless `stop_pods` is set or the host shuts down.
pub async fn stop(cluster: Cluster, stop_pods: bool) {
    notify::stopping();
    let pods_timeout = cluster.pods_stop_timeout().await;
    match pods_timeout {
        Some(pods_timeout) if stop_pods => {
            notify::still_stopping(pods_timeout);
            print_line("stopping the node and its pods; a second signal does not wait for them");
            cluster.stop(true).await;
        }
        Some(pods_timeout) if crate::in_container::ends_container() || host_shuts_down().await => {
            notify::still_stopping(pods_timeout);
            print_line("the host shuts down: stopping the containers, which the next `sampan up` starts again");
            cluster.stop_with_host().await;
        }
        Some(_) => {
            print_line(
                "stopping; pods keep running, and the next `sampan up` manages them again (--stop-pods terminates them)",
            );
            cluster.stop(false).await;
        }
        None => {
            print_line("stopping");
            cluster.stop(false).await;
        }
    }
}

/// Asks systemd whether the system is stopping. Without an answer the pods are left to their shims, which stop them at
/// the SIGTERM that every process gets at the end of a shutdown.
async fn host_shuts_down() -> bool {
    // The variable is set in every unit, and the directory exists on every host that has booted with systemd.
    if std::env::var_os("INVOCATION_ID").is_none() && !Path::new("/run/systemd/system").exists() {
        return false;
    }
    match timeout(QUERY_TIMEOUT, system_state())
        .await
        .unwrap_or_else(|late| Err(late.into()))
    {
        Ok(state) => state.stdout.trim_ascii() == b"stopping",
        Err(error) => {
            tracing::warn!(%error, "cannot ask systemctl whether the host shuts down");
            false
        }
    }
}

async fn system_state() -> std::io::Result<Output> {
    let mut command = Command::new("systemctl");
    command
        .arg("is-system-running")
        .env_remove("NOTIFY_SOCKET")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let mut output = command.output().await?;
    // systemd signals the main process first and then the others of its unit, among which this child may already be.
    for _ in 0..3 {
        if output.status.code().is_none() {
            output = command.output().await?;
        }
    }
    Ok(output)
}
