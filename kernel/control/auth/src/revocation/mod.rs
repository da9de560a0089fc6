//! Revocations in the state: reads them, and plans those of users, deleted nodes and removed servers.
//!
//! Keeps the invariant C8 of `docs/internals/security.md`.
mod enforcement;
mod restored;
mod service;
pub mod token_keys;
mod waking;

pub use enforcement::{check, enforce, update_generation};
pub use restored::{keep_for_first_start, read_stored, take_over_at_start};
pub use service::TrustService;
pub use waking::Awake;

use crate::pki::{NODE_PREFIX, SERVER_PREFIX};
use sampan_api::{ApiError, Key, Object, Operation, Selection, Write, kinds, time::Timestamp};
use sampan_replica::{
    clock::now_millis,
    peers::{self, Peer},
};
use sampan_state::Snapshot;
use sampan_tls::{Certificate, Lifetimes, Revocation, lifetimes::BACKDATED};
use serde::{Deserialize, Serialize};

pub const RESOURCE: &str = kinds::REVOCATIONS;

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    #[serde(flatten)]
    revoked: Revocation,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    /// The id of a removed server.
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<u64>,
    expiration_timestamp: Option<Timestamp>,
}

fn stored(state: &Snapshot) -> Vec<(Key, Spec)> {
    let all = Selection::of(RESOURCE);
    let specs = state
        .list(&all)
        .filter_map(|(key, object)| Some((key, object.field("spec").ok()?)));
    specs.collect()
}

/// Returns whether a revocation covers a certificate, which may have ended.
pub fn is_revoked(state: &Snapshot, certificate: &Certificate) -> bool {
    let covers = |(_, spec): &(Key, Spec)| spec.revoked.covers(&certificate.user, certificate.lineage);
    stored(state).iter().any(covers)
}

/// Returns the generation of new certificates.
fn generation(state: &Snapshot) -> u64 {
    stored(state)
        .iter()
        .map(|(_, spec)| spec.revoked.generation)
        .fold(1, u64::max)
}

/// Returns the revocation of all certificates that a user has got so far. `issued` is the generation of this server's.
fn of_user(user: String, state: &Snapshot, issued: u64) -> Revocation {
    Revocation {
        user,
        // The clock only keeps the number growing after a restore, which forgets the latest generations.
        generation: generation(state).max(issued).saturating_add(1).max(now_millis()),
        lineage: String::new(),
    }
}

fn creation(revoked: Revocation, reason: &str, member: Option<u64>) -> Result<Write, ApiError> {
    creation_as(
        &format!("{:012x}", rand::random::<u64>() >> 16),
        revoked,
        reason,
        member,
    )
}

fn creation_as(name: &str, revoked: Revocation, reason: &str, member: Option<u64>) -> Result<Write, ApiError> {
    let lifetimes = Lifetimes::default();
    let life = match &revoked.user {
        user if user.starts_with(NODE_PREFIX) => lifetimes.node,
        user if user.starts_with(SERVER_PREFIX) => lifetimes.server,
        _ => lifetimes.client,
    };
    // The issuer's clock may have been ahead, and that of a verifier may be behind.
    let end = now_millis() + (life + 2 * BACKDATED).as_secs() * 1000;
    let spec = Spec {
        revoked,
        reason: reason.to_owned(),
        member,
        expiration_timestamp: Some(Timestamp::from_millis(end)),
    };
    let kind = kinds::of_resource(RESOURCE).ok_or_else(|| ApiError::internal("the kind Revocation is unknown"))?;
    let object = Object::new(kind, "", name).with_field("spec", &spec);
    Ok(Write::new(Key::new(RESOURCE, "", name), Operation::Create(object)))
}

/// Returns whether the deletion of an object revokes certificates.
pub fn is_machine(key: &Key) -> bool {
    matches!(&*key.resource, "nodes" | peers::RESOURCE)
}

/// Returns whether a Node or a Member exists, and its deletion has not begun.
fn has_machine(state: &Snapshot, resource: &str, name: &str) -> bool {
    let object = state.get(&Key::new(resource, "", name));
    object.is_some_and(|object| object.metadata.deletion_timestamp.is_none())
}

/// Returns the revocations that belong into a plan, for the Nodes and Members that it deletes. `issued` is the generation of
/// this server's certificates.
///
/// A server issues the certificate of its own node, so that is revoked only when both are gone.
///
/// # Errors
/// None that a user could cause.
pub fn for_deletions(writes: &[Write], state: &Snapshot, issued: u64) -> Result<Vec<Write>, ApiError> {
    let deletions = writes
        .iter()
        .filter(|write| matches!(write.operation, Operation::Delete(_)));
    let deleted = Vec::from_iter(deletions.map(|write| &write.key).filter(|key| is_machine(key)));
    let mut revocations = Vec::new();
    for key in &deleted {
        let name = &*key.name;
        let object = state.get(key);
        let is_repeated = object.is_some() && !has_machine(state, &key.resource, name);
        if is_repeated {
            continue;
        }
        let all_of = |prefix: &str| of_user(format!("{prefix}{name}"), state, issued);
        if key.resource == peers::RESOURCE {
            let id = object.and_then(|member| Peer::of(&member)).map(|peer| peer.id);
            revocations.push(creation(all_of(SERVER_PREFIX), "the server was removed", id)?);
        }
        let stays =
            |resource: &str| has_machine(state, resource, name) && !deleted.contains(&&Key::new(resource, "", name));
        if !stays("nodes") && !stays(peers::RESOURCE) {
            revocations.push(creation(all_of(NODE_PREFIX), "the node was deleted", None)?);
        }
    }
    Ok(revocations)
}

/// Returns the revocation of the earlier certificates of a node that joins again.
///
/// # Errors
/// None that a user could cause.
pub fn for_rejoin(node: &str, state: &Snapshot, issued: u64) -> Result<Write, ApiError> {
    let revoked = of_user(format!("{NODE_PREFIX}{node}"), state, issued);
    creation(revoked, "the node joined again", None)
}

/// Returns the warning for the deletion of a Node that leaves its certificate valid.
pub fn warning(key: &Key, state: &Snapshot) -> Option<String> {
    let name = &*key.name;
    (key.resource == "nodes" && has_machine(state, peers::RESOURCE, name)).then(|| {
        format!(
            "the certificate of node \"{name}\" stays valid until its server is removed, too (`sampan member remove {name}`)"
        )
    })
}

/// Returns the revocations that no certificate can match after a time, in milliseconds since the Unix epoch.
pub fn expired(state: &Snapshot, now: u64) -> Vec<Key> {
    let is_over = |spec: &Spec| {
        // A machine can claim its Node with a certificate that has ended.
        let node = spec.revoked.user.strip_prefix(NODE_PREFIX);
        spec.expiration_timestamp.is_some_and(|end| end.as_millis() < now)
            && !node.is_some_and(|name| has_machine(state, "nodes", name))
    };
    let all = stored(state).into_iter();
    all.filter_map(|(key, spec)| is_over(&spec).then_some(key)).collect()
}
