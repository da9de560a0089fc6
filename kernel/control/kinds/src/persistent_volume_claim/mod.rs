//! PersistentVolumeClaims. The rules of their spec are in `volume.rs`, since templates have them, too.
use crate::{Causes, Document, FieldValue, Request, Strategy, default_class, volume};
use sampan_api::{
    ApiError, Key, Reason, storage,
    views::{
        PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeSpec, StorageClass, TypedObjectReference,
    },
};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;
use serde_json::Value;

pub(crate) const CLAIM: Strategy = Strategy {
    kinds: &["PersistentVolumeClaim"],
    validate: |claim, causes| volume::claim_spec("spec", claim.get(PersistentVolumeClaim::SPEC).json(), causes),
    prepare_creation: |claim| volume::prepare_creation(claim, "kubernetes.io/pvc-protection"),
    warn,
    prepare,
    check_immutable,
    admit,
    columns: &[
        NAME,
        volume::STATUS,
        standard("VOLUME", |o, _| {
            PersistentVolumeClaim::new(o).spec().volume_name().to_owned()
        }),
        standard("CAPACITY", |o, _| {
            volume::size_of(PersistentVolumeClaim::new(o).status().capacity())
                .text()
                .to_owned()
        }),
        standard("ACCESS MODES", |o, _| {
            volume::access_modes(&o[PersistentVolumeClaim::STATUS])
        }),
        volume::CLASS,
        volume::ATTRIBUTES,
        AGE,
        volume::MODE,
    ],
    ..Strategy::DEFAULT
};

fn warn(claim: &Document, warnings: &mut Vec<String>) {
    let source = claim.get(PersistentVolumeClaim::SPEC).data_source_ref();
    if source.api_group() == Some("snapshot.storage.k8s.io") && storage::needs_populator(source.json()) {
        warnings.push(format!(
            "spec.dataSourceRef.kind: the claim waits for a populator of {}: write VolumeSnapshot to restore a snapshot",
            source.json()[TypedObjectReference::KIND]
        ));
    }
}

/// Copies the data source to its other field, since populators read one field, and older provisioners only the other.
fn prepare(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    const SOURCE: &str = PersistentVolumeClaimSpec::DATA_SOURCE.name;
    const REFERENCE: &str = PersistentVolumeClaimSpec::DATA_SOURCE_REF.name;

    for (field, other) in [(SOURCE, REFERENCE), (REFERENCE, SOURCE)] {
        let spec = next.get(PersistentVolumeClaim::SPEC).json();
        let Some(given) = spec[other].as_object().filter(|_| spec[field].is_null()) else {
            continue;
        };

        if let Some(stored) = request.stored {
            next.set_in_spec(field, stored.get(PersistentVolumeClaim::SPEC).json()[field].clone());
        } else {
            let mut copy = given.clone();
            copy.remove(TypedObjectReference::NAMESPACE.name);
            next.set_in_spec(field, copy.into());
        }
    }

    volume::take_annotated_class(request, next)
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    let [had, has] = [stored, next].map(|claim| {
        let resources = claim.get(PersistentVolumeClaim::SPEC).resources();
        let others = resources.requests().iter().filter(|(name, _)| *name != "storage");
        (resources.limits(), Vec::from_iter(others))
    });
    if had != has {
        causes.immutable("spec.resources", ", apart from the requested storage");
    }
}

fn admit(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let state = request.state;
    let Some(stored) = request.stored else {
        set_default_class(next, state);
        return Ok(());
    };

    let fixed = [
        PersistentVolumeClaimSpec::ACCESS_MODES.name,
        PersistentVolumeClaimSpec::SELECTOR.name,
        PersistentVolumeClaimSpec::DATA_SOURCE.name,
        PersistentVolumeClaimSpec::DATA_SOURCE_REF.name,
    ];
    let once = [
        PersistentVolumeClaimSpec::STORAGE_CLASS_NAME.name,
        PersistentVolumeClaimSpec::VOLUME_MODE.name,
        PersistentVolumeClaimSpec::VOLUME_NAME.name,
    ];
    let mut causes = volume::changes(stored, next, &fixed, &once);
    if let Some(message) = why_not_modify(stored, next, state) {
        causes.add("spec.volumeAttributesClassName", message);
    }
    volume::keep_node(stored, next, &mut causes);

    let requested =
        |claim: &Document| storage::bytes(claim.get(PersistentVolumeClaim::SPEC).resources().requests().json());
    let bytes = requested(next);
    if requested(stored) != bytes {
        match why_not_resize(stored, bytes, state) {
            Some(message) => causes.add("spec.resources.requests.storage", message),
            None => require_expansion(request.key, stored, state)?,
        }
    }

    volume::conclude(stored, next, state, causes)
}

fn set_default_class(claim: &mut Document, state: &Snapshot) {
    let spec = claim.get(PersistentVolumeClaim::SPEC);
    if spec.json().is_object()
        && !spec.has(PersistentVolumeClaimSpec::STORAGE_CLASS_NAME)
        && let Some(class) = default_class::name(storage::CLASSES, storage::DEFAULT_CLASS, state)
    {
        claim.set_in_spec(PersistentVolumeClaimSpec::STORAGE_CLASS_NAME.name, class.into());
    }
}

/// Returns the spec of the volume that a claim names; null if there is none.
fn volume_spec(claim: &Document, state: &Snapshot) -> Value {
    let name = claim.get(PersistentVolumeClaim::SPEC).volume_name();
    let volume = state.get(&Key::new(storage::VOLUMES, "", name));
    volume.map(|volume| volume.field_value("spec")).unwrap_or_default()
}

/// Returns why a claim cannot get another VolumeAttributesClass.
fn why_not_modify(before: &Document, after: &Document, state: &Snapshot) -> Option<&'static str> {
    let specs = [before, after].map(|claim| claim.get(PersistentVolumeClaim::SPEC));
    let [old, new] = specs.map(|spec| spec.volume_attributes_class_name().unwrap_or_default());
    if old == new {
        return None;
    }

    let volume = volume_spec(before, state);
    let volume = PersistentVolumeSpec::new(&volume);
    if before.get(PersistentVolumeClaim::STATUS).phase() != "Bound" || !volume.csi().is_set() {
        Some("can change only while the claim is bound to the volume of a driver")
    } else if new.is_empty() && !volume.volume_attributes_class_name().unwrap_or_default().is_empty() {
        Some("a volume keeps its parameters: name another class")
    } else {
        None
    }
}

/// Returns why a claim cannot request this size. It may be lower than the last one, so that a failed expansion can be taken back.
fn why_not_resize(claim: &Document, bytes: Option<u64>, state: &Snapshot) -> Option<String> {
    let status = claim.get(PersistentVolumeClaim::STATUS);
    if status.phase() != "Bound" {
        return Some("only a bound claim can be resized: delete the claim and create it again".to_owned());
    }

    if bytes < storage::bytes(status.capacity().json()) {
        let capacity = volume::size_of(status.capacity());
        return Some(format!(
            "is less than the capacity {capacity}: volumes cannot shrink; copy the data to a smaller claim"
        ));
    }

    let has_driver = PersistentVolumeSpec::new(&volume_spec(claim, state)).csi().is_set();
    (!has_driver).then(|| "only the volume of a driver can be expanded".to_owned())
}

/// Clients tell a class that cannot expand by the status 403.
fn require_expansion(key: &Key, claim: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let name = claim
        .get(PersistentVolumeClaim::SPEC)
        .storage_class_name()
        .unwrap_or_default();
    let class = state.get(&Key::new(storage::CLASSES, "", name));
    if class.is_some_and(|class| class.field_value(StorageClass::ALLOW_VOLUME_EXPANSION.name) == true) {
        return Ok(());
    }

    let why = "the claim's StorageClass does not allow expansion: set its allowVolumeExpansion";
    Err(ApiError::new(Reason::Forbidden, format!("{key} is forbidden: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        persistent_volume::tests::wrong,
        testing::{cluster, with},
    };
    use serde_json::json;

    #[test]
    fn a_misspelled_kind_of_snapshot_gets_a_warning() {
        for (kind, count) in [("VolumeSnapshot", 0), ("Snapshot", 1)] {
            let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "a"},
                "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
                    "dataSourceRef": {"apiGroup": "snapshot.storage.k8s.io", "kind": kind, "name": "s"}}});
            let (_, warnings) = crate::validate::manifest(claim.to_string().as_bytes()).unwrap();
            assert_eq!(warnings.len(), count, "{warnings:?}");
        }
    }

    #[test]
    fn a_class_that_cannot_expand_forbids_it() {
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": {"storageClassName": "a"}});
        let (key, claim) = (
            Key::new("persistentvolumeclaims", "b", "c"),
            Document::from_value(claim).unwrap(),
        );
        let reason = |allows: bool| {
            let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "a"},
                "allowVolumeExpansion": allows});
            require_expansion(&key, &claim, &with(&cluster(), &class)).map_err(|error| error.reason)
        };
        assert_eq!([true, false].map(reason), [Ok(()), Err(Reason::Forbidden)]);
    }

    #[test]
    fn a_claim_has_a_size_and_access_modes_that_agree() {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        for (field, value, expected) in [
            ("storageClassName", json!(""), ""),
            ("accessModes", json!([]), "spec.accessModes"),
            (
                "accessModes",
                json!(["ReadWriteOncePod", "ReadOnlyMany"]),
                "spec.accessModes",
            ),
            (
                "resources",
                json!({"requests": {"storage": "-1"}}),
                "spec.resources.requests.storage",
            ),
            ("volumeMode", json!("Block"), ""),
            ("volumeMode", json!("Tape"), "spec.volumeMode"),
            ("dataSource", json!({"kind": "Secret", "name": "s"}), "spec.dataSource"),
            (
                "dataSource",
                json!({"apiGroup": "a.example", "kind": "Backup", "name": "s"}),
                "spec.dataSource",
            ),
            (
                "dataSourceRef",
                json!({"apiGroup": "a.example", "kind": "Backup", "name": "s"}),
                "",
            ),
        ] {
            assert_eq!(wrong("PersistentVolumeClaim", spec.clone(), field, value), expected);
        }
    }
}
