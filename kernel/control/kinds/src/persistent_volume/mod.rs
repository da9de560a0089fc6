//! PersistentVolumes.
#[cfg(test)]
pub(crate) mod tests;

use crate::{Causes, Document, FieldValue, Request, Strategy, pod::volumes::export, volume};
use sampan_api::{ApiError, Selection, plugin, storage};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;
use serde_json::Value;

const OPERATORS: [&str; 6] = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];

/// The fields of the source `csi` that name a Secret.
const SECRETS: [&str; 5] = [
    "controllerExpandSecretRef",
    "controllerPublishSecretRef",
    "nodeExpandSecretRef",
    "nodePublishSecretRef",
    "nodeStageSecretRef",
];

pub(crate) const VOLUME: Strategy = Strategy {
    kinds: &["PersistentVolume"],
    validate,
    validate_client: |_, volume, causes| {
        let has_others = volume["spec"]["capacity"].entries().count() > 1;
        causes.add_if(has_others, "spec.capacity", "can have only storage");
    },
    prepare_creation,
    prepare: volume::take_annotated_class,
    admit,
    columns: &[
        NAME,
        standard("CAPACITY", |o, _| o["spec"]["capacity"]["storage"].text().to_owned()),
        standard("ACCESS MODES", |o, _| volume::access_modes(&o["spec"])),
        standard("RECLAIM POLICY", |o, _| {
            o["spec"]["persistentVolumeReclaimPolicy"].text().to_owned()
        }),
        volume::STATUS,
        standard("CLAIM", |o, _| claim_of(o)),
        volume::CLASS,
        volume::ATTRIBUTES,
        standard("REASON", |o, _| o["status"]["reason"].text().to_owned()),
        AGE,
        volume::MODE,
        volume::NODE,
    ],
    ..Strategy::DEFAULT
};

fn validate(volume: &Document, causes: &mut Causes) {
    let spec = &volume["spec"];
    volume::modes("spec", spec, causes);
    volume::size("spec.capacity", &spec["capacity"], causes);
    export("spec", &spec["nfs"], causes);
    for source in ["hostPath", "local"]
        .into_iter()
        .filter(|source| !spec[source].is_null())
    {
        let path = spec[source]["path"].text();
        if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
            causes.add(format!("spec.{source}.path"), "must be absolute and without \"..\"");
        }
        if !spec["mountOptions"][0].is_null() {
            let message = "a directory keeps the options of its file system: set them on the node";
            causes.add("spec.mountOptions", message);
        }
    }
    if !spec["local"].is_null() || !spec["nodeAffinity"].is_null() {
        node_affinity(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"], causes);
    }
    let has_driver = storage::has_driver(&volume.to_object());
    if spec["volumeMode"] == "Block" && (has_driver || (spec["csi"].is_null() && spec["local"].is_null())) {
        causes.add(
            "spec.volumeMode",
            "only a local volume or that of a CSI driver can be a block device",
        );
    }
    if has_driver {
        of_plugin(volume, causes);
    } else if !spec["csi"].is_null() {
        of_csi_driver(&spec["csi"], causes);
    }
}

fn of_plugin(volume: &Document, causes: &mut Causes) {
    let csi = &volume["spec"]["csi"];
    causes.name("spec.csi.driver", csi["driver"].text());
    // The handle names the data, so this rule keeps two volumes from sharing it.
    if csi["volumeHandle"] != volume.metadata.name {
        causes.add("spec.csi.volumeHandle", "must be the volume's name");
    }
    if !csi["fsType"].text().is_empty() {
        causes.add(
            "spec.csi.fsType",
            "a storage plugin chooses it: set fsType in volumeAttributes",
        );
    }
    for field in SECRETS.into_iter().filter(|field| !csi[field].is_null()) {
        causes.add(
            format!("spec.csi.{field}"),
            "storage plugins get no Secrets: leave it out",
        );
    }
}

fn of_csi_driver(csi: &Value, causes: &mut Causes) {
    causes.driver_name("spec.csi.driver", &csi["driver"]);
    for field in SECRETS.into_iter().filter(|field| !csi[field].is_null()) {
        for part in ["namespace", "name"] {
            causes.name(format_args!("spec.csi.{field}.{part}"), csi[field][part].text());
        }
    }
}

fn node_affinity(terms: &Value, causes: &mut Causes) {
    const AT: &str = "spec.nodeAffinity.required.nodeSelectorTerms";
    if terms[0].is_null() {
        causes.add(AT, "required: the nodes that have the volume");
    }
    for (number, term) in terms.indexed() {
        if term["matchExpressions"][0].is_null() && term["matchFields"][0].is_null() {
            causes.add(format!("{AT}[{number}]"), "required: matchExpressions or matchFields");
        }
        for field in ["matchExpressions", "matchFields"] {
            for (index, rule) in term[field].indexed() {
                let at = format!("{AT}[{number}].{field}[{index}]");
                causes.required_one_of(format_args!("{at}.operator"), &rule["operator"], &OPERATORS);
                if field == "matchFields" {
                    causes.required_one_of(format_args!("{at}.key"), &rule["key"], &["metadata.name"]);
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
    let fixed: &[&str] = if is_agreed(stored, next) {
        &["spec.hostPath", "spec.local", "spec.nfs"]
    } else if stored["spec"]["csi"].is_object() && !stored.metadata.labels.contains_key(storage::NODE_LABEL) {
        // The resizer of a CSI driver sets the VolumeAttributesClass.
        &["spec.csi"]
    } else {
        &[
            "spec.csi",
            "spec.hostPath",
            "spec.local",
            "spec.nfs",
            volume::ATTRIBUTES_CLASS,
        ]
    };
    let mut causes = volume::changes(stored, next, fixed, &["spec.nodeAffinity", "spec.volumeMode"]);
    volume::keep_node(stored, next, &mut causes);
    volume::conclude(stored, next, request.state, causes)
}

/// Checks that the volume of a storage plugin names its node.
fn check_node_label(volume: &Document, state: &Snapshot) -> Result<(), ApiError> {
    if volume.metadata.labels.contains_key(storage::NODE_LABEL) {
        return Ok(());
    }
    let driver = &volume["spec"]["csi"]["driver"];
    let is_driver = |spec: Value| spec["world"] == "storage" && spec["slot"] == *driver;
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
    let (report, mut csi) = (&before["status"]["modification"], before["spec"]["csi"].clone());
    if !target["class"].is_string() || report["class"] != target["class"] || !report["error"].is_null() {
        return false;
    }
    csi["volumeAttributes"] = target["parameters"].clone();
    after["spec"]["csi"] == csi && after["spec"]["volumeAttributesClassName"] == target["class"]
}

pub fn claim_of(volume: &Value) -> String {
    match &volume["spec"]["claimRef"] {
        Value::Null => String::new(),
        claim => format!("{}/{}", claim["namespace"].text(), claim["name"].text()),
    }
}
