//! Up to level 13, a cluster could keep defaults of earlier versions. Level 14 has one behaviour.
//!
//! The two defaults that closed the network become [settings](super::cluster_settings). The end of two others widens access,
//! and gets a warning.
use sampan_api::{
    ApiError, DEFAULT_NAMESPACE, Key, Object, Operation, Write, ingress_limits::IngressLimits, time::Timestamp,
};
use sampan_kinds::eviction_configuration::LEVEL;
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};

/// The fields of the Cluster's status: the version whose defaults the cluster has, and for a default's name whether the operator
/// has kept it.
const VERSION: &str = "defaultsVersion";
const CHOICES: &str = "keptDefaults";

/// The defaults, each with the last version that had the older behaviour.
const DEFAULTS: [(&str, &str); 13] = [
    ("ingress-addresses", "0.3"),
    ("outside-backends", "0.3"),
    ("node-proxy-logs", "0.3"),
    ("audit-exec-commands", "0.4"),
    ("image-sharing", "0.4"),
    ("node-revocation", "0.3"),
    ("ssl-redirect", "0.3"),
    ("loopback-backends", "0.3"),
    ("proxy-variables", "0.3"),
    ("device-requests", "0.3"),
    ("swap", "0.3"),
    ("deleted-files", "0.4"),
    ("snapshot-files", "0.3"),
];

const WARNINGS: [(&str, &str); 2] = [
    (
        "node-proxy-logs",
        "the right nodes/proxy now reads all logs of a node and of its containers: narrow the roles that grant it",
    ),
    (
        "audit-exec-commands",
        "the audit log now has the commands of exec: keep passwords out of their arguments",
    ),
];

/// Returns the names of the defaults that the cluster still keeps.
pub fn names(state: &Snapshot) -> Vec<String> {
    if features::in_force(state) >= LEVEL {
        return Vec::new();
    }

    let status = status(state);
    // All versions that this field can have compare as texts.
    let is_kept = |(name, until): &(&str, &str)| status[CHOICES][name].as_bool().unwrap_or(version(&status) <= *until);
    let kept = DEFAULTS.into_iter().filter(is_kept);
    kept.map(|(name, _)| name.to_owned()).collect()
}

/// Returns the limits for Ingresses before the migration.
pub(super) fn ingress_limits(state: &Snapshot) -> IngressLimits {
    IngressLimits::of_names(&names(state))
}

/// Records the version, which below level 13 follows from the level.
pub(super) fn record_version(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    Ok(vec![merge_status(&json!({VERSION: version(&status(state))}))])
}

pub(super) fn writes(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let mut writes = vec![merge_status(&json!({VERSION: null, CHOICES: null}))];

    let kept = names(state);
    for (name, message) in WARNINGS {
        if kept.iter().any(|kept| kept == name) {
            writes.extend(warning(state, name, message)?);
        }
    }
    Ok(writes)
}

fn status(state: &Snapshot) -> Value {
    let cluster = state.get(&features::key());
    cluster.map(|cluster| cluster.field_value("status")).unwrap_or_default()
}

/// Before 0.5 no version was recorded, and 0.4 had level 12.
fn version(status: &Value) -> &str {
    let by_level = if status["level"].as_u64() >= Some(12) {
        "0.4"
    } else {
        "0.3"
    };
    status[VERSION].as_str().unwrap_or(by_level)
}

/// It expects no revision: the write of the level precedes it in the plan, and does.
fn merge_status(status: &Value) -> Write {
    Write::new(features::key(), Operation::MergeStatus(json!({"status": status})))
}

/// Returns the write of an Event about the Cluster object, unless it could not be committed.
fn warning(state: &Snapshot, default: &str, message: &str) -> Result<Option<Write>, ApiError> {
    let key = Key::new("events", DEFAULT_NAMESPACE, &format!("{}.{default}", features::NAME));
    if state.get(&key).is_some() || state.get(&Key::new("namespaces", "", DEFAULT_NAMESPACE)).is_none() {
        return Ok(None);
    }

    let uid = state.get(&features::key()).map(|cluster| cluster.metadata.uid.clone());
    let now = Timestamp::from_millis(sampan_replica::clock::now_millis());
    let event = Object::from_value(&json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": &*key.name, "namespace": DEFAULT_NAMESPACE},
        "involvedObject": {"apiVersion": "sampan.dev/v1", "kind": "Cluster", "name": features::NAME, "uid": uid.unwrap_or_default()},
        "type": "Warning", "reason": "KeptDefaultEnded", "message": format!("the kept default {default} has ended, and {message}"),
        "count": 1, "firstTimestamp": now, "lastTimestamp": now,
        "source": {"component": "control-plane"}, "reportingComponent": "control-plane",
    }))?;
    Ok(Some(Write::new(key, Operation::Create(event))))
}
