//! Decides when a dormant server ends. It accepts connections until then, so none waits for others to close.
//!
//! Keeps the invariant N21 of `docs/internals/node.md`.
use super::request::WasmServer;
use crate::{egress::shared::Dormant, requests::CountsFile};
use std::{
    future::pending,
    time::{Duration, Instant},
};
use tokio::{sync::watch, time::sleep};

/// It does not divide whole seconds, at which the next request of a client that polls would meet the close of its connection.
const CHECK_INTERVAL: Duration = Duration::from_millis(370);

/// The idle time of a server that has answered only probes, as after its pod's start.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns once the idle time is over, and no request and no connection is left. A change of `close` closes connections,
/// each of which has a receiver. This must be polled before the first is accepted.
pub(super) async fn until_unused(
    server: &WasmServer,
    dormant: Option<&Dormant>,
    counts: Option<&CountsFile>,
    close: &watch::Sender<()>,
) {
    let Some(dormant) = dormant else {
        return pending().await;
    };

    let idle = Duration::from_millis(dormant.idle_ms);
    let without_connections = close.receiver_count();
    let mut responses = 0;
    let mut since = Instant::now();
    let mut timeout = idle.min(UNUSED_TIMEOUT);

    loop {
        sleep(CHECK_INTERVAL.min(idle)).await;
        let is_due = since.elapsed() >= timeout;
        if is_due && let Some(counts) = counts {
            // The server stays awake while the disk is stalled: a process cannot end during a write.
            counts.update(&server.counters).await;
        }

        if responses != server.counters.responses() {
            (responses, since, timeout) = (server.counters.responses(), Instant::now(), idle);
        } else if is_due && !server.turns.is_any_taken() {
            if close.receiver_count() == without_connections {
                return;
            }
            close.send_replace(());
        }
    }
}
