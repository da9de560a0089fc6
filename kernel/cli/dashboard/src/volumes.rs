//! The data that nodes keep of deleted volumes.
use anyhow::Result;
use sampan_api::rpc;
use sampan_session::{Session, failure};
use serde_json::{Value, json};

/// Returns the `volumes` of a namespace, or with an empty one of all, and the `silentNodes`. Null if the user is no administrator.
pub async fn kept(namespace: &str, session: &Session) -> Result<Value> {
    let request = rpc::MeasureVolumesRequest { only_deleted: true };
    let found = match session.once(session.volumes().measure(request)).await {
        Err(error) if failure::is_forbidden(&error) => return Ok(Value::Null),
        found => found?,
    };

    let is_wanted = |volume: &&rpc::DeletedVolume| namespace.is_empty() || volume.namespace == namespace;
    let volumes = found.deleted.iter().filter(is_wanted).map(|volume| {
        json!({"namespace": volume.namespace, "claim": volume.claim, "node": volume.node, "diskBytes": volume.disk_bytes,
            "deleted": volume.deleted, "expires": volume.expires})
    });
    let silent = found.problems.iter().map(|problem| problem.node.as_str());
    Ok(json!({"volumes": Value::from_iter(volumes), "silentNodes": Value::from_iter(silent)}))
}
