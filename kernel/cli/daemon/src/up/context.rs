//! The context that `up` writes for this machine's user. It has the addresses of all servers, so that commands find another
//! one while the server of this machine is cut off from the others.
use super::Cluster;
use anyhow::Result;
use sampan_session::contexts::Contexts;
use std::{path::Path, time::Duration};

/// Interval between two checks for servers that have joined, left or moved.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Writes the context, and makes it the current one.
///
/// # Errors
/// If the config file cannot be read or written.
pub fn write(cluster: &Cluster, config: &Path) -> Result<()> {
    let access = cluster.access();
    let mut contexts = Contexts::load(config)?;
    contexts.put(&access);
    contexts.update_servers(&access.context, &cluster.servers());
    contexts.save(config)
}

/// Updates the servers' addresses in the context whenever they change. Never returns.
pub async fn keep_servers(cluster: &Cluster, config: &Path) {
    let name = cluster.access().context;
    let mut known = cluster.servers();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let servers = cluster.servers();
        if servers == known {
            continue;
        }
        match update_servers(config, &name, &servers) {
            Ok(()) => known = servers,
            Err(error) => tracing::warn!("the context \"{name}\" still has the earlier servers: {error:#}"),
        }
    }
}

/// Sets the servers of a context, unless the user has removed it.
fn update_servers(config: &Path, name: &str, servers: &[String]) -> Result<()> {
    let mut contexts = Contexts::load(config)?;
    if contexts.update_servers(name, servers) {
        contexts.save(config)?;
    }
    Ok(())
}
