//! Rules and columns that volumes, claims, their classes and snapshots share.
use crate::{Causes, Document, FieldValue, Request, type_table::Schema};
use sampan_api::{
    ApiError, Key, storage,
    views::{
        Map, ObjectMeta, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeSpec,
        TypedLocalObjectReference, VolumeDataStatus, metadata_of,
    },
};
use sampan_printers::{
    columns::{Column, or_else, or_none, standard, wide},
    json::plain,
};
use sampan_state::Snapshot;
use serde_json::{Value, json};

/// The remedy for the change of an immutable field.
pub(crate) const CREATE_AGAIN: &str = ": delete the object and create it again";

/// The older spelling of `storageClassName`, which Kubernetes still honours and many charts use.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

pub(crate) const STATUS: Column = standard("STATUS", |o, _| phase(o).to_owned());
pub(crate) const CLASS: Column = standard("STORAGECLASS", |o, _| {
    PersistentVolume::new(o).spec().storage_class_name().to_owned()
});
pub(crate) const ATTRIBUTES: Column = standard("VOLUMEATTRIBUTESCLASS", |o, _| {
    let class = PersistentVolume::new(o).spec().volume_attributes_class_name();
    or_else(class.unwrap_or_default(), "<unset>")
});
pub(crate) const MODE: Column = wide("VOLUMEMODE", |o, _| {
    o[PersistentVolume::SPEC][PersistentVolumeSpec::VOLUME_MODE]
        .text()
        .to_owned()
});
pub(crate) const NODE: Column = wide("NODE", |o, _| {
    or_none(&plain(&metadata_of(o).labels().json()[storage::NODE_LABEL]))
});

/// Checks the spec of a claim; `at` is its position in the object.
pub(crate) fn claim_spec(at: &str, spec: &Value, causes: &mut Causes) {
    let claim = PersistentVolumeClaimSpec::new(spec);
    modes(at, spec, causes);
    size(
        &format!("{at}.resources.requests"),
        claim.resources().requests().json(),
        causes,
    );
    causes.selector(format_args!("{at}.selector"), claim.selector().json());

    for field in [
        PersistentVolumeClaimSpec::STORAGE_CLASS_NAME.name,
        PersistentVolumeClaimSpec::VOLUME_ATTRIBUTES_CLASS_NAME.name,
        PersistentVolumeClaimSpec::VOLUME_NAME.name,
    ] {
        causes.optional_name(format_args!("{at}.{field}"), &spec[field]);
    }

    data_sources(at, claim, causes);
}

fn data_sources(at: &str, claim: PersistentVolumeClaimSpec<'_>, causes: &mut Causes) {
    let source = claim.data_source();
    // Its namespace plays no part here.
    let reference = TypedLocalObjectReference::new(claim.data_source_ref().json());
    for (field, given) in [("dataSource", source), ("dataSourceRef", reference)] {
        if given.is_set() {
            data_source(&format!("{at}.{field}"), given, causes);
        }
    }

    let [of_source, of_reference] =
        [source, reference].map(|one| (one.api_group().unwrap_or_default(), one.kind(), one.name()));
    if !reference.is_set() && storage::needs_populator(source.json()) {
        // Kubernetes drops such a source, and makes an empty volume.
        let message =
            "expected a PersistentVolumeClaim or a VolumeSnapshot: name the object of a populator in dataSourceRef";
        causes.add(format!("{at}.dataSource"), message);
    } else if source.is_set() && reference.is_set() && of_source != of_reference {
        causes.add(
            format!("{at}.dataSourceRef"),
            "differs from dataSource: leave one of them out",
        );
    }
}

fn data_source(at: &str, source: TypedLocalObjectReference<'_>, causes: &mut Causes) {
    causes.name(format_args!("{at}.name"), source.name());

    let group = source.api_group().unwrap_or_default();
    if !group.is_empty() {
        causes.name(format_args!("{at}.apiGroup"), group);
        causes.required(at, source.json(), &[TypedLocalObjectReference::KIND.name]);
    } else if source.kind() != "PersistentVolumeClaim" {
        let message = "must be 'PersistentVolumeClaim' when referencing the default apiGroup: a VolumeSnapshot has the apiGroup \
                       snapshot.storage.k8s.io";
        causes.add(at, message);
    }
}

pub(crate) fn modes(at: &str, spec: &Value, causes: &mut Causes) {
    let field = format!("{at}.accessModes");
    let modes = storage::access_modes(spec);
    if modes.is_empty() {
        let known = Schema::get().values("PersistentVolumeSpec", PersistentVolumeSpec::ACCESS_MODES.name);
        causes.add(field, format!("required: at least one of {}", known.join(", ")));
    } else if modes.len() > 1 && modes.contains(&PersistentVolumeSpec::ACCESS_MODES_READ_WRITE_ONCE_POD) {
        causes.add(field, "may not use ReadWriteOncePod with other access modes");
    }
}

pub(crate) fn size(at: &str, resources: &Value, causes: &mut Causes) {
    if storage::bytes(resources).is_none_or(|bytes| bytes == 0) {
        causes.add(format!("{at}.storage"), "required: a size above 0, such as 10Gi");
    }
}

/// Gives a new volume or claim without a class that of [`CLASS_ANNOTATION`]. A later write of the same manifest keeps it.
pub(crate) fn take_annotated_class(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let Some(class) = next.metadata.annotations.get(CLASS_ANNOTATION).cloned() else {
        return Ok(());
    };

    let spec = next.get(PersistentVolumeClaim::SPEC);
    let stored = request.stored.map(|stored| stored.get(PersistentVolumeClaim::SPEC));
    if spec.json().is_object()
        && !spec.has(PersistentVolumeClaimSpec::STORAGE_CLASS_NAME)
        && stored.is_none_or(|stored| stored.storage_class_name() == Some(&class))
    {
        next.set_in_spec(PersistentVolumeClaimSpec::STORAGE_CLASS_NAME.name, class.into());
    }
    Ok(())
}

/// Gives a new volume or claim its phase, and the finalizer that keeps it while it is used.
pub(crate) fn prepare_creation(object: &mut Document, finalizer: &str) {
    if !object.metadata.finalizers.iter().any(|known| known == finalizer) {
        object.metadata.finalizers.push(finalizer.to_owned());
    }
    object.set("status", json!({"phase": "Pending"}));
}

/// Checks the time for which the data of a deleted volume is kept, on a volume or a class.
pub(crate) fn keep_time(object: &Document, causes: &mut Causes) {
    let seconds = object.metadata.annotations.get(storage::KEEP_DELETED);
    if seconds.is_some_and(|seconds| seconds.parse::<u32>().is_err()) {
        causes.add(
            format!("metadata.annotations[{}]", storage::KEEP_DELETED),
            "must be a number of seconds, such as \"86400\", or \"0\" to erase at once",
        );
    }
}

/// Returns the changes of the fields of the spec that never change, and of those that can be set `once`.
pub(crate) fn changes(stored: &Document, next: &Document, fixed: &[&str], once: &[&str]) -> Causes {
    let mut causes = Causes::default();
    for field in fixed.iter().chain(once) {
        let old = &stored.get(PersistentVolume::SPEC).json()[field];
        let was_unset = old.is_null() || (*field == PersistentVolumeClaimSpec::VOLUME_NAME.name && old == "");
        if *old != next.get(PersistentVolume::SPEC).json()[field] && !(was_unset && once.contains(field)) {
            causes.immutable(format_args!("spec.{field}"), CREATE_AGAIN);
        }
    }
    causes
}

/// Checks that an object keeps the label with the node of its data.
pub(crate) fn keep_node(stored: &Document, next: &Document, causes: &mut Causes) {
    let [old, new] = [stored, next].map(|object| object.metadata.labels.get(storage::NODE_LABEL));
    if old.is_some() && old != new && !(new.is_some() && storage::is_remote(&stored.to_object())) {
        let message = format!(
            "{} is immutable: `sampan volume move` moves the data",
            storage::NODE_LABEL
        );
        causes.add("metadata.labels", message);
    }
}

/// Ends the check of an update with that of a new request to move the object's data.
pub(crate) fn conclude(
    stored: &Document,
    next: &Document,
    state: &Snapshot,
    mut causes: Causes,
) -> Result<(), ApiError> {
    let [old, new] = [stored, next].map(|object| object.metadata.annotations.get(storage::MOVE_TO));
    if let Some(message) = new
        .filter(|_| old != new)
        .and_then(|target| why_not_move(stored, target, state))
    {
        causes.add(format!("metadata.annotations.{}", storage::MOVE_TO), message);
    }
    causes.conclude(stored)
}

/// Returns why an object's data cannot move to the node `target`.
fn why_not_move(volume: &Document, target: &str, state: &Snapshot) -> Option<String> {
    let spec = volume.get(PersistentVolume::SPEC);
    let data = volume.get(PersistentVolume::STATUS).data();
    if !spec.csi().is_set() || !data.json()[VolumeDataStatus::BYTES].is_u64() {
        let why = "only a PersistentVolume whose data a driver has created can move: export its files, and import them \
                   into another claim";
        return Some(why.to_owned());
    }
    if storage::is_remote(&volume.to_object()) {
        return Some("the volume is on a file server, so pods on other nodes can use it without a move".to_owned());
    }

    let Some(node) = state.get(&Key::new("nodes", "", target)) else {
        return Some(format!("there is no node \"{target}\": `sampan get nodes` lists them"));
    };
    let class = state.get(&Key::new(storage::CLASSES, "", spec.storage_class_name()))?;
    let is_outside = !storage::Topology::of_class(&class).contains(&node);
    is_outside.then(|| format!("the node {target} is not within the allowedTopologies of the volume's class"))
}

/// Returns the quantity `storage` of a capacity; null if there is none.
pub(crate) fn size_of<'a>(capacity: Map<'a, &'a Value>) -> &'a Value {
    &capacity.json()["storage"]
}

pub fn phase(object: &Value) -> &str {
    let object = PersistentVolume::new(object);
    if object.metadata().has(ObjectMeta::DELETION_TIMESTAMP) {
        "Terminating"
    } else {
        object.status().phase()
    }
}

/// Formats the access modes of a spec or status: `RWO,ROX`.
pub fn access_modes(of: &Value) -> String {
    let initials = |mode: &str| mode.replace("Many", "X").replace(char::is_lowercase, "");
    storage::access_modes(of)
        .into_iter()
        .map(initials)
        .collect::<Vec<_>>()
        .join(",")
}
