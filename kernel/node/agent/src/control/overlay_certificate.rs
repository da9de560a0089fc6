//! Obtains and stores the key that the data plane uses for the overlay.
//!
//! The data plane parses bytes from the internet, so it does not get the node's key, which reads Secrets. Its certificate names
//! the same node, and only the overlay accepts it.
use crate::config::AgentConfig;
use jiff::Timestamp;
use sampan_api::{ApiError, failures::Failure, rpc};
use sampan_client::{Backoff, ControlPlane, FailureSource, Failures};
use sampan_tls::{
    Certificate, Credentials, KeyPair, Request,
    files::{read_pair, write_pair},
    lifetimes::CHECK_INTERVAL,
};
use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

const FILE: &str = "overlay.pem";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Longest delay between two requests while the node has no usable certificate.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Delay before a request that would have the same result at once.
const LONG_DELAY: Duration = Duration::from_secs(10);

/// Time after which failing requests are a failure of the node.
const FAILURE_TIME: Duration = Duration::from_secs(10);

/// Sets the key with which the overlay starts before any server has answered.
pub fn restore_overlay_pair(data: &Path, credentials: &Credentials) {
    let pair = match read_pair(&data.join(FILE))
        .inspect_err(|error| tracing::warn!(%error, "cannot read {FILE}: the overlay waits for a server"))
    {
        Ok(Some(pair)) => Certificate::of_pem(&pair.cert_pem)
            .is_ok_and(|own| own.user == credentials.certificate().user && issuer(&own, credentials).is_some())
            .then_some(pair),
        Ok(None) if data.join("network.json").exists() => {
            tracing::warn!("{FILE} is missing: an overlay that does not run yet waits for a server");
            None
        }
        Ok(None) | Err(_) => None,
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
pub async fn keep_overlay_certificate(
    plane: ControlPlane,
    credentials: Arc<Credentials>,
    config: AgentConfig,
    failures: Failures,
) {
    let mut failing_since = None;
    let mut changes = credentials.pairs();
    let mut retry = Backoff::default();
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
        let answer = request(&plane, &credentials).await;
        failures.set(
            FailureSource::OverlayCertificate,
            lasting(answer.as_ref().err(), &mut failing_since),
        );

        match answer {
            Ok(pair) => {
                replace(&config.data, &credentials, pair).await;
                current = in_use(&credentials);
                // With a wrong clock each new certificate is due at once.
                if current.as_ref().is_some_and(|own| own.is_due(Timestamp::now())) {
                    let _ = timeout(LONG_DELAY, changes.changed()).await;
                }
                continue;
            }
            Err(error) if error.is_revoked() => sleep(LONG_DELAY).await,
            Err(error) => tracing::debug!(%error, "cannot get a certificate for the overlay"),
        }

        retry.wait().await;
    }
}

/// Returns a new key with its certificate.
async fn request(plane: &ControlPlane, credentials: &Credentials) -> Result<KeyPair, ApiError> {
    let unusable = |error: sampan_tls::CredentialsError| ApiError::internal(error.to_string());
    plane.reachable_connection().await;
    let asking = Request::new().map_err(unusable)?;
    let request = rpc::RenewRequest {
        csr_pem: asking.csr_pem.clone(),
        addresses: Vec::new(),
    };
    let answer = timeout(REQUEST_TIMEOUT, plane.certificates().renew_for_overlay(request)).await;
    let answer = answer.map_err(|_| ApiError::unavailable("no server has answered in time"))??;

    let pair = asking.answered(answer.into_inner().cert_pem);
    credentials.check(&pair).map_err(unusable)?;
    Ok(pair)
}

/// Returns the failure for the node's status, once the requests have failed for some time.
fn lasting(error: Option<&ApiError>, since: &mut Option<Instant>) -> Vec<Failure> {
    *since = error.map(|_| since.unwrap_or_else(Instant::now));
    let error = error.filter(|_| since.is_some_and(|since| since.elapsed() >= FAILURE_TIME));
    Vec::from_iter(error.map(|error| {
        let message =
            format!("the node gets no certificate for the overlay, so its pods may reach no other node: {error}");
        Failure::new("OverlayCertificateFails", message)
    }))
}

async fn replace(data: &Path, credentials: &Credentials, pair: KeyPair) {
    let data = data.to_owned();
    let stored = pair.clone();
    let _ = sampan_tasks::spawn_blocking(move || store(&data, &stored)).await;
    credentials.overlay_pair.send_replace(Some(pair));
}

fn store(data: &Path, pair: &KeyPair) {
    if let Err(error) = write_pair(&data.join(FILE), pair) {
        tracing::warn!(%error, "cannot store {FILE}: after a restart the overlay may have to wait for a server");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_last_are_a_failure() {
        let (error, mut since) = (ApiError::internal("no signature"), None);
        assert_eq!(lasting(Some(&error), &mut since), []);
        since = since.and_then(|since| since.checked_sub(FAILURE_TIME));
        assert!(lasting(Some(&error), &mut since)[0].message.contains("no signature"));
        assert_eq!(lasting(None, &mut since), []);
        assert_eq!(lasting(Some(&error), &mut since), []);
    }
}
