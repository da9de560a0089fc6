//! The kinds of dynamic resource allocation. They are stored, but have no effect, so their expressions are not compiled.
use crate::{
    Causes, Document, Strategy,
    strategy::{Defaults, stored_only, text},
};
use sampan_api::{
    is_name,
    views::{
        Device, DeviceClaim, DeviceClass, DeviceRequest, DeviceSelector, DeviceSubRequest, ExactDeviceRequest, List,
        ObjectMeta, OpaqueDeviceConfiguration, ResourceClaim, ResourceClaimTemplate, ResourceSlice, ResourceSliceSpec,
        View,
    },
};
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
    validate: |object, causes| claim("spec.devices", object.get(ResourceClaim::SPEC).devices(), causes),
    defaults: &[("DeviceSubRequest", device_count), ("ExactDeviceRequest", device_count)],
    columns: &[NAME, standard("STATE", |o, _| claim_state(ResourceClaim::new(o))), AGE],
    ..STORED
};

pub(crate) const CLAIM_TEMPLATE: Strategy = Strategy {
    kinds: &["ResourceClaimTemplate"],
    validate: |object, causes| {
        claim(
            "spec.spec.devices",
            object.get(ResourceClaimTemplate::SPEC).spec().devices(),
            causes,
        )
    },
    ..STORED
};

pub(crate) const SLICE: Strategy = Strategy {
    kinds: &["ResourceSlice"],
    validate: validate_slice,
    columns: &[
        NAME,
        standard("NODE", |o, _| {
            ResourceSlice::new(o).spec().node_name().unwrap_or_default().to_owned()
        }),
        standard("DRIVER", |o, _| ResourceSlice::new(o).spec().driver().to_owned()),
        standard("POOL", |o, _| ResourceSlice::new(o).spec().pool().name().to_owned()),
        AGE,
    ],
    ..STORED
};

fn validate_class(class: &Document, causes: &mut Causes) {
    let spec = class.get(DeviceClass::SPEC);
    selectors("spec", spec.selectors(), causes);
    for (at, configuration) in bounded("spec.config", spec.config(), MAX_ENTRIES, causes) {
        opaque(&at, configuration.opaque(), causes);
    }
}

/// Returns the items of a list with their paths, as far as they are within its limit.
fn bounded<'a, T: View<'a>>(path: &str, items: List<'a, T>, most: usize, causes: &mut Causes) -> Vec<(String, T)> {
    if !items.json()[most].is_null() {
        causes.add(path, format!("has more than {most} items"));
    }
    let items = items.iter().enumerate().take(most);
    items.map(|(at, item)| (format!("{path}[{at}]"), item)).collect()
}

fn selectors<'a>(path: &str, selectors: List<'a, DeviceSelector<'a>>, causes: &mut Causes) {
    for (at, selector) in bounded(&format!("{path}.selectors"), selectors, MAX_ENTRIES, causes) {
        if !(1..=MAX_TEXT_BYTES).contains(&selector.cel().expression().len()) {
            causes.add(
                format!("{at}.cel.expression"),
                format!("required: 1 to {MAX_TEXT_BYTES} bytes"),
            );
        }
    }
}

fn opaque(at: &str, opaque: OpaqueDeviceConfiguration<'_>, causes: &mut Causes) {
    let driver = &opaque.json()[OpaqueDeviceConfiguration::DRIVER];
    causes.driver_name(format_args!("{at}.opaque.driver"), driver);

    let parameters = opaque.parameters();
    if !parameters.is_object() || parameters.to_string().len() > MAX_TEXT_BYTES {
        let message = format!("required: a JSON object of at most {MAX_TEXT_BYTES} bytes");
        causes.add(format!("{at}.opaque.parameters"), message);
    }
}

fn claim(path: &str, devices: DeviceClaim<'_>, causes: &mut Causes) {
    for (at, request) in bounded(&format!("{path}.requests"), devices.requests(), MAX_ENTRIES, causes) {
        causes.required_dns_label(format_args!("{at}.name"), &request.json()[DeviceRequest::NAME]);
        if request.exactly().json().is_object() {
            wanted(&format!("{at}.exactly"), request.exactly(), causes);
        }

        let alternatives = format!("{at}.firstAvailable");
        for (at, alternative) in bounded(&alternatives, request.first_available(), MAX_ALTERNATIVES, causes) {
            causes.required_dns_label(format_args!("{at}.name"), &alternative.json()[DeviceSubRequest::NAME]);
            wanted(&at, ExactDeviceRequest::new(alternative.json()), causes);
        }
    }

    for (at, configuration) in bounded(&format!("{path}.config"), devices.config(), MAX_ENTRIES, causes) {
        opaque(&at, configuration.opaque(), causes);
    }
}

/// Checks a request for the devices of one class.
fn wanted(at: &str, request: ExactDeviceRequest<'_>, causes: &mut Causes) {
    let class = &request.json()[ExactDeviceRequest::DEVICE_CLASS_NAME];
    causes.required_name(format_args!("{at}.deviceClassName"), class);
    selectors(at, request.selectors(), causes);

    let wants_all = request.allocation_mode() == ExactDeviceRequest::ALLOCATION_MODE_ALL;
    match request.count() {
        count @ ..=-1 => causes.add(format!("{at}.count"), format!("{count} is less than 1")),
        1.. if wants_all => causes.add(format!("{at}.count"), "is only for allocationMode ExactCount"),
        _ => {}
    }
}

fn validate_slice(object: &Document, causes: &mut Causes) {
    let spec = object.get(ResourceSlice::SPEC);
    causes.driver_name("spec.driver", &spec.json()[ResourceSliceSpec::DRIVER]);

    let pool = spec.pool();
    if !pool.name().split('/').all(is_name) {
        causes.add("spec.pool.name", "required: DNS names, with '/' between them");
    }
    if pool.resource_slice_count() < 1 {
        causes.add("spec.pool.resourceSliceCount", "required: 1 or more");
    }

    for (at, device) in bounded("spec.devices", spec.devices(), MAX_DEVICES, causes) {
        causes.required_dns_label(format_args!("{at}.name"), &device.json()[Device::NAME]);
    }
}

fn device_count(request: &mut Map<String, Value>) -> Defaults {
    const COUNT: &str = ExactDeviceRequest::COUNT.name;
    if request.get(COUNT).is_some_and(|count| *count == 0) {
        request.remove(COUNT);
    }

    match text(request, ExactDeviceRequest::ALLOCATION_MODE.name) {
        "" | ExactDeviceRequest::ALLOCATION_MODE_EXACT_COUNT => vec![(COUNT, 1.into())],
        _ => Vec::new(),
    }
}

fn claim_state(claim: ResourceClaim<'_>) -> String {
    let states = [
        ("deleted", claim.metadata().has(ObjectMeta::DELETION_TIMESTAMP)),
        ("allocated", claim.status().allocation().is_set()),
        (
            "reserved",
            claim.status().reserved_for().first().is_some_and(|user| user.is_set()),
        ),
    ];
    let reached = states.into_iter().filter(|(_, is_reached)| *is_reached);
    or_else(&Vec::from_iter(reached.map(|(state, _)| state)).join(","), "pending")
}
