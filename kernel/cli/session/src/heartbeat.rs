//! Notices that a cluster no longer answers. Watches do not: they are silent without changes, and reconnect by themselves.
use crate::{Session, failure};
use sampan_api::{DEFAULT_NAMESPACE, Key};
use std::{pin::pin, time::Duration};

/// Delay between two reads, and the time after which one is overdue.
const INTERVAL: Duration = Duration::from_secs(2);
const DEADLINE: Duration = Duration::from_secs(3);

/// Repeats a read that needs a leader, and passes on why it fails, or `None`. Never returns.
pub async fn run(session: &Session, report: impl AsyncFn(Option<String>)) {
    let key = Key::new("namespaces", "", DEFAULT_NAMESPACE);
    loop {
        // An overdue read goes on, since it takes the session to the next server.
        let mut read = pin!(session.get(&key));
        let result = match tokio::time::timeout(DEADLINE, &mut read).await {
            Ok(result) => result,
            Err(_) => {
                report(Some(format!("{} does not answer, or has no leader", session.server))).await;
                read.await
            }
        };
        let error = result
            .err()
            .filter(|error| !failure::is_forbidden(error) && !failure::is_not_found(error));
        report(error.as_ref().map(failure::words)).await;
        tokio::time::sleep(INTERVAL).await;
    }
}
