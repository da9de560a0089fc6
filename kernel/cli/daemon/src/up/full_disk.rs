//! A start on a full disk: it is repeated until there is room. So is one that needs other servers for a repair.
use super::{Cluster, Settings, notify, print_line};
use anyhow::Result;
use sampan_server::StartError;
use std::{io, time::Duration};
use tokio::signal::unix::Signal;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Returns whether a full disk has caused an error.
pub fn is_cause_of(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
}

/// Launches the cluster, and waits for room or a repair if needed. Returns `None` if a signal ends the wait.
///
/// # Errors
/// As [`Cluster::launch`].
pub async fn launch(settings: Settings, terminate: &mut Signal, interrupt: &mut Signal) -> Result<Option<Cluster>> {
    let mut is_first = true;
    loop {
        let error = match Cluster::launch(settings.clone()).await {
            Ok(cluster) => return Ok(Some(cluster)),
            Err(error) => error,
        };

        let (status, repair) = match error.downcast_ref() {
            Some(StartError::RepairWaits { repair, .. }) => (
                format!("waiting for the other servers: {}", error.root_cause()),
                Some(repair),
            ),
            _ if is_cause_of(&error) => (format!("waiting for room on the disk: {error:#}"), None),
            _ => return Err(error),
        };
        if std::mem::take(&mut is_first) {
            print_line(&status);
        }

        loop {
            notify::still_starting(&status);
            tokio::select! {
                () = tokio::time::sleep(RETRY_DELAY) => {}
                _ = terminate.recv() => return Ok(None),
                _ = interrupt.recv() => return Ok(None),
            }
            match repair {
                Some(repair) if repair.still_waits().await => {}
                _ => break,
            }
        }
    }
}
