//! The writes of each step of an order. Each step is one plan, so a new leader finds the order either before it or after it.
//!
//! Keeps the invariants A2 and A4 of `docs/internals/acme.md`, and with `order` A5 too.
use crate::{
    demand::Demands,
    failure::{Causes, Failure},
    limits::{Counted, Ledger, Request},
    record::{Content, Failures, History, Hosts, Issued, Record, full_name},
    settings::Settings,
    stored::{self, Stored},
    unproven::Unproven,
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

/// The attempts after which a placed order that fails the self-check is given up, so that the next can leave a host out.
const MAX_UNCHECKED_ATTEMPTS: u32 = 5;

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
    /// The Secret did not exist then.
    pub was_missing: bool,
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

    /// Returns whether somebody has restored the Secret meanwhile, which the order must not revert.
    pub fn is_overtaken(&self, state: &Snapshot) -> bool {
        self.was_missing && state.get(&self.secret()).is_some()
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
    settings: &Settings,
    state: &Snapshot,
    now: Timestamp,
) -> Result<Vec<Write>, Failure> {
    let secret = order.secret();
    let request = &order.request;
    let mut record = Record::of(&secret, state);
    let is_taken = record.content(state) == Content::Foreign || order.is_overtaken(state);
    if is_taken || !Demands::of(state).allows(&secret, &request.hosts) {
        return Err(Failure::Outdated);
    }

    record.issued = Some(issued.clone());
    record.failure = None;
    let pair = KeyPair {
        cert_pem: cert_pem.to_owned(),
        key_pem: order.private_key.clone(),
    };
    let count = |ledger: &mut Ledger| {
        ledger.spend(request, Counted::Certificate, now);
        ledger.forgive(&request.hosts);
    };
    let mut writes = vec![
        write_of_secret(&secret, &pair, state)?,
        record.write(state)?,
        History::add(&secret, issued, state)?,
        change_ledger(&request.directory, state, now, count)?,
        order.deletion(),
    ];
    let mut unproven = Unproven::of(&secret, settings, state);
    writes.extend(unproven.retain(&secret, state, |host| !request.hosts.contains(host))?);
    Ok(writes)
}

/// Gives a new Secret the certificate of another one, if that has all of its hosts.
///
/// A Secret that has had a certificate gets none, since users delete one to get a new key. So if only the first write succeeds,
/// an order follows.
pub fn copy(
    secret: &Key,
    hosts: &Hosts,
    records: &[Record],
    settings: &Settings,
    state: &Snapshot,
    now: Timestamp,
) -> Result<Vec<Write>, ApiError> {
    if hosts.is_empty() || !History::of(secret, state).0.is_empty() {
        return Ok(Vec::new());
    }

    let fits = |issued: &Issued| {
        issued.directory == settings.directory && now < issued.not_after && hosts.is_subset(&issued.hosts)
    };
    let mut neighbours = records.iter().filter(|one| *one.secret_namespace == *secret.namespace);
    let source = neighbours.find_map(|record| {
        let issued = record.issued.clone().filter(fits)?;
        let stored = state.get(&record.secret())?;
        let pair = KeyPair {
            cert_pem: stored::data_of(&stored, "tls.crt")?,
            key_pem: stored::data_of(&stored, "tls.key")?,
        };
        Some((issued, pair))
    });

    let Some((issued, pair)) = source else {
        return Ok(Vec::new());
    };
    Ok(vec![
        History::add(secret, issued, state)?,
        write_of_secret(secret, &pair, state)?,
    ])
}

/// Records the result of a self-check of hosts that are left out.
pub fn checked(
    secret: &Key,
    hosts: &Hosts,
    causes: &Causes,
    settings: &Settings,
    state: &Snapshot,
    now: Timestamp,
) -> Result<Vec<Write>, ApiError> {
    let mut unproven = Unproven::of(secret, settings, state);
    unproven
        .hosts
        .retain(|host, _| !hosts.contains(host) || causes.contains_key(host));
    unproven.note(causes, false, now);
    Ok(Vec::from_iter(unproven.store(secret, state)?))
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

    let order = Order::of(secret, state);
    let is_hopeless = matches!(failure, Failure::Unproven { .. }) && attempts >= MAX_UNCHECKED_ATTEMPTS;
    let is_ended = |order: &Order| order.url.is_none() || failure.ends_order() || is_hopeless;
    let mut writes = Vec::new();

    // Only the hosts that have failed wait.
    if let Failure::Unproven { causes, is_refused } = failure
        && order.as_ref().is_none_or(is_ended)
    {
        let mut unproven = Unproven::of(secret, settings, state);
        unproven.note(causes, *is_refused, now);
        writes.extend(unproven.store(secret, state)?);
        record.failure = None;
    }
    writes.push(record.write(state)?);

    let ended = order.filter(is_ended);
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
