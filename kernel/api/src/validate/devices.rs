//! Rules of the kinds of dynamic resource allocation. Nothing evaluates their expressions, so those are not compiled.
use super::{
    add, at_most_one,
    csi::driver_name,
    exactly_one, list,
    names::{is_name, required_dns_label, required_name},
    one_of, unique,
};
use crate::{Cause, KindInfo};
use serde_json::Value;

/// Limit of the requests, constraints, selectors and configurations in one list.
const MAX_ENTRIES: usize = 32;

/// Limit of the alternatives of a request.
const MAX_ALTERNATIVES: usize = 8;

/// Limit of the devices of a slice.
const MAX_DEVICES: usize = 128;

/// Limit of an expression, and of a driver's parameters, in bytes.
const MAX_TEXT_BYTES: usize = 10 << 10;

/// Checks the spec of an object of the group `resource.k8s.io`.
pub(super) fn object(kind: &KindInfo, spec: &Value, causes: &mut Vec<Cause>) {
    match kind.kind {
        "DeviceClass" => {
            selectors("spec", spec, causes);
            configurations("spec", spec, causes);
        }
        "ResourceClaim" => claim("spec.devices", &spec["devices"], causes),
        "ResourceClaimTemplate" => claim("spec.spec.devices", &spec["spec"]["devices"], causes),
        "ResourceSlice" => slice(spec, causes),
        _ => {}
    }
}

/// Returns the items of a list with their paths, as far as they are within its limit.
fn entries<'a>(path: &str, items: &'a Value, most: usize, causes: &mut Vec<Cause>) -> Vec<(String, &'a Value)> {
    if !items[most].is_null() {
        add(path.to_owned(), format!("has more than {most} items"), causes);
    }
    let items = list(items).take(most);
    items.map(|(at, item)| (format!("{path}[{at}]"), item)).collect()
}

fn selectors(path: &str, parent: &Value, causes: &mut Vec<Cause>) {
    for (at, selector) in entries(&format!("{path}.selectors"), &parent["selectors"], MAX_ENTRIES, causes) {
        if !(1..=MAX_TEXT_BYTES).contains(&selector["cel"]["expression"].as_str().map_or(0, str::len)) {
            add(
                format!("{at}.cel.expression"),
                format!("required: 1 to {MAX_TEXT_BYTES} bytes"),
                causes,
            );
        }
    }
}

fn configurations(path: &str, parent: &Value, causes: &mut Vec<Cause>) {
    for (at, configuration) in entries(&format!("{path}.config"), &parent["config"], MAX_ENTRIES, causes) {
        let opaque = &configuration["opaque"];
        driver_name(format!("{at}.opaque.driver"), &opaque["driver"], causes);
        let parameters = Some(&opaque["parameters"]).filter(|parameters| parameters.is_object());
        if parameters
            .map(Value::to_string)
            .is_none_or(|text| text.len() > MAX_TEXT_BYTES)
        {
            let message = format!("required: a JSON object of at most {MAX_TEXT_BYTES} bytes");
            add(format!("{at}.opaque.parameters"), message, causes);
        }
    }
}

fn claim(path: &str, devices: &Value, causes: &mut Vec<Cause>) {
    let requests = format!("{path}.requests");
    unique(&requests, &devices["requests"], "name", causes);
    for (at, request) in entries(&requests, &devices["requests"], MAX_ENTRIES, causes) {
        required_dns_label(format!("{at}.name"), &request["name"], causes);
        exactly_one(at.clone(), request, &["exactly", "firstAvailable"], causes);
        if request["exactly"].is_object() {
            wanted(&format!("{at}.exactly"), &request["exactly"], causes);
        }
        let alternatives = format!("{at}.firstAvailable");
        unique(&alternatives, &request["firstAvailable"], "name", causes);
        for (at, alternative) in entries(&alternatives, &request["firstAvailable"], MAX_ALTERNATIVES, causes) {
            required_dns_label(format!("{at}.name"), &alternative["name"], causes);
            wanted(&at, alternative, causes);
        }
    }
    for (at, constraint) in entries(
        &format!("{path}.constraints"),
        &devices["constraints"],
        MAX_ENTRIES,
        causes,
    ) {
        exactly_one(at, constraint, &["matchAttribute", "distinctAttribute"], causes);
    }
    configurations(path, devices, causes);
}

/// Checks a request for the devices of one class.
fn wanted(at: &str, request: &Value, causes: &mut Vec<Cause>) {
    required_name(format!("{at}.deviceClassName"), &request["deviceClassName"], causes);
    selectors(at, request, causes);
    let mode = &request["allocationMode"];
    if *mode != "" {
        one_of(&format!("{at}.allocationMode"), mode, &["ExactCount", "All"], causes);
    }
    match request["count"].as_i64() {
        Some(count) if count < 0 => add(format!("{at}.count"), format!("{count} is less than 1"), causes),
        Some(1..) if *mode == "All" => add(format!("{at}.count"), "is only for allocationMode ExactCount", causes),
        _ => {}
    }
}

fn slice(spec: &Value, causes: &mut Vec<Cause>) {
    driver_name("spec.driver".to_owned(), &spec["driver"], causes);
    let pool = &spec["pool"];
    if !pool["name"].as_str().unwrap_or_default().split('/').all(is_name) {
        add(
            "spec.pool.name".to_owned(),
            "required: DNS names, with '/' between them",
            causes,
        );
    }
    if pool["resourceSliceCount"].as_i64() < Some(1) {
        add("spec.pool.resourceSliceCount".to_owned(), "required: 1 or more", causes);
    }
    let places = ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"];
    exactly_one("spec".to_owned(), spec, &places, causes);
    unique("spec.devices", &spec["devices"], "name", causes);
    for (at, device) in entries("spec.devices", &spec["devices"], MAX_DEVICES, causes) {
        required_dns_label(format!("{at}.name"), &device["name"], causes);
        at_most_one(at, device, &["nodeName", "nodeSelector", "allNodes"], causes);
    }
}
