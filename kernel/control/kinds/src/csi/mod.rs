//! The kinds that describe CSI drivers and their work.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_api::views::{
    CSIDriver, CSIDriverSpec, CSINode, CSINodeDriver, CSIStorageCapacity, CSITokenRequest, VolumeAttachment,
    VolumeAttachmentSpec,
};
use sampan_printers::columns::{AGE, NAME, or_else, or_none, standard};

/// Limit of a driver's name for a node, in bytes.
const MAX_NODE_ID_BYTES: usize = 256;

pub(crate) const DRIVER: Strategy = Strategy {
    kinds: &["CSIDriver"],
    validate: validate_driver,
    columns: &[
        NAME,
        standard("ATTACHREQUIRED", |o, _| {
            (o[CSIDriver::SPEC][CSIDriverSpec::ATTACH_REQUIRED] == true).to_string()
        }),
        standard("PODINFOONMOUNT", |o, _| {
            CSIDriver::new(o).spec().pod_info_on_mount().to_string()
        }),
        standard("STORAGECAPACITY", |o, _| {
            CSIDriver::new(o).spec().storage_capacity().to_string()
        }),
        standard("TOKENREQUESTS", |o, _| {
            let audiences = CSIDriver::new(o)
                .spec()
                .token_requests()
                .iter()
                .map(CSITokenRequest::audience);
            or_else(&Vec::from_iter(audiences).join(","), "<unset>")
        }),
        standard("REQUIRESREPUBLISH", |o, _| {
            CSIDriver::new(o).spec().requires_republish().to_string()
        }),
        standard("MODES", |o, _| {
            or_none(&CSIDriver::new(o).spec().volume_lifecycle_modes().json().joined())
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const NODE: Strategy = Strategy {
    kinds: &["CSINode"],
    validate: validate_node,
    columns: &[
        NAME,
        standard("DRIVERS", |o, _| CSINode::new(o).spec().drivers().len().to_string()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const CAPACITY: Strategy = Strategy {
    kinds: &["CSIStorageCapacity"],
    validate: validate_capacity,
    columns: &[
        NAME,
        standard("STORAGECLASSNAME", |o, _| {
            CSIStorageCapacity::new(o).storage_class_name().to_owned()
        }),
        standard("CAPACITY", |o, _| {
            or_else(CSIStorageCapacity::new(o).capacity().text(), "<unset>")
        }),
    ],
    ..Strategy::DEFAULT
};

pub(crate) const ATTACHMENT: Strategy = Strategy {
    kinds: &["VolumeAttachment"],
    validate: validate_attachment,
    columns: &[
        NAME,
        standard("ATTACHER", |o, _| VolumeAttachment::new(o).spec().attacher().to_owned()),
        standard("PV", |o, _| {
            let source = VolumeAttachment::new(o).spec().source();
            source.persistent_volume_name().unwrap_or_default().to_owned()
        }),
        standard("NODE", |o, _| VolumeAttachment::new(o).spec().node_name().to_owned()),
        standard("ATTACHED", |o, _| {
            VolumeAttachment::new(o).status().attached().to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate_driver(object: &Document, causes: &mut Causes) {
    for (at, request) in object.get(CSIDriver::SPEC).token_requests().iter().enumerate() {
        causes.token_lifetime(format_args!("spec.tokenRequests[{at}]"), request.json());
    }
}

fn validate_node(object: &Document, causes: &mut Causes) {
    for (at, driver) in object.get(CSINode::SPEC).drivers().iter().enumerate() {
        let at = format!("spec.drivers[{at}]");
        causes.driver_name(format_args!("{at}.name"), &driver.json()[CSINodeDriver::NAME]);
        if !(1..=MAX_NODE_ID_BYTES).contains(&driver.node_id().len()) {
            causes.add(
                format!("{at}.nodeID"),
                format!("required: 1 to {MAX_NODE_ID_BYTES} bytes"),
            );
        }
    }
}

fn validate_capacity(object: &Document, causes: &mut Causes) {
    causes.required_name("storageClassName", &object[CSIStorageCapacity::STORAGE_CLASS_NAME.name]);
    causes.selector("nodeTopology", object.get(CSIStorageCapacity::NODE_TOPOLOGY).json());
    for field in [CSIStorageCapacity::CAPACITY, CSIStorageCapacity::MAXIMUM_VOLUME_SIZE] {
        causes.amount(field, object.get(field));
    }
}

fn validate_attachment(object: &Document, causes: &mut Causes) {
    let spec = object.get(VolumeAttachment::SPEC).json();
    causes.driver_name("spec.attacher", &spec[VolumeAttachmentSpec::ATTACHER]);
    causes.required_name("spec.nodeName", &spec[VolumeAttachmentSpec::NODE_NAME]);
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
