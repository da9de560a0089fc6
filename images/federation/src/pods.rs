//! Tells whether a deleted workload still has pods. A deletion in the foreground would tell that too, but never ends in a member
//! without a garbage collector, or with a pod on a node that is gone.
use crate::{
    api::{Api, Error, METADATA_LIST, escape},
    clock::now_seconds,
    time,
};
use object_views::{OwnerReference, api_version_of, kind_of, metadata_of};
use sampan_image_http::Host;
use serde_json::Value;

/// A pod that outlasts its grace period by this much is taken to be on a node that is gone.
const OVERDUE_MS: u64 = 60_000;

/// Returns the kind of the objects that own a workload's pods; `None` for other objects.
pub fn owner_kind(entry: &Value) -> Option<&'static str> {
    match (api_version_of(entry), kind_of(entry)) {
        ("apps/v1", "Deployment" | "ReplicaSet") => Some("ReplicaSet"),
        ("apps/v1", "StatefulSet") => Some("StatefulSet"),
        ("apps/v1", "DaemonSet") => Some("DaemonSet"),
        ("batch/v1", "CronJob" | "Job") => Some("Job"),
        _ => None,
    }
}

/// Returns whether pods of a workload may still run. They are known by the names of their owners, which may be deleted already.
pub fn remain<H: Host>(api: &mut Api<H>, entry: &Value) -> Result<bool, Error> {
    let Some(kind) = owner_kind(entry) else {
        return Ok(false);
    };

    let is_own = |owner: OwnerReference<'_>| {
        let name = owner.name();
        // The name of a ReplicaSet ends with a hash, and that of a Job with a time.
        let stem = name.rsplit_once('-').map_or("", |(stem, _)| stem);
        owner.kind() == kind && metadata_of(entry).name() == if kind_of(entry) == kind { name } else { stem }
    };
    let path = format!("/api/v1/namespaces/{}/pods", escape(metadata_of(entry).namespace()));

    let now_ms = now_seconds() * 1000;
    let mut found = false;
    api.list(&path, METADATA_LIST, |pod| {
        let end = metadata_of(pod).deletion_timestamp().and_then(time::parse);
        found |= metadata_of(pod).owner_references().iter().any(is_own)
            && end.is_none_or(|end| now_ms < end.saturating_add(OVERDUE_MS));
    })?;
    Ok(found)
}
