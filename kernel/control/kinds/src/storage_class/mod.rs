//! StorageClasses and VolumeAttributesClasses.
use crate::{Causes, Document, FieldValue, Request, Strategy, volume};
use sampan_api::{
    ApiError, storage,
    views::{StorageClass, VolumeAttributesClass},
};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::Value;

const FIXED: &[&str] = &[
    StorageClass::PROVISIONER.name,
    StorageClass::PARAMETERS.name,
    StorageClass::RECLAIM_POLICY.name,
    StorageClass::VOLUME_BINDING_MODE.name,
];

const FIXED_ATTRIBUTES: &[&str] = &[
    VolumeAttributesClass::DRIVER_NAME.name,
    VolumeAttributesClass::PARAMETERS.name,
];

pub(crate) const STORAGE_CLASS: Strategy = Strategy {
    kinds: &["StorageClass"],
    validate,
    admit: |request, next| admit(request, next, FIXED),
    columns: &[
        standard("NAME", |o, _| {
            StorageClass::new(o).metadata().name().to_owned() + if is_default(o) { " (default)" } else { "" }
        }),
        standard("PROVISIONER", |o, _| StorageClass::new(o).provisioner().to_owned()),
        standard("RECLAIMPOLICY", |o, _| {
            o[StorageClass::RECLAIM_POLICY].text().to_owned()
        }),
        standard("VOLUMEBINDINGMODE", |o, _| {
            o[StorageClass::VOLUME_BINDING_MODE].text().to_owned()
        }),
        standard("ALLOWVOLUMEEXPANSION", |o, _| {
            (StorageClass::new(o).allow_volume_expansion() == Some(true)).to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const ATTRIBUTES_CLASS: Strategy = Strategy {
    kinds: &["VolumeAttributesClass"],
    validate: validate_attributes,
    admit: |request, next| admit(request, next, FIXED_ATTRIBUTES),
    columns: &[
        NAME,
        standard("DRIVERNAME", |o, _| {
            VolumeAttributesClass::new(o).driver_name().to_owned()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(class: &Document, causes: &mut Causes) {
    volume::keep_time(class, causes);
    if class.get(StorageClass::PROVISIONER).is_empty() {
        causes.add("provisioner", "required: a driver such as local, image or memory");
    }
}

fn validate_attributes(class: &Document, causes: &mut Causes) {
    causes.name("driverName", class.get(VolumeAttributesClass::DRIVER_NAME));
    if class.get(VolumeAttributesClass::PARAMETERS).is_empty() {
        causes.add("parameters", "required: at least one parameter of the driver");
    }
}

fn admit(request: &Request<'_>, next: &Document, fixed: &[&str]) -> Result<(), ApiError> {
    let Some(stored) = request.stored else { return Ok(()) };

    let mut causes = Causes::default();
    for field in fixed.iter().copied().filter(|field| stored[*field] != next[*field]) {
        causes.immutable(field, volume::CREATE_AGAIN);
    }

    volume::keep_node(stored, next, &mut causes);
    volume::conclude(stored, next, request.state, causes)
}

pub fn is_default(class: &Value) -> bool {
    let annotations = StorageClass::new(class).metadata().annotations();
    annotations.get(storage::DEFAULT_CLASS) == Some("true")
}
