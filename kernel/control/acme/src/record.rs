//! The AcmeCertificate of a Secret, by which the servers also know whether that Secret is their own.
//!
//! Keeps the invariant A2 of `docs/internals/acme.md`.
use crate::stored::{self, Stored, digest};
use jiff::Timestamp;
use sampan_api::{ApiError, Key, Object, Selection, Write, acme, views::Secret};
use sampan_state::Snapshot;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;

/// The limit of an object's name, and the part of it that a longer name keeps before its digest. Bytes.
const MAX_NAME: usize = 253;
const KEPT_NAME: usize = 200;

/// The length of a history.
const MAX_CERTIFICATES: usize = 10;

pub type Hosts = BTreeSet<String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Record {
    pub secret_namespace: String,
    pub secret_name: String,
    pub hosts: Hosts,
    pub phase: Phase,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The certificate in the Secret. Of somebody else's, it has only the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issued: Option<Issued>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failures>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Issuing,
    Ready,
    Renewing,
    Failed,
    RenewalFailed,
    /// None of the hosts can have a certificate.
    Refused,
    /// Nothing names the Secret, or it is somebody else's now.
    Unused,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Issued {
    pub directory: String,
    pub hosts: Hosts,
    pub digest: String,
    pub id: String,
    pub not_after: Timestamp,
    pub renew_at: Timestamp,
    pub ask_at: Timestamp,
}

/// The attempts that have failed in a row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Failures {
    pub attempts: u32,
    pub message: String,
    pub retry_at: Timestamp,
    pub subject: String,
}

/// The last certificates of a Secret, the newest first. One that `undo` or a backup brings back is still the cluster's own.
#[derive(Default, Serialize, Deserialize)]
pub struct History(pub Vec<Issued>);

impl Stored for History {
    const PREFIX: &str = "acme-history-";
}

impl History {
    pub fn of(secret: &Key, state: &Snapshot) -> Self {
        Self::read(&full_name(secret), state).unwrap_or_default()
    }

    pub fn add(secret: &Key, issued: Issued, state: &Snapshot) -> Result<Write, ApiError> {
        let mut history = Self::of(secret, state);
        history.0.insert(0, issued);
        history.0.truncate(MAX_CERTIFICATES);
        history.write(&full_name(secret), state)
    }
}

/// What a Secret has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content<'a> {
    Missing,
    Own(&'a Issued),
    Foreign,
}

/// Returns a Secret as `default/tls`.
pub fn full_name(secret: &Key) -> String {
    format!("{}/{}", secret.namespace, secret.name)
}

pub fn certificate_digest(pem: &str) -> String {
    digest(pem, 32)
}

impl Record {
    /// The name of a namespace has no dot, so no two Secrets share a key.
    pub fn key(secret: &Key) -> Key {
        let mut name = format!("{}.{}", secret.namespace, secret.name);
        if name.len() > MAX_NAME {
            let kept = name[..name.floor_char_boundary(KEPT_NAME)].trim_end_matches('.');
            name = format!("{kept}{}", digest(&name, 16));
        }
        Key::new(acme::CERTIFICATES, "", &name)
    }

    /// Returns the record of a Secret, with the certificate that the Secret has now if that is one of the cluster's.
    pub fn of(secret: &Key, state: &Snapshot) -> Self {
        let mut record = Self::stored(secret, state);
        let pem = state.get(secret).and_then(|one| stored::data_of(&one, "tls.crt"));
        let found = pem.map(|pem| certificate_digest(&pem));

        let is_found = |issued: &Issued| found.as_ref() == Some(&issued.digest);
        let earlier = || History::of(secret, state).0.into_iter().find(is_found);
        record.issued = record.issued.filter(is_found).or_else(earlier);
        record
    }

    /// Returns the stored record of a Secret, or else an empty one.
    pub fn stored(secret: &Key, state: &Snapshot) -> Self {
        let stored = state.get(&Self::key(secret)).and_then(|object| object.typed().ok());
        Record {
            secret_namespace: secret.namespace.to_string(),
            secret_name: secret.name.to_string(),
            ..stored.unwrap_or_default()
        }
    }

    pub fn all(state: &Snapshot) -> Vec<Self> {
        let all = Selection::of(acme::CERTIFICATES);
        let read = state.list(&all).filter_map(|(key, object)| {
            let record: Record = object.typed().ok()?;
            (Self::key(&record.secret()) == key).then(|| Self::of(&record.secret(), state))
        });
        read.collect()
    }

    pub fn secret(&self) -> Key {
        Key::new("secrets", &self.secret_namespace, &self.secret_name)
    }

    /// No label or annotation counts, since anybody who writes the Secret could set or keep it.
    pub fn content(&self, state: &Snapshot) -> Content<'_> {
        let Some(secret) = state.get(&self.secret()) else {
            return Content::Missing;
        };
        let is_writable = secret.field_value(Secret::IMMUTABLE.name) != true;
        let found = stored::data_of(&secret, "tls.crt").map(|pem| certificate_digest(&pem));
        match &self.issued {
            Some(issued) if is_writable && found.as_ref() == Some(&issued.digest) => Content::Own(issued),
            _ => Content::Foreign,
        }
    }

    pub fn write(&self, state: &Snapshot) -> Result<Write, ApiError> {
        let key = Self::key(&self.secret());
        let mut object = json!(self);
        object["apiVersion"] = "sampan.dev/v1".into();
        object["kind"] = "AcmeCertificate".into();
        object["metadata"] = json!({"name": key.name});
        Ok(stored::put(key, Object::from_value(&object)?, state))
    }
}
