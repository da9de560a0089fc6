//! Follows what the servers trust and their limits for Ingresses, and stores both for a start without servers.
use super::ingress_limits;
use crate::node::{Node, event::AgentEvent};
use futures::future::{OptionFuture, join4};
use sampan_api::{ApiError, ingress_limits::IngressLimits, rpc};
use sampan_client::Backoff;
use sampan_tls::{
    Revocation, Revocations,
    files::{keep_stored, read_small},
};
use std::{path::Path, sync::Arc, time::Duration};
use tokio::sync::watch;

const FILE: &str = "revocations.json";
const MAX_FILE: u64 = 64 << 20;

/// The revocations as the servers have signed them. A cluster that is restored from an older snapshot gets them back.
const SIGNED_FILE: &str = "revocations.signed";
const MAX_SIGNED_FILE: u64 = 2 << 20;

/// Longest delay before the stream is opened again. Meanwhile the node learns of no revocation.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns the revocations in the node's data directory.
pub fn stored_revocations(data: &Path) -> Revocations {
    let path = data.join(FILE);
    let read = read_small(&path, MAX_FILE).and_then(|text| Ok(serde_json::from_str(text.as_deref().unwrap_or("[]"))?));
    read.unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the revocations: they count once a server answers");
        Revocations::default()
    })
}

/// Runs for as long as the future is polled.
pub async fn follow_trust(node: Arc<Node>) {
    let path = node.config.data.join(SIGNED_FILE);
    let stored = read_small(&path, MAX_SIGNED_FILE).ok().flatten().unwrap_or_default();
    let signed = watch::Sender::new(stored.clone());
    let storing_signed = keep_stored(path, stored, signed.subscribe(), || signed.borrow().clone());

    let following = async {
        let mut retry = Backoff::default();
        retry.limit(MAX_RETRY_DELAY);
        loop {
            // The heartbeats notice a server that cannot serve, and change the connection.
            let connection = node.plane.reachable_connection().await;
            if let Err(error) = node.plane.on_connection(connection, follow(&node, &signed)).await {
                tracing::debug!(%error, "the updates of trust were interrupted");
            }
            retry.wait().await;
        }
    };

    let config = &node.config;
    let credentials = &node.credentials;
    let json = || serde_json::json!(*credentials.revocations().borrow()).to_string();
    let revocations = keep_stored(config.data.join(FILE), json(), credentials.revocations(), json);
    let revocations = futures::future::join(revocations, storing_signed);

    let pem = || credentials.authority_pem();
    let store = |path| keep_stored(path, pem(), credentials.pairs(), pem);
    let authorities = OptionFuture::from(config.authority_file.clone().map(store));

    // Side by side, so that a stalled disk delays no revocation.
    join4(revocations, authorities, ingress_limits::store(config), following).await;
}

async fn follow(node: &Node, signed: &watch::Sender<String>) -> Result<(), ApiError> {
    let signed_revocations = signed.borrow().clone();
    let request = rpc::FollowTrustRequest { signed_revocations };
    let mut updates = node.plane.trust().follow(request).await?.into_inner();

    while let Some(update) = updates.message().await? {
        if !update.signed_revocations.is_empty() {
            signed.send_replace(update.signed_revocations.clone());
        }
        apply(node, update);
    }
    Ok(())
}

fn apply(node: &Node, update: rpc::TrustUpdate) {
    let limits = update.kept_defaults.unwrap_or_default().names;
    ingress_limits::set(&node.config, IngressLimits::of_names(&limits));
    node.config.trusted_networks.send_replace(update.trusted_networks);
    let challenges = &node.config.acme_challenges;
    challenges.send_if_modified(|known| std::mem::replace(known, update.acme_challenges) != *known);

    let revocations = update.revocations.into_iter().map(|one| Revocation {
        user: one.user,
        generation: one.generation,
        lineage: one.lineage,
    });
    node.credentials.set_revocations(Vec::from_iter(revocations).into());

    let is_new = *node.token_key.lock() != update.token_key || node.credentials.authority_pem() != update.ca_pem;
    *node.token_key.lock() = update.token_key;
    if let Err(error) = node.credentials.set_authorities(&update.ca_pem) {
        tracing::warn!(%error, "cannot trust the servers' authorities");
    }
    node.credentials.close_refused();
    if is_new {
        let _ = node.inputs.send(AgentEvent::TrustChanged);
    }
}
