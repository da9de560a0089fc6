//! Admission of volumes, claims, StorageClasses and snapshots: finalizers, the default class, and which changes are allowed.
use crate::features::{self, Feature};
use sampan_api::{
    ApiError, Cause, Key, Object, Selection, plugin,
    storage::{self, PodClaim, Topology},
    validate,
};
use sampan_state::Snapshot;
use serde_json::{Value, json};

const IMMUTABLE: &str = "field is immutable: delete the object and create it again";
const ATTRIBUTES_CLASS: &str = "spec.volumeAttributesClassName";

/// Gives a new volume or claim its phase, and the finalizer that keeps it while it is used. A manifest may be an
/// export of another object, so the controller's requests to nodes are removed.
pub fn as_new(object: &mut Object) {
    let finalizer = match object.kind.as_str() {
        "VolumeSnapshot" => {
            object.metadata.labels.remove(storage::NODE_LABEL);
            object.metadata.annotations.remove(storage::SOURCE);
            object.metadata.annotations.remove(storage::DELETE_DATA);
            return;
        }
        "PersistentVolume" => {
            object.metadata.annotations.remove(storage::MOVE_TO);
            object.metadata.annotations.remove(storage::MODIFY_TO);
            object.metadata.annotations.remove(storage::DELETE_DATA);
            "kubernetes.io/pv-protection"
        }
        "PersistentVolumeClaim" => "kubernetes.io/pvc-protection",
        _ => return,
    };
    if !object.metadata.finalizers.iter().any(|known| known == finalizer) {
        object.metadata.finalizers.push(finalizer.to_owned());
    }
    object.set_field("status", &json!({"phase": "Pending"}));
}

/// Completes a new claim, and checks an update.
///
/// # Errors
/// `Invalid`, with each field that may not change in this way.
pub fn check(next: &mut Object, stored: Option<&Object>, state: &Snapshot) -> Result<(), ApiError> {
    let Some(stored) = stored else {
        return check_new(next, state);
    };
    let Some((fixed, once)) = immutable_fields(&next.kind) else {
        return Ok(());
    };
    let (before, after) = (stored.to_value(), next.to_value());
    let mut causes = Vec::new();
    let mut refuse = |field: &str, message: String| {
        causes.push(Cause {
            field: field.to_owned(),
            message,
        })
    };
    for field in fixed.iter().chain(once) {
        let [old, new] = [&before, &after].map(|object| field.split('.').fold(object, |value, name| &value[name]));
        let was_unset = old.is_null() || (*field == "spec.volumeName" && old == "");
        let is_modified = || ["spec.csi", ATTRIBUTES_CLASS].contains(field) && is_agreed(&before, &after);
        if old != new && !(was_unset && once.contains(field)) && !is_modified() {
            refuse(field, IMMUTABLE.to_owned());
        }
    }
    if let Err(message) = check_attributes(&before, &after, state) {
        refuse(ATTRIBUTES_CLASS, message.to_owned());
    }
    let [old, new] = [stored, &*next].map(|object| object.metadata.labels.get(storage::NODE_LABEL));
    if old.is_some() && old != new && !(new.is_some() && storage::is_remote(stored)) {
        refuse(
            "metadata.labels",
            format!(
                "{} is immutable: `sampan volume move` moves the data",
                storage::NODE_LABEL
            ),
        );
    }
    if next.kind == "VolumeSnapshot" && data_source(stored) != data_source(next) && !names_own_volume(next, state) {
        let message =
            "only the volume of the snapshot's claim, on its node, can be the source: leave this to the cluster";
        refuse(&format!("metadata.annotations.{}", storage::SOURCE), message.to_owned());
    }
    let [old, new] = [&before, &after].map(|claim| storage::bytes(&claim["spec"]["resources"]["requests"]));
    if old != new
        && let Err(message) = check_resize(stored, new, state)
    {
        refuse("spec.resources.requests.storage", message);
    }
    let [old, new] = [stored, &*next].map(|object| object.metadata.annotations.get(storage::MOVE_TO));
    if let Some(target) = new.filter(|_| old != new) {
        features::require(state, Feature::VolumeMoves)?;
        if let Err(message) = check_move(stored, target, state) {
            refuse(&format!("metadata.annotations.{}", storage::MOVE_TO), message);
        }
    }
    validate::conclude(stored, causes)
}

/// Returns the volume that a snapshot copies, and its node.
fn data_source(snapshot: &Object) -> [Option<&String>; 2] {
    let meta = &snapshot.metadata;
    [
        meta.annotations.get(storage::SOURCE),
        meta.labels.get(storage::NODE_LABEL),
    ]
}

/// Returns whether a snapshot names the volume of its claim, and that volume's node.
fn names_own_volume(snapshot: &Object, state: &Snapshot) -> bool {
    let [name, node] = data_source(snapshot);
    let volume = name.and_then(|name| state.get(&Key::new(storage::VOLUMES, "", name)));
    volume.is_some_and(|volume| {
        let claim = volume.field_value("spec")["claimRef"].take();
        claim["namespace"] == snapshot.metadata.namespace
            && claim["name"] == snapshot.field_value("spec")["source"]["persistentVolumeClaimName"]
            && node == volume.metadata.labels.get(storage::NODE_LABEL)
    })
}

/// Returns the fields of a kind that never change, and those that can be set once.
fn immutable_fields(kind: &str) -> Option<(&'static [&'static str], &'static [&'static str])> {
    Some(match kind {
        "PersistentVolumeClaim" => (
            &[
                "spec.accessModes",
                "spec.selector",
                "spec.dataSource",
                "spec.dataSourceRef",
            ],
            &["spec.storageClassName", "spec.volumeName"],
        ),
        "PersistentVolume" => (
            &["spec.csi", "spec.hostPath", "spec.local", ATTRIBUTES_CLASS],
            &["spec.nodeAffinity"],
        ),
        "StorageClass" => (
            &["provisioner", "parameters", "reclaimPolicy", "volumeBindingMode"],
            &[],
        ),
        "VolumeAttributesClass" => (&["driverName", "parameters"], &[]),
        "VolumeSnapshot" => (&["spec.source"], &[]),
        _ => return None,
    })
}

fn check_new(object: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    match object.kind.as_str() {
        "Pod" => check_pod(object, state),
        "PersistentVolume" => check_node_label(object, state),
        "PersistentVolumeClaim" => {
            set_default_class(object, state);
            match object.field_value("spec")["volumeAttributesClassName"].as_str() {
                None | Some("") => Ok(()),
                Some(_) => features::require(state, Feature::VolumeAttributes),
            }
        }
        _ => Ok(()),
    }
}

/// Checks that the volume of a storage plugin names its node.
fn check_node_label(volume: &Object, state: &Snapshot) -> Result<(), ApiError> {
    if volume.metadata.labels.contains_key(storage::NODE_LABEL) {
        return Ok(());
    }
    let driver = volume.field_value("spec")["csi"]["driver"].clone();
    let is_driver = |spec: Value| spec["world"] == "storage" && spec["slot"] == driver;
    let plugins = Selection::of(plugin::RESOURCE);
    if !state.list(&plugins).any(|(_, one)| is_driver(one.field_value("spec"))) {
        return Ok(());
    }
    let cause = Cause {
        field: "metadata.labels".to_owned(),
        message: format!("required: {}, with the node that has the data", storage::NODE_LABEL),
    };
    Err(validate::invalid(volume, vec![cause]))
}

/// Checks that all servers understand the volumes of a new pod.
///
/// # Errors
/// As [`features::require`].
pub fn check_pod(pod: &Object, state: &Snapshot) -> Result<(), ApiError> {
    // Pods are parsed only during an upgrade.
    if features::enabled(state, Feature::ImageVolumes) {
        return Ok(());
    }
    if !PodClaim::of(pod).is_empty() {
        features::require(state, Feature::Storage)?;
    }
    let spec = pod.field_value("spec");
    if spec["volumes"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|volume| volume["image"].is_object())
    {
        features::require(state, Feature::ImageVolumes)?;
    }
    Ok(())
}

/// Returns whether a volume gets exactly the class and the parameters that its node has agreed to.
fn is_agreed(before: &Value, after: &Value) -> bool {
    let target = before["metadata"]["annotations"][storage::MODIFY_TO].as_str();
    let target: Value = serde_json::from_str(target.unwrap_or_default()).unwrap_or_default();
    let (report, mut csi) = (&before["status"]["modification"], before["spec"]["csi"].clone());
    if !target["class"].is_string() || report["class"] != target["class"] || !report["error"].is_null() {
        return false;
    }
    csi["volumeAttributes"] = target["parameters"].clone();
    after["spec"]["csi"] == csi && after["spec"]["volumeAttributesClassName"] == target["class"]
}

/// Checks a change of a claim's VolumeAttributesClass.
fn check_attributes(before: &Value, after: &Value, state: &Snapshot) -> Result<(), &'static str> {
    let [old, new] =
        [before, after].map(|claim| claim["spec"]["volumeAttributesClassName"].as_str().unwrap_or_default());
    if old == new || before["kind"] != "PersistentVolumeClaim" {
        return Ok(());
    }
    let name = before["spec"]["volumeName"].as_str().unwrap_or_default();
    let volume = state.get(&Key::new(storage::VOLUMES, "", name));
    let volume = volume.filter(|volume| storage::has_driver(volume));
    let spec = volume.map(|volume| volume.field_value("spec")).unwrap_or_default();
    if before["status"]["phase"] != "Bound" || spec.is_null() {
        Err("can change only while the claim is bound to the volume of a driver")
    } else if new.is_empty()
        && spec["volumeAttributesClassName"]
            .as_str()
            .is_some_and(|name| !name.is_empty())
    {
        Err("a volume keeps its parameters: name another class")
    } else if !features::enabled(state, Feature::VolumeAttributes) {
        Err("can change only after all servers have been upgraded")
    } else {
        Ok(())
    }
}

/// Checks the request to move an object's data to the node `target`.
fn check_move(volume: &Object, target: &str, state: &Snapshot) -> Result<(), String> {
    let spec = volume.field_value("spec");
    if spec["csi"].is_null() || !volume.field_value("status")["data"]["bytes"].is_u64() {
        return Err(
            "only a PersistentVolume whose data a driver has created can move: export its files, and import them \
                    into another claim"
                .to_owned(),
        );
    }
    if storage::is_remote(volume) {
        return Err("the volume is on a file server, so pods on other nodes can use it without a move".to_owned());
    }
    let node = state.get(&Key::new("nodes", "", target));
    let node = node.ok_or_else(|| format!("there is no node \"{target}\": `sampan get nodes` lists them"))?;
    let class = spec["storageClassName"]
        .as_str()
        .and_then(|name| state.get(&Key::new(storage::CLASSES, "", name)));
    if class.is_some_and(|class| !Topology::of_class(&class).contains(&node)) {
        return Err(format!(
            "the node {target} is not within the allowedTopologies of the volume's class"
        ));
    }
    Ok(())
}

/// Of several default classes the newest counts.
fn set_default_class(claim: &mut Object, state: &Snapshot) {
    let mut spec = claim.field_value("spec");
    let selection = Selection::of(storage::CLASSES);
    let classes = state.list(&selection).map(|(_, class)| class);
    let defaults = classes.filter(|class| {
        class
            .metadata
            .annotations
            .get(storage::DEFAULT_CLASS)
            .is_some_and(|is| is == "true")
    });
    if spec.is_object()
        && spec["storageClassName"].is_null()
        && let Some(class) =
            defaults.max_by_key(|class| (class.metadata.creation_timestamp, class.metadata.resource_version))
    {
        spec["storageClassName"] = class.metadata.name.as_str().into();
        claim.set_field("spec", &spec);
    }
}

/// Checks a claim's new request. It may be lower than the last one, so that a failed expansion can be taken back.
fn check_resize(claim: &Object, bytes: Option<u64>, state: &Snapshot) -> Result<(), String> {
    let (spec, status) = (claim.field_value("spec"), claim.field_value("status"));
    if status["phase"] != "Bound" {
        return Err("only a bound claim can be resized: delete the claim and create it again".to_owned());
    }
    if bytes < storage::bytes(&status["capacity"]) {
        let capacity = &status["capacity"]["storage"];
        return Err(format!(
            "is less than the capacity {capacity}: volumes cannot shrink; copy the data to a smaller claim"
        ));
    }
    let named = |resource, field: &str| state.get(&Key::new(resource, "", spec[field].as_str()?));
    if named(storage::VOLUMES, "volumeName").is_none_or(|volume| !storage::has_driver(&volume)) {
        return Err("only the volume of a driver can be expanded".to_owned());
    }
    if named(storage::CLASSES, "storageClassName").is_none_or(|class| class.field_value("allowVolumeExpansion") != true)
    {
        return Err("the claim's StorageClass does not allow expansion: set its allowVolumeExpansion".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exported_snapshot_does_not_keep_its_source() {
        let metadata = json!({"name": "s", "labels": {storage::NODE_LABEL: "n1"},
            "annotations": {storage::SOURCE: "pvc-1", storage::DELETE_DATA: "true"}});
        let json = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": metadata});
        let mut snapshot = Object::from_value(&json).unwrap();
        as_new(&mut snapshot);
        assert!(snapshot.metadata.labels.is_empty() && snapshot.metadata.annotations.is_empty());
    }

    #[test]
    fn a_snapshot_cannot_be_given_another_source() {
        let json = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
            "metadata": {"name": "s", "namespace": "mine"}, "spec": {"source": {"persistentVolumeClaimName": "data"}}});
        let (stored, state) = (Object::from_value(&json).unwrap(), Snapshot::default());
        let mut next = stored.clone();
        next.metadata.annotations.insert("note".to_owned(), "any".to_owned());
        check(&mut next, Some(&stored), &state).unwrap();
        next.metadata
            .annotations
            .insert(storage::SOURCE.to_owned(), "pvc-1".to_owned());
        let error = check(&mut next, Some(&stored), &state).unwrap_err();
        assert!(error.causes[0].field.ends_with(storage::SOURCE), "{error:?}");
    }
}
