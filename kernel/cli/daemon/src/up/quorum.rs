//! Waits for a majority of the servers at the start, without limit, and prints which servers are missing.
use super::{notify, print_line};
use anyhow::{Result, bail};
use sampan_server::{Quorum, Server};
use std::time::{Duration, Instant};

/// Servers that are running elect a leader in this time, so that no message is needed.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Interval of notifications to systemd.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(10);

/// Waits until the server has a majority and a leader.
///
/// # Errors
/// If the server can never have a majority.
pub async fn wait_for_quorum(server: &Server) -> Result<()> {
    let began = Instant::now();
    let mut status = String::new();
    let mut notified: Option<Instant> = None;
    loop {
        let missing = match server.quorum() {
            Quorum::Reached => return Ok(()),
            Quorum::Impossible(why) => bail!(why),
            Quorum::Missing(missing) => missing.to_string(),
            Quorum::Migrating(why) => why,
        };
        let has_changed = missing != status && began.elapsed() > ELECTION_TIMEOUT;
        if has_changed {
            print_line(&missing);
            status = missing;
        }
        if has_changed || notified.is_none_or(|at| at.elapsed() > NOTIFY_INTERVAL) {
            notify::still_starting(&status);
            notified = Some(Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
