//! Brings a server's authority, the authorities that it trusts and its own certificate to the recorded step.
//!
//! Keeps the invariant C10 of `docs/internals/security.md`.
use super::record::Record;
use crate::{
    keys::SharedKeys,
    pki::{Authority, PkiError, Step, signer::Signer},
};
use sampan_replica::ReplicaHandle;
use sampan_state::features;
use sampan_tls::{Credentials, CredentialsError, RenewalError, Renewer};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Time in which calls end on connections with certificates of a retired authority. New calls use new connections.
const DRAIN_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(super) enum FollowError {
    #[error("this server does not have the new key")]
    NoKey,
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Renewal(#[from] RenewalError),
    #[error(transparent)]
    Stopped(#[from] tokio::task::JoinError),
}

/// The parts of a server that a rotation changes.
pub struct Follower {
    pub replica: ReplicaHandle,
    pub keys: Arc<SharedKeys>,
    pub authority: Arc<Authority>,
    pub credentials: Arc<Credentials>,
    pub renewer: Renewer,
}

impl Follower {
    /// Follows the record until the server closes.
    pub async fn run(self, closing: CancellationToken) {
        let following = async {
            loop {
                let state = self.replica.snapshot();
                if let Some(record) = Record::of(&state, &self.authority)
                    && let Err(error) = self.follow(record).await
                {
                    tracing::error!(%error, "cannot follow the rotation of the authority");
                    tokio::time::sleep(RETRY_DELAY).await;
                } else {
                    self.replica.changed_since(state, &[features::RESOURCE]).await;
                }
            }
        };
        closing.run_until_cancelled(following).await;
    }

    async fn follow(&self, record: Record) -> Result<(), FollowError> {
        self.credentials.set_cross_signed(&record.cross_signed)?;
        let authority = self.authority.clone();
        let key = self.keys.get(&record.key);
        sampan_tasks::spawn_blocking(move || take_step(&authority, &record, key.as_deref())).await??;
        let signers = self.authority.signers();
        let issuer = signers.at(Step::Switching);
        if !self.credentials.certificate().is_issued_by(&issuer.certificate) {
            self.renewer.now().await?;
        }
        if self.credentials.set_authorities(&self.authority.ca_pem())? && signers.next.is_none() {
            tokio::time::sleep(DRAIN_TIME).await;
            self.credentials.close_refused();
        }
        Ok(())
    }
}

/// Stores the record's step, and then uses it. It never goes back: after a start the state may be older than the files.
pub(super) fn take_step(authority: &Authority, record: &Record, key: Option<&[u8]>) -> Result<(), FollowError> {
    let signers = authority.signers();
    if record.step == Step::Sharing || signers.current.certificate.fingerprint != record.replaces {
        return Ok(());
    }
    let next = match &signers.next {
        Some((_, step)) if *step >= record.step => return Ok(()),
        Some((next, _)) => next.clone(),
        None => {
            let key = String::from_utf8_lossy(key.ok_or(FollowError::NoKey)?);
            let source = authority.files().dir().join(crate::keys::SHARED_KEYS_FILE);
            Arc::new(Signer::load(record.certificate.clone(), &key, &source, &source)?)
        }
    };
    authority.set_signers(signers.take_step(authority.files(), next, record.step)?);
    tracing::info!(step = ?record.step, "the rotation of the authority has advanced");
    Ok(())
}
