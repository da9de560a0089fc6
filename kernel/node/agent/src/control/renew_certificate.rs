//! Renews the node's certificate at any server, and stores it with its key in one file.
//!
//! Keeps the invariant C1 of `docs/internals/security.md`.
use crate::config::AgentConfig;
use jiff::Timestamp;
use sampan_api::{ApiError, rpc};
use sampan_client::ControlPlane;
use sampan_network::NodeAddress;
use sampan_tls::{
    Credentials, CredentialsError, KeyPair, RenewalRequests, Renewer, Request, Validity, files::write_pair, keep_fresh,
};
use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// Timeout of a renewal request.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(15);

/// Delays of the renewals for a new address.
const MIN_ADDRESS_DELAY: Duration = Duration::from_secs(2);
const MAX_ADDRESS_DELAY: Duration = Duration::from_secs(300);

/// Why a certificate was not renewed.
#[derive(Debug, thiserror::Error)]
enum RenewError {
    #[error(transparent)]
    Refused(#[from] ApiError),
    #[error("no server answered within {RENEWAL_TIMEOUT:?}")]
    Silence,
    #[error(transparent)]
    Unusable(#[from] CredentialsError),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// Returns the message for a node whose certificate has expired, with the reason why it could not be renewed.
fn expiry_message(node: &str, until: Timestamp, why: &RenewError) -> String {
    let now = Timestamp::from_second(Timestamp::now().as_second()).unwrap_or_default();
    format!(
        "the certificate of node \"{node}\" expired at {until} (this machine's clock says {now}), and cannot be renewed \
         ({why}). The node's pods keep running. If the clock is right, join the cluster again: run `sampan token \
         create` where the cluster can be reached, then `sampan join SERVER --token TOKEN` on this machine. The node keeps \
         its labels and taints"
    )
}

/// Keeps the node's certificate valid for as long as the future is polled.
pub async fn keep_certificate(
    plane: ControlPlane,
    credentials: Arc<Credentials>,
    config: AgentConfig,
    address: NodeAddress,
    asks: RenewalRequests,
    failures: Arc<AtomicU64>,
) {
    let renew = || async {
        let renewed = renew(&plane, &credentials, address.now(), config.identity_file.as_deref()).await;
        failures.fetch_add(u64::from(renewed.is_err()), Ordering::Relaxed);
        let shown = credentials.certificate();
        renewed.map_err(|why| match shown.validity(Timestamp::now()) {
            Validity::Over => expiry_message(&config.name, shown.not_after, &why),
            _ => why.to_string(),
        })
    };
    keep_fresh(credentials.clone(), asks, renew).await;
}

/// Asks for a renewal whenever the certificate lacks the node's address, which clients of its metrics verify.
pub async fn keep_address_certified(credentials: Arc<Credentials>, address: NodeAddress, renewer: Renewer) {
    let mut changes = address.changes();
    let mut tries = 0_u32;
    loop {
        if credentials.certificate().addresses.contains(&address.now()) {
            tries = 0;
            if changes.changed().await.is_err() {
                return;
            }
        } else {
            tokio::time::sleep(sampan_tasks::backoff::delay(
                MIN_ADDRESS_DELAY,
                MAX_ADDRESS_DELAY,
                tries,
            ))
            .await;
            tries = tries.saturating_add(1);
            // The renewal logs its failure.
            let _ = renewer.now().await;
        }
    }
}

async fn renew(
    plane: &ControlPlane,
    credentials: &Credentials,
    address: IpAddr,
    file: Option<&Path>,
) -> Result<KeyPair, RenewError> {
    let asking = Request::new()?;
    let mut addresses = credentials.certificate().addresses.clone();
    if !addresses.contains(&address) {
        // The machine has moved, and others may have its former addresses now.
        addresses = vec![address];
    }

    let request = rpc::RenewRequest {
        csr_pem: asking.csr_pem.clone(),
        addresses: addresses.iter().map(ToString::to_string).collect(),
    };

    let mut client = plane.certificates();
    let answer = tokio::time::timeout(RENEWAL_TIMEOUT, client.renew(request)).await;
    let answer = answer.map_err(|_| RenewError::Silence)?.map_err(reason)?.into_inner();
    let own = asking.answered(answer.cert_pem);
    // A certificate that cannot be used must not replace one that can.
    credentials.check(&own)?;

    if let Some(path) = file {
        let path = path.to_owned();
        let own = own.clone();
        let io_error = |path: &Path, source| RenewError::Io {
            path: path.to_owned(),
            source,
        };
        let place = path.clone();
        let kept = sampan_tasks::spawn_blocking(move || write_pair(&place, &own)).await;
        kept.map_err(|error| io_error(&path, error.into()))?
            .map_err(|source| io_error(&path, source))?;
    }

    Ok(own)
}

/// Returns the server's error, or the reason why no server could be reached.
fn reason(status: tonic::Status) -> ApiError {
    match std::error::Error::source(&status) {
        Some(source) if status.details().is_empty() => ApiError::unavailable(sampan_tls::origin(source)),
        _ => status.into(),
    }
}
