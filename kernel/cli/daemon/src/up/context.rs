//! The context that `up` writes for this machine's user. It has the addresses of all servers, so that commands find another
//! one while the server of this machine is cut off from the others.
use super::Cluster;
use anyhow::Result;
use sampan_auth::pki::Authority;
use sampan_session::contexts::{Access, Contexts};
use sampan_tls::{Certificate, KeyPair};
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
    let mut known = cluster.servers();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let servers = cluster.servers();
        if servers == known {
            continue;
        }
        match update_servers(config, &cluster.access(), &servers) {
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

/// Takes the context through each rotation of the authority. Never returns.
pub async fn follow_authority(cluster: &Cluster, config: &Path) {
    let Some(authority) = cluster.authority() else {
        return std::future::pending().await;
    };
    loop {
        let changed = authority.changed();
        if let Err(error) = update_authority(config, &cluster.access(), authority) {
            tracing::warn!("the context does not follow the rotation of the authority: {error:#}");
        }
        changed.await;
    }
}

fn update_authority(config: &Path, own: &Access, authority: &Authority) -> Result<()> {
    let known = Contexts::load(config)?;
    let new = Certificate::of_pem(&own.cert_pem)?;
    // The user may have given the context another identity.
    let is_outdated =
        |old: Certificate| (&old.user, &old.groups) == (&new.user, &new.groups) && !authority.is_issuer_of(&old);
    for name in known.names_of(&own.context, &own.ca_pem) {
        let stored = known.access(Some(&name))?;
        let renews = Certificate::of_pem(&stored.cert_pem).is_ok_and(is_outdated);
        if !renews && stored.ca_pem == own.ca_pem {
            continue;
        }
        Contexts::update(config, |contexts| {
            contexts.replace_authorities(&name, &own.ca_pem);
            if renews {
                let cert_pem = own.cert_pem.clone();
                let key_pem = own.key_pem.clone();
                contexts.replace_identity(&name, &KeyPair { cert_pem, key_pem })?;
            }
            Ok(())
        })?;
    }
    Ok(())
}
