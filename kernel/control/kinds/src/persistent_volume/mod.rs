//! PersistentVolumes.
#[cfg(test)]
pub(crate) mod tests;

use crate::{Causes, Document, FieldValue, Request, Strategy, pod::volumes::export, volume};
use sampan_api::{
    ApiError, Selection, plugin, storage,
    views::{
        CSIPersistentVolumeSource, List, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume,
        PersistentVolumeSpec, PluginSpec, SecretReference, VolumeModification,
    },
};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;
use serde_json::Value;

const OPERATORS: [&str; 6] = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];

/// The fields of the source `csi` that name a Secret.
const SECRETS: [&str; 5] = [
    CSIPersistentVolumeSource::CONTROLLER_EXPAND_SECRET_REF.name,
    CSIPersistentVolumeSource::CONTROLLER_PUBLISH_SECRET_REF.name,
    CSIPersistentVolumeSource::NODE_EXPAND_SECRET_REF.name,
    CSIPersistentVolumeSource::NODE_PUBLISH_SECRET_REF.name,
    CSIPersistentVolumeSource::NODE_STAGE_SECRET_REF.name,
];

pub(crate) const VOLUME: Strategy = Strategy {
    kinds: &["PersistentVolume"],
    validate,
    validate_client: |_, volume, causes| {
        let has_others = volume.get(PersistentVolume::SPEC).capacity().len() > 1;
        causes.add_if(has_others, "spec.capacity", "can have only storage");
    },
    prepare_creation,
    prepare: volume::take_annotated_class,
    admit,
    columns: &[
        NAME,
        standard("CAPACITY", |o, _| {
            volume::size_of(PersistentVolume::new(o).spec().capacity())
                .text()
                .to_owned()
        }),
        standard("ACCESS MODES", |o, _| volume::access_modes(&o[PersistentVolume::SPEC])),
        standard("RECLAIM POLICY", |o, _| {
            o[PersistentVolume::SPEC][PersistentVolumeSpec::PERSISTENT_VOLUME_RECLAIM_POLICY]
                .text()
                .to_owned()
        }),
        volume::STATUS,
        standard("CLAIM", |o, _| claim_of(o)),
        volume::CLASS,
        volume::ATTRIBUTES,
        standard("REASON", |o, _| PersistentVolume::new(o).status().reason().to_owned()),
        AGE,
        volume::MODE,
        volume::NODE,
    ],
    ..Strategy::DEFAULT
};

fn validate(volume: &Document, causes: &mut Causes) {
    let spec = volume.get(PersistentVolume::SPEC);
    volume::modes("spec", spec.json(), causes);
    volume::size("spec.capacity", spec.capacity().json(), causes);
    volume::keep_time(volume, causes);

    export("spec", spec.nfs().json(), causes);
    if spec.host_path().is_set() {
        directory("spec.hostPath.path", spec.host_path().path(), spec, causes);
    }
    if spec.local().is_set() {
        directory("spec.local.path", spec.local().path(), spec, causes);
    }
    if spec.local().is_set() || spec.node_affinity().is_set() {
        node_affinity(spec.node_affinity().required().node_selector_terms(), causes);
    }

    let has_driver = storage::has_driver(&volume.to_object());
    let can_be_block = !has_driver && (spec.csi().is_set() || spec.local().is_set());
    if spec.volume_mode() == PersistentVolumeSpec::VOLUME_MODE_BLOCK && !can_be_block {
        causes.add(
            "spec.volumeMode",
            "only a local volume or that of a CSI driver can be a block device",
        );
    }

    if has_driver {
        of_plugin(spec.csi(), &volume.metadata.name, causes);
    } else if spec.csi().is_set() {
        of_csi_driver(spec.csi(), causes);
    }
}

/// Checks a volume that is a directory of a node.
fn directory(field: &str, path: &str, spec: PersistentVolumeSpec<'_>, causes: &mut Causes) {
    if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
        causes.add(field, "must be absolute and without \"..\"");
    }
    if !spec.mount_options().json()[0].is_null() {
        let message = "a directory keeps the options of its file system: set them on the node";
        causes.add("spec.mountOptions", message);
    }
}

fn of_plugin(csi: CSIPersistentVolumeSource<'_>, name: &str, causes: &mut Causes) {
    causes.name("spec.csi.driver", csi.driver());

    // The handle names the data, so this rule keeps two volumes from sharing it.
    if csi.json()[CSIPersistentVolumeSource::VOLUME_HANDLE] != name {
        causes.add("spec.csi.volumeHandle", "must be the volume's name");
    }
    if !csi.fs_type().is_empty() {
        causes.add(
            "spec.csi.fsType",
            "a storage plugin chooses it: set fsType in volumeAttributes",
        );
    }

    for (field, _) in secrets(csi) {
        causes.add(
            format!("spec.csi.{field}"),
            "storage plugins get no Secrets: leave it out",
        );
    }
}

fn of_csi_driver(csi: CSIPersistentVolumeSource<'_>, causes: &mut Causes) {
    causes.driver_name("spec.csi.driver", &csi.json()[CSIPersistentVolumeSource::DRIVER]);
    for (field, secret) in secrets(csi) {
        causes.name(format_args!("spec.csi.{field}.namespace"), secret.namespace());
        causes.name(format_args!("spec.csi.{field}.name"), secret.name());
    }
}

/// Returns the Secrets that a source names, each with its field.
fn secrets(csi: CSIPersistentVolumeSource<'_>) -> impl Iterator<Item = (&'static str, SecretReference<'_>)> {
    let all = SECRETS.map(|field| (field, SecretReference::new(&csi.json()[field])));
    all.into_iter().filter(|(_, secret)| secret.is_set())
}

fn node_affinity(terms: List<'_, NodeSelectorTerm<'_>>, causes: &mut Causes) {
    const AT: &str = "spec.nodeAffinity.required.nodeSelectorTerms";
    if terms.json()[0].is_null() {
        causes.add(AT, "required: the nodes that have the volume");
    }

    for (number, term) in terms.iter().enumerate() {
        let lists = [
            ("matchExpressions", term.match_expressions()),
            ("matchFields", term.match_fields()),
        ];
        if lists.iter().all(|(_, rules)| rules.json()[0].is_null()) {
            causes.add(format!("{AT}[{number}]"), "required: matchExpressions or matchFields");
        }

        for (field, rules) in lists {
            for (index, rule) in rules.json().indexed() {
                let at = format!("{AT}[{number}].{field}[{index}]");
                causes.required_one_of(
                    format_args!("{at}.operator"),
                    &rule[NodeSelectorRequirement::OPERATOR],
                    &OPERATORS,
                );
                if field == "matchFields" {
                    causes.required_one_of(
                        format_args!("{at}.key"),
                        &rule[NodeSelectorRequirement::KEY],
                        &["metadata.name"],
                    );
                }
            }
        }
    }
}

/// A manifest may be an export of another volume, so the controller's requests to nodes are removed.
fn prepare_creation(volume: &mut Document) {
    for request in [storage::MOVE_TO, storage::MODIFY_TO, storage::DELETE_DATA] {
        volume.metadata.annotations.remove(request);
    }
    volume::prepare_creation(volume, "kubernetes.io/pv-protection");
}

fn admit(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let Some(stored) = request.stored else {
        return check_node_label(next, request.state);
    };

    let once = [
        PersistentVolumeSpec::NODE_AFFINITY.name,
        PersistentVolumeSpec::VOLUME_MODE.name,
    ];
    let mut causes = volume::changes(stored, next, fixed_fields(stored, next), &once);
    volume::keep_node(stored, next, &mut causes);
    volume::conclude(stored, next, request.state, causes)
}

/// Returns the fields of the spec that this update may not change.
fn fixed_fields(stored: &Document, next: &Document) -> &'static [&'static str] {
    const CSI: &str = PersistentVolumeSpec::CSI.name;
    const HOST_PATH: &str = PersistentVolumeSpec::HOST_PATH.name;
    const LOCAL: &str = PersistentVolumeSpec::LOCAL.name;
    const NFS: &str = PersistentVolumeSpec::NFS.name;
    const ATTRIBUTES_CLASS: &str = PersistentVolumeSpec::VOLUME_ATTRIBUTES_CLASS_NAME.name;

    let csi = stored.get(PersistentVolume::SPEC).csi();
    if is_agreed(stored, next) {
        &[HOST_PATH, LOCAL, NFS]
    } else if csi.json().is_object() && !stored.metadata.labels.contains_key(storage::NODE_LABEL) {
        // The resizer of a CSI driver sets the VolumeAttributesClass.
        &[CSI]
    } else {
        &[CSI, HOST_PATH, LOCAL, NFS, ATTRIBUTES_CLASS]
    }
}

/// Checks that the volume of a storage plugin names its node.
fn check_node_label(volume: &Document, state: &Snapshot) -> Result<(), ApiError> {
    if volume.metadata.labels.contains_key(storage::NODE_LABEL) {
        return Ok(());
    }

    let driver = &volume.get(PersistentVolume::SPEC).csi().json()[CSIPersistentVolumeSource::DRIVER];
    let is_driver = |spec: Value| PluginSpec::new(&spec).world() == "storage" && spec[PluginSpec::SLOT] == *driver;
    let plugins = Selection::of(plugin::RESOURCE);
    if !state.list(&plugins).any(|(_, one)| is_driver(one.field_value("spec"))) {
        return Ok(());
    }

    let message = format!("required: {}, with the node that has the data", storage::NODE_LABEL);
    Err(volume.invalid("metadata.labels", message))
}

/// Returns whether a volume gets exactly the class and the parameters that its node has agreed to.
fn is_agreed(before: &Document, after: &Document) -> bool {
    let target = before.metadata.annotations.get(storage::MODIFY_TO).map(String::as_str);
    let target: Value = serde_json::from_str(target.unwrap_or_default()).unwrap_or_default();
    let Some(class) = target["class"].as_str() else {
        return false;
    };

    let report = before.get(PersistentVolume::STATUS).modification();
    if report.json()[VolumeModification::CLASS] != class || report.has(VolumeModification::ERROR) {
        return false;
    }

    let mut csi = before.get(PersistentVolume::SPEC).csi().json().clone();
    csi[CSIPersistentVolumeSource::VOLUME_ATTRIBUTES] = target["parameters"].clone();
    let spec = after.get(PersistentVolume::SPEC);
    *spec.csi().json() == csi && spec.volume_attributes_class_name() == Some(class)
}

pub fn claim_of(volume: &Value) -> String {
    let claim = PersistentVolume::new(volume).spec().claim_ref();
    if !claim.is_set() {
        return String::new();
    }
    format!("{}/{}", claim.namespace(), claim.name())
}
