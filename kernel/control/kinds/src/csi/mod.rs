//! The kinds that describe CSI drivers and their work.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_printers::columns::{AGE, NAME, or_else, or_none, standard};
use serde_json::Value;

/// Limit of a driver's name for a node, in bytes.
const MAX_NODE_ID_BYTES: usize = 256;

pub(crate) const DRIVER: Strategy = Strategy {
    kinds: &["CSIDriver"],
    validate: validate_driver,
    columns: &[
        NAME,
        standard("ATTACHREQUIRED", |o, _| flag(&o["spec"]["attachRequired"])),
        standard("PODINFOONMOUNT", |o, _| flag(&o["spec"]["podInfoOnMount"])),
        standard("STORAGECAPACITY", |o, _| flag(&o["spec"]["storageCapacity"])),
        standard("TOKENREQUESTS", |o, _| {
            let audiences = o["spec"]["tokenRequests"]
                .items()
                .iter()
                .map(|request| request["audience"].text());
            or_else(&Vec::from_iter(audiences).join(","), "<unset>")
        }),
        standard("REQUIRESREPUBLISH", |o, _| flag(&o["spec"]["requiresRepublish"])),
        standard("MODES", |o, _| or_none(&o["spec"]["volumeLifecycleModes"].joined())),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const NODE: Strategy = Strategy {
    kinds: &["CSINode"],
    validate: validate_node,
    columns: &[
        NAME,
        standard("DRIVERS", |o, _| o["spec"]["drivers"].items().len().to_string()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const CAPACITY: Strategy = Strategy {
    kinds: &["CSIStorageCapacity"],
    validate: validate_capacity,
    columns: &[
        NAME,
        standard("STORAGECLASSNAME", |o, _| o["storageClassName"].text().to_owned()),
        standard("CAPACITY", |o, _| or_else(o["capacity"].text(), "<unset>")),
    ],
    ..Strategy::DEFAULT
};

pub(crate) const ATTACHMENT: Strategy = Strategy {
    kinds: &["VolumeAttachment"],
    validate: validate_attachment,
    columns: &[
        NAME,
        standard("ATTACHER", |o, _| o["spec"]["attacher"].text().to_owned()),
        standard("PV", |o, _| {
            o["spec"]["source"]["persistentVolumeName"].text().to_owned()
        }),
        standard("NODE", |o, _| o["spec"]["nodeName"].text().to_owned()),
        standard("ATTACHED", |o, _| flag(&o["status"]["attached"])),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate_driver(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    for (at, request) in spec["tokenRequests"].indexed() {
        causes.token_lifetime(format_args!("spec.tokenRequests[{at}]"), request);
    }
}

fn validate_node(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    for (at, driver) in spec["drivers"].indexed() {
        let at = format!("spec.drivers[{at}]");
        causes.driver_name(format_args!("{at}.name"), &driver["name"]);
        if !(1..=MAX_NODE_ID_BYTES).contains(&driver["nodeID"].text().len()) {
            causes.add(
                format!("{at}.nodeID"),
                format!("required: 1 to {MAX_NODE_ID_BYTES} bytes"),
            );
        }
    }
}

fn validate_capacity(value: &Document, causes: &mut Causes) {
    causes.required_name("storageClassName", &value["storageClassName"]);
    causes.selector("nodeTopology", &value["nodeTopology"]);
    for field in ["capacity", "maximumVolumeSize"] {
        causes.amount(field, &value[field]);
    }
}

fn validate_attachment(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    causes.driver_name("spec.attacher", &spec["attacher"]);
    causes.required_name("spec.nodeName", &spec["nodeName"]);
}

fn flag(value: &Value) -> String {
    (*value == true).to_string()
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::json;

    #[test]
    fn a_driver_that_offers_selinux_mounts_gets_a_warning() {
        let warnings = [false, true].map(|is_offered| {
            let driver = json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "d"},
                "spec": {"seLinuxMount": is_offered, "nodeAllocatableUpdatePeriodSeconds": 10}});
            manifest(driver.to_string().as_bytes()).unwrap().1.concat()
        });
        assert_eq!(
            warnings,
            ["", "spec.seLinuxMount: has no effect: volumes get no SELinux context"]
        );
    }
}
