//! PersistentVolumeClaims. The rules of their spec are in `volume.rs`, since templates have them, too.
use crate::{Document, FieldValue, Request, Strategy, default_class, volume};
use sampan_api::{ApiError, Key, Reason, storage};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;

pub(crate) const CLAIM: Strategy = Strategy {
    kinds: &["PersistentVolumeClaim"],
    validate: |claim, causes| volume::claim_spec("spec", &claim["spec"], causes),
    prepare_creation: |claim| volume::prepare_creation(claim, "kubernetes.io/pvc-protection"),
    warn,
    prepare,
    check_immutable: |stored, next, causes| {
        let [had, has] = [stored, next].map(|claim| {
            let resources = &claim["spec"]["resources"];
            let others = resources["requests"].entries().filter(|(name, _)| *name != "storage");
            (&resources["limits"], Vec::from_iter(others))
        });
        if had != has {
            causes.immutable("spec.resources", ", apart from the requested storage");
        }
    },
    admit,
    columns: &[
        NAME,
        volume::STATUS,
        standard("VOLUME", |o, _| o["spec"]["volumeName"].text().to_owned()),
        standard("CAPACITY", |o, _| o["status"]["capacity"]["storage"].text().to_owned()),
        standard("ACCESS MODES", |o, _| volume::access_modes(&o["status"])),
        volume::CLASS,
        volume::ATTRIBUTES,
        AGE,
        volume::MODE,
    ],
    ..Strategy::DEFAULT
};

fn warn(claim: &Document, warnings: &mut Vec<String>) {
    let source = &claim["spec"]["dataSourceRef"];
    if source["apiGroup"] == "snapshot.storage.k8s.io" && storage::needs_populator(source) {
        warnings.push(format!(
            "spec.dataSourceRef.kind: the claim waits for a populator of {}: write VolumeSnapshot to restore a snapshot",
            source["kind"]
        ));
    }
}

/// Copies the data source to its other field, since populators read one field, and older provisioners only the other.
fn prepare(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    for (field, other) in [("dataSource", "dataSourceRef"), ("dataSourceRef", "dataSource")] {
        let (true, Some(given)) = (next["spec"][field].is_null(), next["spec"][other].as_object()) else {
            continue;
        };
        if let Some(stored) = request.stored {
            next.set_in_spec(field, stored["spec"][field].clone());
        } else {
            let mut copy = given.clone();
            copy.remove("namespace");
            next.set_in_spec(field, copy.into());
        }
    }
    volume::take_annotated_class(request, next)
}

fn admit(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let state = request.state;
    let Some(stored) = request.stored else {
        set_default_class(next, state);
        return Ok(());
    };
    let fixed = [
        "spec.accessModes",
        "spec.selector",
        "spec.dataSource",
        "spec.dataSourceRef",
    ];
    let mut causes = volume::changes(
        stored,
        next,
        &fixed,
        &["spec.storageClassName", "spec.volumeMode", "spec.volumeName"],
    );
    if let Some(message) = why_not_modify(stored, next, state) {
        causes.add(volume::ATTRIBUTES_CLASS, message);
    }
    volume::keep_node(stored, next, &mut causes);
    let [old, new] = [stored, &*next].map(|claim| storage::bytes(&claim["spec"]["resources"]["requests"]));
    if old != new {
        match why_not_resize(stored, new, state) {
            Some(message) => causes.add("spec.resources.requests.storage", message),
            None => require_expansion(request.key, stored, state)?,
        }
    }
    volume::conclude(stored, next, state, causes)
}

fn set_default_class(claim: &mut Document, state: &Snapshot) {
    let spec = &claim["spec"];
    if spec.is_object()
        && spec["storageClassName"].is_null()
        && let Some(class) = default_class::name(storage::CLASSES, storage::DEFAULT_CLASS, state)
    {
        claim.set_in_spec("storageClassName", class.into());
    }
}

/// Returns why a claim cannot get another VolumeAttributesClass.
fn why_not_modify(before: &Document, after: &Document, state: &Snapshot) -> Option<&'static str> {
    let [old, new] = [before, after].map(|claim| claim["spec"]["volumeAttributesClassName"].text());
    if old == new {
        return None;
    }
    let name = before["spec"]["volumeName"].text();
    let volume = state.get(&Key::new(storage::VOLUMES, "", name));
    let spec = volume.map(|volume| volume.field_value("spec")).unwrap_or_default();
    if before["status"]["phase"] != "Bound" || spec["csi"].is_null() {
        Some("can change only while the claim is bound to the volume of a driver")
    } else if new.is_empty() && !spec["volumeAttributesClassName"].text().is_empty() {
        Some("a volume keeps its parameters: name another class")
    } else {
        None
    }
}

/// Returns why a claim cannot request this size. It may be lower than the last one, so that a failed expansion can be taken back.
fn why_not_resize(claim: &Document, bytes: Option<u64>, state: &Snapshot) -> Option<String> {
    let (spec, status) = (&claim["spec"], &claim["status"]);
    if status["phase"] != "Bound" {
        return Some("only a bound claim can be resized: delete the claim and create it again".to_owned());
    }
    if bytes < storage::bytes(&status["capacity"]) {
        let capacity = &status["capacity"]["storage"];
        return Some(format!(
            "is less than the capacity {capacity}: volumes cannot shrink; copy the data to a smaller claim"
        ));
    }
    let volume = state.get(&Key::new(storage::VOLUMES, "", spec["volumeName"].text()));
    if volume.is_none_or(|volume| volume.field_value("spec")["csi"].is_null()) {
        return Some("only the volume of a driver can be expanded".to_owned());
    }
    None
}

/// Clients tell a class that cannot expand by the status 403.
fn require_expansion(key: &Key, claim: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let class = state.get(&Key::new(
        storage::CLASSES,
        "",
        claim["spec"]["storageClassName"].text(),
    ));
    if class.is_some_and(|class| class.field_value("allowVolumeExpansion") == true) {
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
