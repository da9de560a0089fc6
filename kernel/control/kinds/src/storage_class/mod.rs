//! StorageClasses and VolumeAttributesClasses.
use crate::{Causes, Document, FieldValue, Request, Strategy, volume};
use sampan_api::{ApiError, storage};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::{Map, Value};

const FIXED: &[&str] = &["provisioner", "parameters", "reclaimPolicy", "volumeBindingMode"];

pub(crate) const STORAGE_CLASS: Strategy = Strategy {
    kinds: &["StorageClass"],
    validate,
    admit: |request, next| admit(request, next, FIXED),
    columns: &[
        standard("NAME", |o, _| {
            o["metadata"]["name"].text().to_owned() + if is_default(o) { " (default)" } else { "" }
        }),
        standard("PROVISIONER", |o, _| o["provisioner"].text().to_owned()),
        standard("RECLAIMPOLICY", |o, _| o["reclaimPolicy"].text().to_owned()),
        standard("VOLUMEBINDINGMODE", |o, _| o["volumeBindingMode"].text().to_owned()),
        standard("ALLOWVOLUMEEXPANSION", |o, _| {
            (o["allowVolumeExpansion"] == true).to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const ATTRIBUTES_CLASS: Strategy = Strategy {
    kinds: &["VolumeAttributesClass"],
    validate: validate_attributes,
    admit: |request, next| admit(request, next, &["driverName", "parameters"]),
    columns: &[
        NAME,
        standard("DRIVERNAME", |o, _| o["driverName"].text().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(class: &Document, causes: &mut Causes) {
    if class["provisioner"].text().is_empty() {
        causes.add("provisioner", "required: a driver such as local, image or memory");
    }
}

fn validate_attributes(class: &Document, causes: &mut Causes) {
    causes.name("driverName", class["driverName"].text());
    if class["parameters"].as_object().is_none_or(Map::is_empty) {
        causes.add("parameters", "required: at least one parameter of the driver");
    }
}

fn admit(request: &Request<'_>, next: &Document, fixed: &[&str]) -> Result<(), ApiError> {
    let Some(stored) = request.stored else { return Ok(()) };
    let mut causes = volume::changes(stored, next, fixed, &[]);
    volume::keep_node(stored, next, &mut causes);
    volume::conclude(stored, next, request.state, causes)
}

pub fn is_default(class: &Value) -> bool {
    class["metadata"]["annotations"][storage::DEFAULT_CLASS] == "true"
}
