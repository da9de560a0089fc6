//! Warnings about objects that the servers store, but that nothing in Sampan acts on.
use sampan_api::{Object, runtime_class::Handler};

/// Returns the warning for a write of an object.
pub fn warning(object: &Object) -> Option<String> {
    let kind = object.kind.as_str();
    let lack = match (object.api_version.as_str(), kind) {
        ("storage.k8s.io/v1", "CSIDriver" | "CSINode" | "VolumeAttachment") => {
            "nodes call no CSI drivers: volumes come from plugins of the world storage"
        }
        ("storage.k8s.io/v1", "CSIStorageCapacity") => "the scheduler uses the free space that nodes report instead",
        ("resource.k8s.io/v1", _) => "Sampan allocates no devices, and refuses pods with resourceClaims",
        ("node.k8s.io/v1", "RuntimeClass") => {
            let error = Handler::named(object.field_value("handler").as_str()?).err()?;
            return Some(format!("pods of this RuntimeClass will not start: {error}"));
        }
        _ => return None,
    };
    Some(format!("the {kind} is stored, but has no effect: {lack}"))
}
