//! The meaning of the claims that pods wait for.
//!
//! ```
//! use pod_model::claims::{locate, needs_populator};
//! use serde_json::json;
//!
//! assert!(needs_populator(&json!({"apiGroup": "example.com", "kind": "Backup"})));
//! assert!(!needs_populator(&json!({"kind": "PersistentVolumeClaim"})));
//! assert_eq!(locate("sampan-backup", "shop/data"), ("shop", "data"));
//! assert_eq!(locate("tenant", "shop/data"), ("tenant", "shop/data"));
//! ```
use object_views::TypedObjectReference;
use serde_json::Value;

/// The namespace of the administrators' backups. Only its pods can name the claims of other namespaces.
pub const BACKUP_NAMESPACE: &str = "sampan-backup";

/// Returns the namespace and the name of the claim that a pod of `namespace` names. A pod of [`BACKUP_NAMESPACE`] may write
/// `NAMESPACE/CLAIM`, which the servers accept only from a controller.
pub fn locate<'a>(namespace: &'a str, claim_name: &'a str) -> (&'a str, &'a str) {
    let foreign = claim_name.split_once('/').filter(|_| namespace == BACKUP_NAMESPACE);
    foreign.unwrap_or((namespace, claim_name))
}

/// Returns whether a claim's data source needs a volume populator: provisioners copy only claims and VolumeSnapshots.
pub fn needs_populator(source: &Value) -> bool {
    let source = TypedObjectReference::new(source);
    let group = source.api_group().unwrap_or_default();
    !group.is_empty() && (group != "snapshot.storage.k8s.io" || source.kind() != "VolumeSnapshot")
}
