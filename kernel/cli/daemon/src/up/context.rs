//! The context that `up` writes for this machine's user. It has the addresses of all servers, so that commands find another
//! one while the server of this machine is cut off from the others.
use super::Cluster;
use anyhow::Result;
use sampan_session::contexts::{Access, Contexts};
use std::{path::Path, time::Duration};

/// Interval between two checks for servers that have joined, left or moved.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Writes the context, makes it the current one, and returns its name.
///
/// # Errors
/// If the config file cannot be read or written.
pub fn write(cluster: &Cluster, config: &Path) -> Result<String> {
    Contexts::update(config, |contexts| {
        let name = contexts.add(&cluster.access());
        contexts.update_servers(&name, &cluster.servers());
        Ok(name)
    })
}

/// Updates the servers' addresses in the context whenever they change. Never returns.
pub async fn keep_servers(cluster: &Cluster, config: &Path) {
    let own = cluster.access();
    let mut known = cluster.servers();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let servers = cluster.servers();
        if servers == known {
            continue;
        }
        match update_servers(config, &own, &servers) {
            Ok(()) => known = servers,
            Err(error) => tracing::warn!("the context still has the earlier servers: {error:#}"),
        }
    }
}

/// Sets the servers of this cluster's context, unless the user has removed it.
fn update_servers(config: &Path, own: &Access, servers: &[String]) -> Result<()> {
    Contexts::update(config, |contexts| {
        for name in contexts.names_of(&own.context, &own.ca_pem) {
            contexts.update_servers(&name, servers);
        }
        Ok(())
    })
}
