//! The writes of each step of an order. Each step is one plan, so a new leader finds the order either before it or after it.
//!
//! Keeps the invariants A2 and A4 of `docs/internals/acme.md`, and with `order` A5 too.
use crate::{
    demand::Demands,
    failure::Failure,
    limits::{Counted, Ledger, Request},
    record::{Content, Failures, Hosts, Issued, Record, full_name},
    settings::Settings,
    stored::{self, Stored},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use sampan_api::{ApiError, Key, Object, Operation, Plan, Write};
use sampan_state::Snapshot;
use sampan_tls::KeyPair;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;

/// The most unfinished orders of a namespace, each of which holds tokens of the limits.
const MAX_ORDERS_OF_NAMESPACE: usize = 4;

/// An order that the authority has, or is about to get.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    pub secret_name: String,
    pub request: Request,
    /// The key of the certificate, in PEM.
    pub private_key: String,
    /// `None` until the authority has answered. Nothing is validated or issued before this is stored.
    pub url: Option<String>,
    pub begun: Timestamp,
}

impl Stored for Order {
    const PREFIX: &str = "acme-order-";
}

impl Order {
    pub fn secret(&self) -> Key {
        Key::new("secrets", &self.request.namespace, &self.secret_name)
    }

    pub fn of(secret: &Key, state: &Snapshot) -> Option<Self> {
        Self::read(&full_name(secret), state)
    }

    pub fn store(&self, state: &Snapshot) -> Result<Write, ApiError> {
        self.write(&full_name(&self.secret()), state)
    }

    fn deletion(&self) -> Write {
        stored::deletion(Self::key(&full_name(&self.secret())))
    }

    /// Counts all that may come of it.
    fn spend_on_any_outcome(&self, ledger: &mut Ledger, now: Timestamp) {
        ledger.spend(&self.request, Counted::Certificate, now);
        ledger.spend(&self.request, Counted::FailedValidation, now);
    }
}

/// Returns the digest of all whose change makes an attempt due at once.
pub fn subject_of(hosts: &Hosts, settings: &Settings) -> String {
    stored::digest(&json!([hosts, settings.uid, settings.generation]).to_string(), 8)
}

pub fn change_ledger(
    directory: &str,
    state: &Snapshot,
    now: Timestamp,
    change: impl FnOnce(&mut Ledger),
) -> Result<Write, ApiError> {
    let mut ledger = Ledger::read(directory, state).unwrap_or_default();
    change(&mut ledger);
    ledger.trim(now);
    ledger.write(directory, state)
}

/// Fails if an order must wait for a limit, or if its Secret could not be written.
pub fn check(secret: &Key, request: &Request, state: &Snapshot, now: Timestamp) -> Result<(), Failure> {
    let mut others = Order::all(state);
    others.retain(|order| order.request.directory == request.directory && order.secret() != *secret);

    let mut ledger = Ledger::read(&request.directory, state).unwrap_or_default();
    for order in &others {
        order.spend_on_any_outcome(&mut ledger, now);
    }
    ledger.check(request, now)?;

    others.retain(|order| order.request.namespace == request.namespace);
    if others.len() >= MAX_ORDERS_OF_NAMESPACE {
        return Err(Failure::Limited {
            limit: "the limit of unfinished orders for one namespace",
            until: now + Duration::from_secs(60),
        });
    }

    // A quota may forbid the Secret.
    let empty = KeyPair {
        cert_pem: String::new(),
        key_pem: String::new(),
    };
    let trial = Plan::from(write_of_secret(secret, &empty, state)?);
    state.after(&trial, now.as_millisecond().cast_unsigned())?;
    Ok(())
}

/// Records an order before the authority gets it.
pub fn begin(order: &Order, state: &Snapshot, now: Timestamp) -> Result<Vec<Write>, Failure> {
    let request = &order.request;
    if !Demands::of(state).allows(&order.secret(), &request.hosts) {
        return Err(Failure::Outdated);
    }
    check(&order.secret(), request, state, now)?;

    let spend = |ledger: &mut Ledger| ledger.spend(request, Counted::Order, now);
    Ok(vec![
        change_ledger(&request.directory, state, now, spend)?,
        order.store(state)?,
    ])
}

/// Ends an order with its certificate.
pub fn complete(
    order: &Order,
    cert_pem: &str,
    issued: Issued,
    state: &Snapshot,
    now: Timestamp,
) -> Result<Vec<Write>, Failure> {
    let secret = order.secret();
    let request = &order.request;
    let mut record = Record::of(&secret, state);
    if record.content(state) == Content::Foreign || !Demands::of(state).allows(&secret, &request.hosts) {
        return Err(Failure::Outdated);
    }

    record.issued = Some(issued);
    record.failure = None;
    let pair = KeyPair {
        cert_pem: cert_pem.to_owned(),
        key_pem: order.private_key.clone(),
    };
    let count = |ledger: &mut Ledger| {
        ledger.spend(request, Counted::Certificate, now);
        ledger.forgive(&request.hosts);
    };
    Ok(vec![
        write_of_secret(&secret, &pair, state)?,
        record.write(state)?,
        change_ledger(&request.directory, state, now, count)?,
        order.deletion(),
    ])
}

/// Records a failed attempt. Its order stays for the next one, unless the authority has ended it or has never named it.
pub fn fail(
    secret: &Key,
    hosts: &Hosts,
    failure: &Failure,
    settings: &Settings,
    state: &Snapshot,
    now: Timestamp,
) -> Result<Vec<Write>, ApiError> {
    let mut record = Record::of(secret, state);
    let subject = subject_of(&record.hosts, settings);
    let earlier = record.failure.as_ref().filter(|earlier| earlier.subject == subject);
    let attempts = earlier.map_or(0, |earlier| earlier.attempts).saturating_add(1);
    record.failure = Some(Failures {
        attempts,
        message: failure.message(),
        retry_at: failure.retry_at(attempts, now),
        subject,
    });
    let mut writes = vec![record.write(state)?];

    let ended = Order::of(secret, state).filter(|order| order.url.is_none() || failure.ends_order());
    let validated = ended.as_ref().filter(|order| order.url.is_some());
    if validated.is_some() || matches!(failure, Failure::Deferred { .. }) {
        writes.push(change_ledger(&settings.directory, state, now, |ledger| {
            ledger.defer(hosts, failure);
            if let Some(order) = validated {
                ledger.spend(&order.request, Counted::FailedValidation, now);
            }
        })?);
    }
    writes.extend(ended.as_ref().map(Order::deletion));
    Ok(writes)
}

/// Gives up an order whose outcome is not known.
pub fn abandon(order: &Order, state: &Snapshot, now: Timestamp) -> Result<Vec<Write>, ApiError> {
    let mut writes = vec![order.deletion()];
    if order.url.is_some() {
        let spend = |ledger: &mut Ledger| order.spend_on_any_outcome(ledger, now);
        writes.push(change_ledger(&order.request.directory, state, now, spend)?);
    }
    Ok(writes)
}

/// A renewal keeps what users have added to the Secret. It has no owner, so that an Ingress which is created again finds it.
fn write_of_secret(secret: &Key, pair: &KeyPair, state: &Snapshot) -> Result<Write, ApiError> {
    let data = json!({"tls.crt": STANDARD.encode(&pair.cert_pem), "tls.key": STANDARD.encode(&pair.key_pem)});
    if let Some(stored) = state.get(secret) {
        let patch = Operation::Merge(json!({"data": data}));
        return Ok(Write::new(secret.clone(), patch).expecting(stored.metadata.resource_version));
    }

    let manifest = json!({"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "data": data,
        "metadata": {"namespace": secret.namespace, "name": secret.name}});
    Ok(Write::new(
        secret.clone(),
        Operation::Create(Object::from_value(&manifest)?),
    ))
}
