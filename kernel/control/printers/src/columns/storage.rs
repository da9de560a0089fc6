//! Columns of PersistentVolumes, claims, StorageClasses and snapshots.
use super::{AGE, Column, NAME, or_none, standard, wide};
use crate::json::{at, plain, text};
use sampan_api::storage;
use serde_json::Value;

const STATUS: Column = standard("STATUS", |o, _| phase(o).to_owned());
const CLASS: Column = standard("STORAGECLASS", |o, _| text(o, "/spec/storageClassName").to_owned());
const ATTRIBUTES: Column = standard("VOLUMEATTRIBUTESCLASS", |o, _| {
    match text(o, "/spec/volumeAttributesClassName") {
        "" => "<unset>".to_owned(),
        name => name.to_owned(),
    }
});
const MODE: Column = wide("VOLUMEMODE", |o, _| text(o, "/spec/volumeMode").to_owned());
const NODE: Column = wide("NODE", |o, _| {
    or_none(&plain(&o["metadata"]["labels"][storage::NODE_LABEL]))
});

pub static VOLUMES: &[Column] = &[
    NAME,
    standard("CAPACITY", |o, _| text(o, "/spec/capacity/storage").to_owned()),
    standard("ACCESS MODES", |o, _| access_modes(&o["spec"])),
    standard("RECLAIM POLICY", |o, _| {
        text(o, "/spec/persistentVolumeReclaimPolicy").to_owned()
    }),
    STATUS,
    standard("CLAIM", |o, _| claim_of(o)),
    CLASS,
    ATTRIBUTES,
    standard("REASON", |o, _| text(o, "/status/reason").to_owned()),
    AGE,
    MODE,
    NODE,
];

pub static CLAIMS: &[Column] = &[
    NAME,
    STATUS,
    standard("VOLUME", |o, _| text(o, "/spec/volumeName").to_owned()),
    standard("CAPACITY", |o, _| text(o, "/status/capacity/storage").to_owned()),
    standard("ACCESS MODES", |o, _| access_modes(&o["status"])),
    CLASS,
    ATTRIBUTES,
    AGE,
    MODE,
];

pub static CLASSES: &[Column] = &[
    standard("NAME", |o, _| {
        text(o, "/metadata/name").to_owned() + if is_default(o) { " (default)" } else { "" }
    }),
    standard("PROVISIONER", |o, _| text(o, "/provisioner").to_owned()),
    standard("RECLAIMPOLICY", |o, _| text(o, "/reclaimPolicy").to_owned()),
    standard("VOLUMEBINDINGMODE", |o, _| text(o, "/volumeBindingMode").to_owned()),
    standard("ALLOWVOLUMEEXPANSION", |o, _| {
        (o["allowVolumeExpansion"] == true).to_string()
    }),
    AGE,
];

pub static ATTRIBUTES_CLASSES: &[Column] = &[
    NAME,
    standard("DRIVERNAME", |o, _| text(o, "/driverName").to_owned()),
    AGE,
];

pub static SNAPSHOTS: &[Column] = &[
    NAME,
    standard("READYTOUSE", |o, _| (o["status"]["readyToUse"] == true).to_string()),
    standard("SOURCEPVC", |o, _| {
        text(o, "/spec/source/persistentVolumeClaimName").to_owned()
    }),
    standard("RESTORESIZE", |o, _| text(o, "/status/restoreSize").to_owned()),
    AGE,
    NODE,
];

pub fn phase(object: &Value) -> &str {
    if at(object, "/metadata/deletionTimestamp").is_null() {
        text(object, "/status/phase")
    } else {
        "Terminating"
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

pub fn claim_of(volume: &Value) -> String {
    match at(volume, "/spec/claimRef") {
        Value::Null => String::new(),
        claim => format!("{}/{}", text(claim, "/namespace"), text(claim, "/name")),
    }
}

pub fn is_default(class: &Value) -> bool {
    class["metadata"]["annotations"][storage::DEFAULT_CLASS] == "true"
}
