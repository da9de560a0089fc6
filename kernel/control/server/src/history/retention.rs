//! Chooses the changes whose whole objects the journal keeps, for an undo.
use super::record;
use sampan_api::{
    Key, Object,
    rpc::{HistoryRecord, Origin, history_record::Action},
    service_account::{self, AUTHORITY_CONFIG_MAP, DEFAULT_ACCOUNT},
    storage,
};
use sampan_state::Event;

/// The time for which an object is kept.
pub const LIFETIME_MS: u64 = 24 * 3_600_000;

pub fn has_expired(record: &HistoryRecord, now_ms: u64) -> bool {
    now_ms.saturating_sub(record.time_ms) >= LIFETIME_MS
}

pub fn is_deletion(record: &HistoryRecord) -> bool {
    matches!(record.action(), Action::Deleting | Action::Deleted)
}

/// Returns whether a user or a ServiceAccount has made a write, and neither a node nor a part of the servers.
pub fn is_by_user(origin: Option<&Origin>) -> bool {
    origin.is_some_and(|origin| !origin.user.is_empty() && !origin.user.starts_with("system:node:"))
}

/// Returns whether the cluster makes such an object itself, so that an old one would be of no use.
pub fn is_derived(key: &Key, object: &Object) -> bool {
    match &*key.resource {
        "pods" | "endpoints" | "endpointslices.discovery.k8s.io" | "resourceclaims.resource.k8s.io" => {
            object.metadata.controller().is_some()
        }
        "configmaps" => *key.name == *AUTHORITY_CONFIG_MAP,
        service_account::RESOURCE => is_bare_account(key, object),
        "events"
        | "leases.coordination.k8s.io"
        | "ipaddresses.networking.k8s.io"
        | "certificatesigningrequests.certificates.k8s.io"
        | "resourceslices.resource.k8s.io"
        | storage::ATTACHMENTS
        | storage::CSI_NODES => true,
        _ => false,
    }
}

/// Returns whether an object is the ServiceAccount of a new namespace, as the servers create it.
pub fn is_bare_account(key: &Key, object: &Object) -> bool {
    let meta = &object.metadata;
    let is_bare = object.fields.is_empty() && meta.labels.is_empty() && meta.annotations.is_empty();
    key.resource == service_account::RESOURCE && *key.name == *DEFAULT_ACCOUNT && is_bare
}

/// Returns the object before a user's change, or before the first step of a deletion. The later steps change it: a running pod
/// ends as failed.
pub fn previous(event: &Event, action: Action, is_encrypted: bool) -> Option<&Object> {
    let previous = event.previous.as_deref()?;
    let is_wanted = match action {
        Action::Changed => is_by_user(event.cause.origin.as_deref()),
        Action::Deleting | Action::Deleted => !is_derived(&event.key, previous),
        Action::Created | Action::Unspecified => false,
    };
    let is_confidential = || {
        sampan_kinds::strategy_of(&event.key.resource).is_confidential
            || record::embeds_secret(previous)
            || record::embeds_secret(&event.object)
    };
    let is_kept = is_wanted && previous.metadata.deletion_timestamp.is_none() && (is_encrypted || !is_confidential());
    is_kept.then_some(previous)
}
