//! The kinds of dynamic resource allocation. They are stored, but have no effect, so their expressions are not compiled.
use crate::{
    Causes, Document, FieldValue, Strategy,
    strategy::{Defaults, stored_only, text},
};
use sampan_api::is_name;
use sampan_printers::columns::{AGE, NAME, or_else, standard};
use serde_json::{Map, Value};

/// Limit of the requests, constraints, selectors and configurations in one list.
const MAX_ENTRIES: usize = 32;

/// Limit of the alternatives of a request.
const MAX_ALTERNATIVES: usize = 8;

/// Limit of the devices of a slice.
const MAX_DEVICES: usize = 128;

/// Limit of an expression, and of a driver's parameters, in bytes.
const MAX_TEXT_BYTES: usize = 10 << 10;

const NO_EFFECT: &str = "Sampan allocates no devices, and refuses pods with resourceClaims";

const STORED: Strategy = Strategy {
    lacks_effect: |object| stored_only(object, NO_EFFECT),
    ..Strategy::DEFAULT
};

pub(crate) const CLASS: Strategy = Strategy {
    kinds: &["DeviceClass"],
    validate: validate_class,
    ..STORED
};

pub(crate) const CLAIM: Strategy = Strategy {
    kinds: &["ResourceClaim"],
    validate: |object, causes| claim("spec.devices", &object["spec"]["devices"], causes),
    defaults: &[("DeviceSubRequest", device_count), ("ExactDeviceRequest", device_count)],
    columns: &[NAME, standard("STATE", |o, _| claim_state(o)), AGE],
    ..STORED
};

pub(crate) const CLAIM_TEMPLATE: Strategy = Strategy {
    kinds: &["ResourceClaimTemplate"],
    validate: |object, causes| claim("spec.spec.devices", &object["spec"]["spec"]["devices"], causes),
    ..STORED
};

pub(crate) const SLICE: Strategy = Strategy {
    kinds: &["ResourceSlice"],
    validate: validate_slice,
    columns: &[
        NAME,
        standard("NODE", |o, _| o["spec"]["nodeName"].text().to_owned()),
        standard("DRIVER", |o, _| o["spec"]["driver"].text().to_owned()),
        standard("POOL", |o, _| o["spec"]["pool"]["name"].text().to_owned()),
        AGE,
    ],
    ..STORED
};

fn validate_class(class: &Document, causes: &mut Causes) {
    selectors("spec", &class["spec"], causes);
    configurations("spec", &class["spec"], causes);
}

/// Returns the items of a list with their paths, as far as they are within its limit.
fn bounded<'a>(path: &str, items: &'a Value, most: usize, causes: &mut Causes) -> Vec<(String, &'a Value)> {
    if !items[most].is_null() {
        causes.add(path, format!("has more than {most} items"));
    }
    let items = items.indexed().take(most);
    items.map(|(at, item)| (format!("{path}[{at}]"), item)).collect()
}

fn selectors(path: &str, parent: &Value, causes: &mut Causes) {
    for (at, selector) in bounded(&format!("{path}.selectors"), &parent["selectors"], MAX_ENTRIES, causes) {
        if !(1..=MAX_TEXT_BYTES).contains(&selector["cel"]["expression"].text().len()) {
            causes.add(
                format!("{at}.cel.expression"),
                format!("required: 1 to {MAX_TEXT_BYTES} bytes"),
            );
        }
    }
}

fn configurations(path: &str, parent: &Value, causes: &mut Causes) {
    for (at, configuration) in bounded(&format!("{path}.config"), &parent["config"], MAX_ENTRIES, causes) {
        let opaque = &configuration["opaque"];
        causes.driver_name(format_args!("{at}.opaque.driver"), &opaque["driver"]);
        let parameters = Some(&opaque["parameters"]).filter(|parameters| parameters.is_object());
        if parameters
            .map(Value::to_string)
            .is_none_or(|text| text.len() > MAX_TEXT_BYTES)
        {
            let message = format!("required: a JSON object of at most {MAX_TEXT_BYTES} bytes");
            causes.add(format!("{at}.opaque.parameters"), message);
        }
    }
}

fn claim(path: &str, devices: &Value, causes: &mut Causes) {
    let requests = format!("{path}.requests");
    for (at, request) in bounded(&requests, &devices["requests"], MAX_ENTRIES, causes) {
        causes.required_dns_label(format_args!("{at}.name"), &request["name"]);
        if request["exactly"].is_object() {
            wanted(&format!("{at}.exactly"), &request["exactly"], causes);
        }
        let alternatives = format!("{at}.firstAvailable");
        for (at, alternative) in bounded(&alternatives, &request["firstAvailable"], MAX_ALTERNATIVES, causes) {
            causes.required_dns_label(format_args!("{at}.name"), &alternative["name"]);
            wanted(&at, alternative, causes);
        }
    }
    configurations(path, devices, causes);
}

/// Checks a request for the devices of one class.
fn wanted(at: &str, request: &Value, causes: &mut Causes) {
    causes.required_name(format_args!("{at}.deviceClassName"), &request["deviceClassName"]);
    selectors(at, request, causes);
    let mode = &request["allocationMode"];
    match request["count"].as_i64() {
        Some(count) if count < 0 => causes.add(format!("{at}.count"), format!("{count} is less than 1")),
        Some(1..) if *mode == "All" => causes.add(format!("{at}.count"), "is only for allocationMode ExactCount"),
        _ => {}
    }
}

fn validate_slice(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    causes.driver_name("spec.driver", &spec["driver"]);
    let pool = &spec["pool"];
    if !pool["name"].text().split('/').all(is_name) {
        causes.add("spec.pool.name", "required: DNS names, with '/' between them");
    }
    if pool["resourceSliceCount"].as_i64() < Some(1) {
        causes.add("spec.pool.resourceSliceCount", "required: 1 or more");
    }
    for (at, device) in bounded("spec.devices", &spec["devices"], MAX_DEVICES, causes) {
        causes.required_dns_label(format_args!("{at}.name"), &device["name"]);
    }
}

fn device_count(request: &mut Map<String, Value>) -> Defaults {
    if request.get("count").is_some_and(|count| *count == 0) {
        request.remove("count");
    }
    match text(request, "allocationMode") {
        "" | "ExactCount" => vec![("count", 1.into())],
        _ => Vec::new(),
    }
}

fn claim_state(claim: &Value) -> String {
    let states = [
        ("deleted", &claim["metadata"]["deletionTimestamp"]),
        ("allocated", &claim["status"]["allocation"]),
        ("reserved", &claim["status"]["reservedFor"][0]),
    ];
    let reached = states.into_iter().filter(|(_, value)| !value.is_null());
    or_else(&Vec::from_iter(reached.map(|(state, _)| state)).join(","), "pending")
}
