//! Rules of the kinds that describe CSI drivers and their work.
use super::{
    add, amount, exactly_one, list,
    names::{MAX_LABEL_BYTES, is_name, required_name},
    network, not_negative, one_of, unique,
};
use crate::{Cause, Object, service_account::LIFETIMES};
use serde_json::Value;

/// The shortest time between updates of a node's limit of volumes, in seconds.
const MIN_UPDATE_SECONDS: i64 = 10;

/// Limit of a driver's name for a node, in bytes.
const MAX_NODE_ID_BYTES: usize = 256;

/// Checks an object of the group `storage.k8s.io`. `value` is the whole object.
pub(super) fn object(object: &Object, value: &Value, causes: &mut Vec<Cause>) {
    let spec = &value["spec"];
    match object.kind.as_str() {
        "CSIDriver" => driver(spec, causes),
        "CSINode" => node(spec, causes),
        "CSIStorageCapacity" => {
            required_name("storageClassName".to_owned(), &value["storageClassName"], causes);
            network::selector("nodeTopology".to_owned(), &value["nodeTopology"], causes);
            for field in ["capacity", "maximumVolumeSize"] {
                amount(field.to_owned(), &value[field], causes);
            }
        }
        "VolumeAttachment" => {
            driver_name("spec.attacher".to_owned(), &spec["attacher"], causes);
            required_name("spec.nodeName".to_owned(), &spec["nodeName"], causes);
            let (field, sources) = ("spec.source".to_owned(), ["persistentVolumeName", "inlineVolumeSpec"]);
            match &spec["source"] {
                Value::Null => add(field, "required", causes),
                source => exactly_one(field, source, &sources, causes),
            }
        }
        _ => {}
    }
}

/// Checks the name of a driver: a short DNS subdomain, which may have capitals.
pub(super) fn driver_name(field: String, value: &Value, causes: &mut Vec<Cause>) {
    let name = value.as_str().unwrap_or_default();
    if name.is_empty() {
        add(field, "required", causes);
    } else if name.len() > MAX_LABEL_BYTES || !is_name(&name.to_ascii_lowercase()) {
        let rule = format!("letters, digits, '-' and '.', {MAX_LABEL_BYTES} at most");
        add(
            field,
            format!("\"{name}\" is not a valid name of a driver: {rule}"),
            causes,
        );
    }
}

fn driver(spec: &Value, causes: &mut Vec<Cause>) {
    let policies = ["ReadWriteOnceWithFSType", "File", "None"];
    one_of("spec.fsGroupPolicy", &spec["fsGroupPolicy"], &policies, causes);
    for (at, mode) in list(&spec["volumeLifecycleModes"]) {
        one_of(
            &format!("spec.volumeLifecycleModes[{at}]"),
            mode,
            &["Persistent", "Ephemeral"],
            causes,
        );
    }
    let period = spec["nodeAllocatableUpdatePeriodSeconds"].as_i64();
    if let Some(seconds) = period.filter(|seconds| *seconds < MIN_UPDATE_SECONDS) {
        let message = format!("{seconds} is less than {MIN_UPDATE_SECONDS}");
        add("spec.nodeAllocatableUpdatePeriodSeconds".to_owned(), message, causes);
    }
    unique("spec.tokenRequests", &spec["tokenRequests"], "audience", causes);
    for (at, request) in list(&spec["tokenRequests"]) {
        if let Some(seconds) = request["expirationSeconds"]
            .as_i64()
            .filter(|seconds| !LIFETIMES.contains(seconds))
        {
            let message = format!("{seconds} is out of range: expected 600 (ten minutes) to 2^32");
            add(format!("spec.tokenRequests[{at}].expirationSeconds"), message, causes);
        }
    }
}

fn node(spec: &Value, causes: &mut Vec<Cause>) {
    unique("spec.drivers", &spec["drivers"], "name", causes);
    for (at, driver) in list(&spec["drivers"]) {
        let at = format!("spec.drivers[{at}]");
        driver_name(format!("{at}.name"), &driver["name"], causes);
        if !(1..=MAX_NODE_ID_BYTES).contains(&driver["nodeID"].as_str().map_or(0, str::len)) {
            add(
                format!("{at}.nodeID"),
                format!("required: 1 to {MAX_NODE_ID_BYTES} bytes"),
                causes,
            );
        }
        not_negative(
            &format!("{at}.allocatable.count"),
            &driver["allocatable"]["count"],
            causes,
        );
    }
}
