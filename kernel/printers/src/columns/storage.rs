//! Columns of PersistentVolumes, claims, StorageClasses and snapshots.
use super::{AGE, Column, NAME, or_none, plainly, wide};
use crate::json::{at, plain, text};
use sampan_api::storage;
use serde_json::Value;

const STATUS: Column = plainly("STATUS", |o, _| phase(o).to_owned());
const CLASS: Column = plainly("STORAGECLASS", |o, _| text(o, "/spec/storageClassName").to_owned());
const ATTRIBUTES: Column = plainly("VOLUMEATTRIBUTESCLASS", |o, _| {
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
    plainly("CAPACITY", |o, _| text(o, "/spec/capacity/storage").to_owned()),
    plainly("ACCESS MODES", |o, _| access_modes(&o["spec"])),
    plainly("RECLAIM POLICY", |o, _| {
        text(o, "/spec/persistentVolumeReclaimPolicy").to_owned()
    }),
    STATUS,
    plainly("CLAIM", |o, _| claim_of(o)),
    CLASS,
    ATTRIBUTES,
    plainly("REASON", |o, _| text(o, "/status/reason").to_owned()),
    AGE,
    MODE,
    NODE,
];

pub static CLAIMS: &[Column] = &[
    NAME,
    STATUS,
    plainly("VOLUME", |o, _| text(o, "/spec/volumeName").to_owned()),
    plainly("CAPACITY", |o, _| text(o, "/status/capacity/storage").to_owned()),
    plainly("ACCESS MODES", |o, _| access_modes(&o["status"])),
    CLASS,
    ATTRIBUTES,
    AGE,
    MODE,
];

pub static CLASSES: &[Column] = &[
    plainly("NAME", |o, _| {
        text(o, "/metadata/name").to_owned() + if is_default(o) { " (default)" } else { "" }
    }),
    plainly("PROVISIONER", |o, _| text(o, "/provisioner").to_owned()),
    plainly("RECLAIMPOLICY", |o, _| text(o, "/reclaimPolicy").to_owned()),
    plainly("VOLUMEBINDINGMODE", |o, _| text(o, "/volumeBindingMode").to_owned()),
    plainly("ALLOWVOLUMEEXPANSION", |o, _| {
        (o["allowVolumeExpansion"] == true).to_string()
    }),
    AGE,
];

pub static ATTRIBUTES_CLASSES: &[Column] = &[
    NAME,
    plainly("DRIVERNAME", |o, _| text(o, "/driverName").to_owned()),
    AGE,
];

pub static SNAPSHOTS: &[Column] = &[
    NAME,
    plainly("READYTOUSE", |o, _| (o["status"]["readyToUse"] == true).to_string()),
    plainly("SOURCEPVC", |o, _| {
        text(o, "/spec/source/persistentVolumeClaimName").to_owned()
    }),
    plainly("RESTORESIZE", |o, _| text(o, "/status/restoreSize").to_owned()),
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
