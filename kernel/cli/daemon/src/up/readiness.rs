//! Waits until a node reports the condition Ready.
use anyhow::Result;
use sampan_api::views::Node;
use sampan_manifests::doc::is_true;
use sampan_session::{Session, WatchEvent, contexts::Access};
use std::time::Duration;

/// Time after which a node counts as not ready.
const READY_TIMEOUT: Duration = Duration::from_secs(15);

/// The same, while the node waits for its network plugins, which a first start may have to compile.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns true as soon as the node is ready, or false after a timeout.
///
/// # Errors
/// If the node cannot be watched.
pub async fn is_node_ready(access: &Access, name: &str) -> Result<bool> {
    // The session's own timeout would be an error, so it must be longer.
    let session = Session::open(access, 2 * READY_TIMEOUT)?;
    let mut watcher = session.watch_object(&sampan_api::Key::new("nodes", "", name), 0);

    let begun = tokio::time::Instant::now();
    let mut limit = READY_TIMEOUT;
    while let Ok(event) = tokio::time::timeout_at(begun + limit, watcher.next()).await {
        let (WatchEvent::Added(node) | WatchEvent::Modified(node)) = event? else {
            continue;
        };
        if is_true(&node.value, "Ready") {
            return Ok(true);
        }

        let conditions = Node::new(&node.value).status().conditions();
        if conditions.iter().any(|one| one.reason() == "NetworkPluginNotReady") {
            limit = NETWORK_TIMEOUT;
        }
    }
    Ok(false)
}
