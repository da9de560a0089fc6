//! Kubernetes' rules of Ingresses and IngressClasses.
use crate::{
    Causes, Document, FieldValue, formats,
    names::{is_dns_label, is_domain_with_path, is_port_name},
};
use network_annotations::ingress::CLASS as CLASS_ANNOTATION;
use sampan_api::{
    ingress_annotations::{SSL_REDIRECT, TIMEOUT, timeout},
    is_name,
};
use serde_json::Value;
use std::net::IpAddr;

/// Sequences that Exact and Prefix paths must not contain, and must not end with: such a path would never match.
const FORBIDDEN_IN_PATH: [&str; 5] = ["//", "/./", "/../", "%2f", "%2F"];
const FORBIDDEN_PATH_ENDINGS: [&str; 2] = ["/..", "/."];

/// Limit of a controller's name in bytes.
const MAX_CONTROLLER_BYTES: usize = 250;

pub fn ingress(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    annotations(object, causes);
    let rules = spec["rules"].items();
    if rules.is_empty() && spec["defaultBackend"].is_null() {
        causes.add("spec", "required: defaultBackend or rules");
    }
    if let Some(class) = spec["ingressClassName"].as_str() {
        causes.name("spec.ingressClassName", class);
        if object
            .metadata
            .annotations
            .get(CLASS_ANNOTATION)
            .is_some_and(|annotated| annotated != class)
        {
            let field = format!("metadata.annotations.{CLASS_ANNOTATION}");
            causes.add(field, "must match spec.ingressClassName, or be left out");
        }
    }
    if !spec["defaultBackend"].is_null() {
        backend("spec.defaultBackend", &spec["defaultBackend"], causes);
    }
    for (at, rule) in rules.iter().enumerate() {
        let at = format!("spec.rules[{at}]");
        if let Some(name) = rule["host"].as_str().filter(|name| !name.is_empty()) {
            host(format!("{at}.host"), name, causes);
        }
        let paths = rule["http"]["paths"].items();
        if !rule["http"].is_null() && paths.is_empty() {
            causes.add(format!("{at}.http.paths"), "required: at least one");
        }
        for (number, one) in paths.iter().enumerate() {
            path(&format!("{at}.http.paths[{number}]"), one, causes);
        }
    }
    for (at, tls) in spec["tls"].indexed() {
        for (number, name) in tls["hosts"].indexed() {
            let name = name.text();
            host(format!("spec.tls[{at}].hosts[{number}]"), name, causes);
        }
        causes.optional_name(format_args!("spec.tls[{at}].secretName"), &tls["secretName"]);
    }
}

fn annotations(object: &Document, causes: &mut Causes) {
    let annotations = &object.metadata.annotations;
    if let Some(text) = annotations.get(SSL_REDIRECT) {
        let field = format!("metadata.annotations.{SSL_REDIRECT}");
        causes.one_of(&field, &text.as_str().into(), &["true", "false"]);
    }
    if let Some(Err(message)) = annotations.get(TIMEOUT).map(|text| timeout(text)) {
        causes.add(format!("metadata.annotations.{TIMEOUT}"), message);
    }
}

fn host(field: String, name: &str, causes: &mut Causes) {
    if name.parse::<IpAddr>().is_ok() {
        causes.add(field, format!("\"{name}\" is an address: expected the name of a host"));
    } else if name.contains('*') {
        if !name.strip_prefix("*.").is_some_and(is_name) {
            let message = format!("\"{name}\": a wildcard stands alone for the first label, as in \"*.example.com\"");
            causes.add(field, message);
        }
    } else {
        causes.name(field, name);
    }
}

fn path(at: &str, path: &Value, causes: &mut Causes) {
    let text = path["path"].text();
    let field = || format!("{at}.path");
    match path["pathType"].text() {
        "" => causes.add(
            format!("{at}.pathType"),
            "required: Exact, Prefix or ImplementationSpecific",
        ),
        "ImplementationSpecific" if text.is_empty() => {}
        "Exact" | "Prefix" | "ImplementationSpecific" if !text.starts_with('/') => {
            causes.add(field(), format!("\"{text}\" must be absolute: it begins with \"/\""));
        }
        "Exact" | "Prefix" => {
            for sequence in FORBIDDEN_IN_PATH.iter().filter(|sequence| text.contains(**sequence)) {
                causes.add(field(), format!("\"{text}\" must not contain \"{sequence}\""));
            }
            for end in FORBIDDEN_PATH_ENDINGS.iter().filter(|end| text.ends_with(**end)) {
                causes.add(field(), format!("\"{text}\" must not end with \"{end}\""));
            }
        }
        _ => {}
    }
    backend(&format!("{at}.backend"), &path["backend"], causes);
}

fn backend(at: &str, backend: &Value, causes: &mut Causes) {
    let (service, resource) = (&backend["service"], &backend["resource"]);
    match (service.is_null(), resource.is_null()) {
        (true, true) => causes.add(at, "required: service or resource"),
        (false, false) => causes.add(at, "must not have both service and resource"),
        (true, false) => causes.required(format_args!("{at}.resource"), resource, &["kind", "name"]),
        (false, true) => self::service(&format!("{at}.service"), service, causes),
    }
}

fn service(at: &str, service: &Value, causes: &mut Causes) {
    match service["name"].text() {
        "" => causes.add(format!("{at}.name"), "required"),
        name if !is_dns_label(name) => {
            let message =
                format!("\"{name}\" is not a valid name of a Service: 1 to 63 lower-case letters, digits and '-'");
            causes.add(format!("{at}.name"), message);
        }
        _ => {}
    }
    let name = service["port"]["name"].text();
    let number = service["port"]["number"].number();
    match (name, number) {
        ("", 0) => causes.add(format!("{at}.port"), "required: name or number"),
        (_, ..=-1 | 1..) if !name.is_empty() => causes.add(format!("{at}.port"), "must not have both name and number"),
        ("", number) => causes.port_number(format_args!("{at}.port.number"), number),
        (name, _) if !is_port_name(name) => {
            let message = format!(
                "\"{name}\" is not a valid name of a port: 1 to 15 lower-case letters, digits and '-', with a letter among them"
            );
            causes.add(format!("{at}.port.name"), message);
        }
        _ => {}
    }
}

pub fn class(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let controller = spec["controller"].text();
    let field = "spec.controller";
    if controller.is_empty() {
        causes.add(field, "required: as in \"sampan.dev/ingress\"");
    } else if controller.len() > MAX_CONTROLLER_BYTES {
        causes.add(field, format!("at most {MAX_CONTROLLER_BYTES} bytes"));
    } else if !is_domain_with_path(controller) {
        let message = format!("\"{controller}\" is not a domain-prefixed path, such as \"sampan.dev/ingress\"");
        causes.add(field, message);
    }
    let parameters = &spec["parameters"];
    if parameters.is_null() {
        return;
    }
    for field in ["kind", "name"] {
        if parameters[field].text().is_empty() {
            causes.add(format!("spec.parameters.{field}"), "required");
        }
    }
    let namespace = parameters["namespace"].text();
    match parameters["scope"].as_str().unwrap_or("Cluster") {
        "Cluster" if !namespace.is_empty() => {
            causes.add("spec.parameters.namespace", "must not be set with scope: Cluster")
        }
        "Namespace" if namespace.is_empty() => {
            causes.add("spec.parameters.namespace", "required with scope: Namespace")
        }
        other => causes.one_of("spec.parameters.scope", &other.into(), &["Cluster", "Namespace"]),
    }
}

/// Checks the formats in the reference to an object that `parent` has in a field.
pub fn reference(field: &str, parent: &Value, causes: &mut Causes) {
    for (name, format) in [
        ("apiGroup", &formats::NAME),
        ("kind", &formats::PATH_SEGMENT),
        ("name", &formats::PATH_SEGMENT),
        ("namespace", &formats::DNS_LABEL),
    ] {
        causes.formats(format_args!("{field}.{name}"), format, parent[field][name].as_str());
    }
}
