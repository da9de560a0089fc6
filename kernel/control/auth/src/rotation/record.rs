//! The record of the last rotation, in the status of the Cluster object. It has nothing secret.
use crate::pki::{Authority, Step, pem_of, signer::Signer};
use sampan_api::{ApiError, Operation, Reason, Write, views::ClusterStatus};
use sampan_state::{Snapshot, features};
use sampan_tls::Certificate;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// Clients that trust only one of this many earlier authorities still accept the servers.
const MAX_CROSS_SIGNED: usize = 3;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    pub step: Step,
    /// The fingerprint of the old authority.
    pub replaces: String,
    /// The new authority's certificate, in PEM.
    pub certificate: String,
    /// The new authority and earlier ones, each signed by its predecessor, in PEM.
    pub cross_signed: String,
    /// The id of the new key among the servers' shared keys.
    pub key: String,
    /// The id of the key that signed tokens when the rotation began.
    pub token_key: String,
    /// From when new pods trust both authorities, in milliseconds since the Unix epoch.
    pub trusted_since: u64,
}

/// Returns whether a rotation has begun and is not done.
pub fn is_under_way(state: &Snapshot) -> bool {
    Record::stored(state).is_some_and(|record| record.step != Step::Done)
}

impl Record {
    /// Returns the first record of a rotation, without the ids of keys, and the new key in PEM.
    pub fn new(old: &Signer, cluster: &str, last: Option<&Record>) -> Result<(Self, String), ApiError> {
        // Clients find the issuers in a chain by their names, so these must differ.
        let made = old.successor(&format!("{cluster} {:08x}", rand::random::<u32>()));
        let (new, mut cross_signed) = made.map_err(|error| ApiError::internal(error.to_string()))?;
        let earlier = Certificate::all_of_pem(last.map_or("", |last| &last.cross_signed));
        let earlier = earlier.iter().skip_while(|link| link.user != old.certificate.user);
        cross_signed.extend(earlier.take(MAX_CROSS_SIGNED - 1).map(|link| pem_of(link.der())));
        let record = Record {
            step: Step::Sharing,
            replaces: old.certificate.fingerprint.clone(),
            certificate: new.pem.clone(),
            cross_signed,
            key: String::new(),
            token_key: String::new(),
            trusted_since: 0,
        };
        Ok((record, new.key_pem()))
    }

    fn stored(state: &Snapshot) -> Option<Self> {
        let stored = state.get(&features::key())?.field_value("status")[ClusterStatus::AUTHORITY].take();
        serde_json::from_value(stored).ok()
    }

    /// Reads the record, unless it is about other authorities, as after a restore without the keys.
    pub fn of(state: &Snapshot, authority: &Authority) -> Option<Self> {
        let record = Record::stored(state)?;
        let is_named = |own: &Signer| own.pem == record.certificate || own.certificate.fingerprint == record.replaces;
        let is_own = authority.signers().all().any(|own| is_named(own));
        is_own.then_some(record)
    }

    /// Returns the write that stores the record, unless the Cluster object has changed since this state. Each join changes it.
    pub fn write(&self, state: &Snapshot) -> Result<Write, ApiError> {
        let revision = state.require(&features::key())?.metadata.resource_version;
        let operation = Operation::MergeStatus(json!({"status": {"authority": self}}));
        Ok(Write::new(features::key(), operation).expecting(revision))
    }
}

/// Checks that no rotation is under way: the holder of the old key could make a token, and receive the new key with it.
///
/// # Errors
/// `Invalid`, with what to do.
pub fn check_server_join(state: &Snapshot, authority: &Authority) -> Result<(), ApiError> {
    if Record::of(state, authority).is_none_or(|record| record.step == Step::Done) {
        return Ok(());
    }
    let message = "no server can join while the authority is being replaced: finish that with `sampan certificate \
                   rotate-authority`, then create a new token";
    Err(ApiError::new(Reason::Invalid, message))
}
