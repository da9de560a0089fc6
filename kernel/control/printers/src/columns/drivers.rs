//! Columns of the kinds about runtimes and drivers on nodes: RuntimeClasses, CSI, and dynamic resource allocation.
use super::{AGE, Column, NAME, or_else, or_none, standard};
use crate::json::{at, list, text, texts};
use serde_json::Value;

const NODE: Column = standard("NODE", |o, _| text(o, "/spec/nodeName").to_owned());

pub static RUNTIME_CLASSES: &[Column] = &[NAME, standard("HANDLER", |o, _| text(o, "/handler").to_owned()), AGE];

pub static CSI_DRIVERS: &[Column] = &[
    NAME,
    standard("ATTACHREQUIRED", |o, _| flag(o, "/spec/attachRequired")),
    standard("PODINFOONMOUNT", |o, _| flag(o, "/spec/podInfoOnMount")),
    standard("STORAGECAPACITY", |o, _| flag(o, "/spec/storageCapacity")),
    standard("TOKENREQUESTS", |o, _| {
        let audiences = list(o, "/spec/tokenRequests")
            .iter()
            .map(|request| text(request, "/audience"));
        or_else(&Vec::from_iter(audiences).join(","), "<unset>")
    }),
    standard("REQUIRESREPUBLISH", |o, _| flag(o, "/spec/requiresRepublish")),
    standard("MODES", |o, _| or_none(&texts(o, "/spec/volumeLifecycleModes"))),
    AGE,
];

pub static CSI_NODES: &[Column] = &[
    NAME,
    standard("DRIVERS", |o, _| list(o, "/spec/drivers").len().to_string()),
    AGE,
];

pub static CAPACITIES: &[Column] = &[
    NAME,
    standard("STORAGECLASSNAME", |o, _| text(o, "/storageClassName").to_owned()),
    standard("CAPACITY", |o, _| or_else(text(o, "/capacity"), "<unset>")),
];

pub static ATTACHMENTS: &[Column] = &[
    NAME,
    standard("ATTACHER", |o, _| text(o, "/spec/attacher").to_owned()),
    standard("PV", |o, _| text(o, "/spec/source/persistentVolumeName").to_owned()),
    NODE,
    standard("ATTACHED", |o, _| flag(o, "/status/attached")),
    AGE,
];

pub static CLAIMS: &[Column] = &[NAME, standard("STATE", |o, _| claim_state(o)), AGE];

pub static SLICES: &[Column] = &[
    NAME,
    NODE,
    standard("DRIVER", |o, _| text(o, "/spec/driver").to_owned()),
    standard("POOL", |o, _| text(o, "/spec/pool/name").to_owned()),
    AGE,
];

fn flag(object: &Value, pointer: &str) -> String {
    (*at(object, pointer) == true).to_string()
}

fn claim_state(claim: &Value) -> String {
    let states = [
        ("deleted", "/metadata/deletionTimestamp"),
        ("allocated", "/status/allocation"),
        ("reserved", "/status/reservedFor/0"),
    ];
    let reached = states.into_iter().filter(|(_, pointer)| !at(claim, pointer).is_null());
    or_else(&Vec::from_iter(reached.map(|(state, _)| state)).join(","), "pending")
}
