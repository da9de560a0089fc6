//! Obtains and stores the key that the data plane uses for the overlay.
//!
//! The data plane parses bytes from the internet, so it does not get the node's key, which reads Secrets. Its certificate names
//! the same node, and only the overlay accepts it.
use crate::config::AgentConfig;
use jiff::Timestamp;
use sampan_api::{ApiError, rpc};
use sampan_client::{Backoff, ControlPlane};
use sampan_tls::{
    Certificate, Credentials, KeyPair, Request,
    files::{read_pair, write_pair},
    lifetimes::CHECK_INTERVAL,
};
use std::{path::Path, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use tonic::Code;

const FILE: &str = "overlay.pem";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Longest delay between two requests while the node has no usable certificate.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Delay before a server that is too old for the call is asked again.
const OLD_SERVER_DELAY: Duration = Duration::from_secs(10);

/// Sets the key with which the overlay starts before any server has answered.
pub fn restore_overlay_pair(config: &AgentConfig, credentials: &Credentials) {
    let stored = read_pair(&config.data.join(FILE));
    let pair = match stored
        .inspect_err(|error| tracing::warn!(%error, "cannot read {FILE}: the overlay waits for a server"))
    {
        Ok(Some(pair)) => Certificate::of_pem(&pair.cert_pem)
            .is_ok_and(|own| own.user == credentials.certificate().user && issuer(&own, credentials).is_some())
            .then_some(pair),
        // The data plane of the earlier version has had the node's key, and an upgrade must not stop its overlay.
        Ok(None) if sampan_network::has_stored_state(&config.data) => Some(credentials.pairs().borrow().clone()),
        _ => None,
    };
    credentials.overlay_pair.send_replace(pair);
}

/// Returns the trusted authority that has issued a certificate.
fn issuer(certificate: &Certificate, credentials: &Credentials) -> Option<Certificate> {
    let all = Certificate::all_of_pem(&credentials.authority_pem());
    all.into_iter().find(|authority| certificate.is_issued_by(authority))
}

fn in_use(credentials: &Credentials) -> Option<Certificate> {
    Certificate::of_pem(&credentials.overlay_pair.borrow().as_ref()?.cert_pem).ok()
}

/// Returns whether the overlay's certificate has the authority of the node's, so that a rotation may retire the other.
pub fn has_same_authority(credentials: &Credentials) -> bool {
    in_use(credentials).is_some_and(|own| issuer(&own, credentials) == issuer(&credentials.certificate(), credentials))
}

/// Keeps the overlay's certificate valid, and replaces it with the node's, for as long as the future is polled.
pub async fn keep_overlay_certificate(plane: ControlPlane, credentials: Arc<Credentials>, config: AgentConfig) {
    let (mut changes, mut retry) = (credentials.pairs(), Backoff::default());
    retry.limit(MAX_RETRY_DELAY);
    let mut node = credentials.certificate();
    let fits =
        |own: &Certificate| own.is_for_overlay && own.lineage == node.lineage && has_same_authority(&credentials);
    let mut current = in_use(&credentials).filter(fits);
    loop {
        let is_current = |own: &Certificate| !own.is_due(Timestamp::now()) && node == credentials.certificate();
        if current.as_ref().is_some_and(is_current) {
            retry.reset();
            let _ = timeout(CHECK_INTERVAL, changes.changed()).await;
            continue;
        }
        node = credentials.certificate();
        current = None;
        match request(&plane, &credentials).await {
            Ok(Some(pair)) => {
                store(&config.data, pair.clone()).await;
                credentials.overlay_pair.send_replace(Some(pair));
                current = in_use(&credentials);
                // With a wrong clock each new certificate is due at once.
                if current.as_ref().is_some_and(|own| own.is_due(Timestamp::now())) {
                    let _ = timeout(OLD_SERVER_DELAY, changes.changed()).await;
                }
                continue;
            }
            // Such a server would give any certificate of this node all its rights.
            Ok(None) => {
                let own = Some(credentials.pairs().borrow().clone());
                let replace = |known: &mut Option<KeyPair>| std::mem::replace(known, own) != *known;
                credentials.overlay_pair.send_if_modified(replace);
                let _ = timeout(OLD_SERVER_DELAY, changes.changed()).await;
                continue;
            }
            Err(error) if error.is_revoked() => sleep(OLD_SERVER_DELAY).await,
            Err(error) => tracing::debug!(%error, "cannot get a certificate for the overlay"),
        }
        retry.wait().await;
    }
}

/// Returns a new key with its certificate; `None` if the server is too old to issue one.
async fn request(plane: &ControlPlane, credentials: &Credentials) -> Result<Option<KeyPair>, ApiError> {
    let unusable = |error: sampan_tls::CredentialsError| ApiError::internal(error.to_string());
    plane.reachable_connection().await;
    let asking = Request::new().map_err(unusable)?;
    let request = rpc::RenewRequest {
        csr_pem: asking.csr_pem.clone(),
        addresses: Vec::new(),
    };
    let answer = timeout(REQUEST_TIMEOUT, plane.certificates().renew_for_overlay(request)).await;
    match answer.map_err(|_| ApiError::unavailable("no server has answered in time"))? {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        answer => {
            let pair = asking.answered(answer?.into_inner().cert_pem);
            credentials.check(&pair).map_err(unusable)?;
            Ok(Some(pair))
        }
    }
}

async fn store(data: &Path, pair: KeyPair) {
    let path = data.join(FILE);
    if let Ok(Err(error)) = sampan_tasks::spawn_blocking(move || write_pair(&path, &pair)).await {
        tracing::warn!(%error, "cannot store {FILE}: after a restart the overlay may have to wait for a server");
    }
}
