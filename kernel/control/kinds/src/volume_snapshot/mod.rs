//! VolumeSnapshots.
use crate::{Causes, Document, FieldValue, Request, Strategy, volume};
use sampan_api::{
    ApiError, Key, storage,
    views::{
        ObjectReference, PersistentVolumeSpec, VolumeSnapshot, VolumeSnapshotError, VolumeSnapshotSource,
        VolumeSnapshotSpec,
    },
};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;

pub(crate) const SNAPSHOT: Strategy = Strategy {
    kinds: &["VolumeSnapshot"],
    validate,
    prepare_creation,
    prepare: keep_status,
    admit,
    columns: &[
        NAME,
        standard("READYTOUSE", |o, _| {
            (VolumeSnapshot::new(o).status().ready_to_use() == Some(true)).to_string()
        }),
        standard("SOURCEPVC", |o, _| {
            VolumeSnapshot::new(o)
                .spec()
                .source()
                .persistent_volume_claim_name()
                .to_owned()
        }),
        standard("RESTORESIZE", |o, _| {
            VolumeSnapshot::new(o).status().restore_size().text().to_owned()
        }),
        AGE,
        volume::NODE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(VolumeSnapshot::SPEC);
    let source = spec.source();
    if !source.is_set() {
        causes.add("spec.source", "required");
    }

    for (field, name) in [
        (
            VolumeSnapshotSource::PERSISTENT_VOLUME_CLAIM_NAME,
            source.persistent_volume_claim_name(),
        ),
        (
            VolumeSnapshotSource::VOLUME_SNAPSHOT_CONTENT_NAME,
            source.volume_snapshot_content_name(),
        ),
    ] {
        if source.has(field) {
            causes.name(format_args!("spec.source.{field}"), name);
        }
    }

    if spec.json()[VolumeSnapshotSpec::VOLUME_SNAPSHOT_CLASS_NAME] == "" {
        causes.add("spec.volumeSnapshotClassName", "may not be empty: leave it out");
    }
}

/// Keeps the status of a storage plugin's snapshot from Kubernetes' snapshot controller, which finds no class for it, and would
/// replace the node's report with that error. Only that controller sets the time of an error.
fn keep_status(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    if let Some(stored) = request.stored
        && stored.metadata.labels.contains_key(storage::NODE_LABEL)
        && next.get(VolumeSnapshot::STATUS).error().has(VolumeSnapshotError::TIME)
    {
        next.take_from(stored, "status");
    }
    Ok(())
}

/// A manifest may be an export of another snapshot, so the place of its data is removed.
fn prepare_creation(snapshot: &mut Document) {
    snapshot.metadata.labels.remove(storage::NODE_LABEL);
    snapshot.metadata.annotations.remove(storage::SOURCE);
    snapshot.metadata.annotations.remove(storage::DELETE_DATA);
}

fn admit(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let Some(stored) = request.stored else { return Ok(()) };
    let mut causes = volume::changes(stored, next, &[VolumeSnapshotSpec::SOURCE.name], &[]);
    volume::keep_node(stored, next, &mut causes);

    if data_source(stored) != data_source(next) && !names_own_volume(next, request.state) {
        let message =
            "only the volume of the snapshot's claim, on its node, can be the source: leave this to the cluster";
        causes.add(format!("metadata.annotations.{}", storage::SOURCE), message);
    }
    volume::conclude(stored, next, request.state, causes)
}

/// Returns the volume that a snapshot copies, and its node.
fn data_source(snapshot: &Document) -> [Option<&String>; 2] {
    let meta = &snapshot.metadata;
    [
        meta.annotations.get(storage::SOURCE),
        meta.labels.get(storage::NODE_LABEL),
    ]
}

/// Returns whether a snapshot names the volume of its claim, and that volume's node.
fn names_own_volume(snapshot: &Document, state: &Snapshot) -> bool {
    let [name, node] = data_source(snapshot);
    let volume = name.and_then(|name| state.get(&Key::new(storage::VOLUMES, "", name)));
    let source = snapshot.get(VolumeSnapshot::SPEC).source().json();

    volume.is_some_and(|volume| {
        let spec = volume.field_value("spec");
        let claim = PersistentVolumeSpec::new(&spec).claim_ref().json();
        claim[ObjectReference::NAMESPACE] == snapshot.metadata.namespace
            && claim[ObjectReference::NAME] == source[VolumeSnapshotSource::PERSISTENT_VOLUME_CLAIM_NAME]
            && node == volume.metadata.labels.get(storage::NODE_LABEL)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use serde_json::json;

    #[test]
    fn an_exported_snapshot_does_not_keep_its_source() {
        let metadata = json!({"name": "s", "labels": {storage::NODE_LABEL: "n1"},
            "annotations": {storage::SOURCE: "pvc-1", storage::DELETE_DATA: "true"}});
        let json = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": metadata});
        let mut snapshot = Document::from_value(json).unwrap();
        prepare_creation(&mut snapshot);
        assert!(snapshot.metadata.labels.is_empty() && snapshot.metadata.annotations.is_empty());
    }

    #[test]
    fn the_snapshot_controller_writes_only_the_status_of_its_own_snapshots() {
        let snapshot = |labels: &serde_json::Value, status| {
            let json = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
                "metadata": {"name": "s", "labels": labels}, "status": status});
            Document::from_value(json).unwrap()
        };
        let (key, state) = (Key::new(storage::SNAPSHOTS, "mine", "s"), Snapshot::default());
        for (labels, is_kept) in [(json!({storage::NODE_LABEL: "n1"}), true), (json!({}), false)] {
            let mut next = snapshot(&labels, json!({"error": {"time": "2026-03-01T12:00:00Z"}}));
            let stored = snapshot(&labels, json!({"data": {"bytes": 1}}));
            (SNAPSHOT.prepare)(&testing::request(&key, Some(&stored), &state), &mut next).unwrap();
            assert_eq!(next["status"]["data"].is_object(), is_kept);
        }
    }

    #[test]
    fn a_snapshot_cannot_be_given_another_source() {
        let json = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
            "metadata": {"name": "s", "namespace": "mine"}, "spec": {"source": {"persistentVolumeClaimName": "data"}}});
        let (stored, state) = (Document::from_value(json).unwrap(), Snapshot::default());
        let key = Key::new(storage::SNAPSHOTS, "mine", "s");
        let (request, mut next) = (testing::request(&key, Some(&stored), &state), stored.clone());
        next.metadata.annotations.insert("note".to_owned(), "any".to_owned());
        admit(&request, &mut next).unwrap();
        next.metadata
            .annotations
            .insert(storage::SOURCE.to_owned(), "pvc-1".to_owned());
        let error = admit(&request, &mut next).unwrap_err();
        assert!(error.causes[0].field.ends_with(storage::SOURCE), "{error:?}");
    }
}
