//! Warnings about objects that the servers store, but that nothing in Sampan acts on.
use sampan_api::{Object, runtime_class::Handler, storage};

/// Returns the warning for a write of an object.
pub fn warning(object: &Object) -> Option<String> {
    let kind = object.kind.as_str();
    let lack = match (object.api_version.as_str(), kind) {
        ("storage.k8s.io/v1", "CSIDriver" | "CSINode" | "VolumeAttachment") => {
            "nodes call no CSI drivers: volumes come from plugins of the world storage"
        }
        ("storage.k8s.io/v1", "CSIStorageCapacity") => "the scheduler uses the free space that nodes report instead",
        ("resource.k8s.io/v1", _) => "Sampan allocates no devices, and refuses pods with resourceClaims",
        ("v1" | "apps/v1" | "batch/v1", _) if has_csi_volume(object) => {
            return Some(
                "pods with a volume of a CSI driver will not start: use a claim of a storage plugin".to_owned(),
            );
        }
        ("node.k8s.io/v1", "RuntimeClass") => {
            let error = Handler::named(object.field_value("handler").as_str()?).err()?;
            return Some(format!("pods of this RuntimeClass will not start: {error}"));
        }
        _ => return None,
    };
    Some(format!("the {kind} is stored, but has no effect: {lack}"))
}

/// Returns true for a volume of a CSI driver, and for a pod or a template with one.
fn has_csi_volume(object: &Object) -> bool {
    let field = if object.kind == "PodTemplate" {
        "template"
    } else {
        "spec"
    };
    // Most objects have none, and are not parsed.
    if !object.may_mention(field, "csi") {
        return false;
    }
    let value = object.field_value(field);
    let pods = ["", "/spec", "/template/spec", "/jobTemplate/spec/template/spec"];
    let volumes = pods.iter().find_map(|pod| value.pointer(pod)?["volumes"].as_array());
    volumes.into_iter().flatten().any(|volume| volume["csi"].is_object())
        || (value["csi"].is_object() && !storage::has_driver(object))
}
