//! Kubernetes' rules of Ingresses and IngressClasses.
use crate::{
    Causes, Document, formats,
    names::{is_dns_label, is_domain_with_path, is_port_name},
};
use network_annotations::ingress::CLASS as CLASS_ANNOTATION;
use sampan_api::{
    ingress_annotations::{SSL_REDIRECT, TIMEOUT, timeout},
    is_name,
    views::{
        HTTPIngressPath, Ingress, IngressBackend, IngressClass, IngressClassParametersReference, IngressRule,
        IngressServiceBackend, IngressTLS, TypedLocalObjectReference, TypedObjectReference,
    },
};
use serde_json::Value;
use std::net::IpAddr;

/// Sequences that Exact and Prefix paths must not contain, and must not end with: such a path would never match.
const FORBIDDEN_IN_PATH: [&str; 5] = ["//", "/./", "/../", "%2f", "%2F"];
const FORBIDDEN_PATH_ENDINGS: [&str; 2] = ["/..", "/."];

/// Limit of a controller's name in bytes.
const MAX_CONTROLLER_BYTES: usize = 250;

pub fn ingress(object: &Document, causes: &mut Causes) {
    let spec = object.get(Ingress::SPEC);
    annotations(object, causes);
    if spec.rules().is_empty() && !spec.default_backend().is_set() {
        causes.add("spec", "required: defaultBackend or rules");
    }

    if let Some(class) = spec.ingress_class_name() {
        causes.name("spec.ingressClassName", class);
        let annotated = object.metadata.annotations.get(CLASS_ANNOTATION);
        if annotated.is_some_and(|annotated| annotated != class) {
            let field = format!("metadata.annotations.{CLASS_ANNOTATION}");
            causes.add(field, "must match spec.ingressClassName, or be left out");
        }
    }

    if spec.default_backend().is_set() {
        backend("spec.defaultBackend", spec.default_backend(), causes);
    }
    for (at, one) in spec.rules().iter().enumerate() {
        rule(&format!("spec.rules[{at}]"), one, causes);
    }

    for (at, tls) in spec.tls().iter().enumerate() {
        for (number, name) in tls.hosts().iter().enumerate() {
            host(format!("spec.tls[{at}].hosts[{number}]"), name, causes);
        }
        causes.optional_name(
            format_args!("spec.tls[{at}].secretName"),
            &tls.json()[IngressTLS::SECRET_NAME],
        );
    }
}

fn rule(at: &str, rule: IngressRule<'_>, causes: &mut Causes) {
    if !rule.host().is_empty() {
        host(format!("{at}.host"), rule.host(), causes);
    }

    let paths = rule.http().paths();
    if rule.http().is_set() && paths.is_empty() {
        causes.add(format!("{at}.http.paths"), "required: at least one");
    }
    for (number, one) in paths.iter().enumerate() {
        path(&format!("{at}.http.paths[{number}]"), one, causes);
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

fn path(at: &str, path: HTTPIngressPath<'_>, causes: &mut Causes) {
    let text = path.path();
    let field = || format!("{at}.path");
    match path.path_type().unwrap_or_default() {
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

    backend(&format!("{at}.backend"), path.backend(), causes);
}

fn backend(at: &str, backend: IngressBackend<'_>, causes: &mut Causes) {
    let resource = backend.resource();
    let required = [
        TypedLocalObjectReference::KIND.name,
        TypedLocalObjectReference::NAME.name,
    ];
    match (backend.service().is_set(), resource.is_set()) {
        (false, false) => causes.add(at, "required: service or resource"),
        (true, true) => causes.add(at, "must not have both service and resource"),
        (false, true) => causes.required(format_args!("{at}.resource"), resource.json(), &required),
        (true, false) => service(&format!("{at}.service"), backend.service(), causes),
    }
}

fn service(at: &str, service: IngressServiceBackend<'_>, causes: &mut Causes) {
    match service.name() {
        "" => causes.add(format!("{at}.name"), "required"),
        name if !is_dns_label(name) => {
            let message =
                format!("\"{name}\" is not a valid name of a Service: 1 to 63 lower-case letters, digits and '-'");
            causes.add(format!("{at}.name"), message);
        }
        _ => {}
    }

    let name = service.port().name();
    let number = service.port().number();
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
    let spec = object.get(IngressClass::SPEC);
    let controller = spec.controller();
    let field = "spec.controller";
    if controller.is_empty() {
        causes.add(field, "required: as in \"sampan.dev/ingress\"");
    } else if controller.len() > MAX_CONTROLLER_BYTES {
        causes.add(field, format!("at most {MAX_CONTROLLER_BYTES} bytes"));
    } else if !is_domain_with_path(controller) {
        let message = format!("\"{controller}\" is not a domain-prefixed path, such as \"sampan.dev/ingress\"");
        causes.add(field, message);
    }

    if spec.parameters().is_set() {
        parameters(spec.parameters(), causes);
    }
}

fn parameters(parameters: IngressClassParametersReference<'_>, causes: &mut Causes) {
    causes.add_if(parameters.kind().is_empty(), "spec.parameters.kind", "required");
    causes.add_if(parameters.name().is_empty(), "spec.parameters.name", "required");

    let namespace = parameters.namespace().unwrap_or_default();
    match parameters.scope().unwrap_or("Cluster") {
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
        (TypedObjectReference::API_GROUP.name, &formats::NAME),
        (TypedObjectReference::KIND.name, &formats::PATH_SEGMENT),
        (TypedObjectReference::NAME.name, &formats::PATH_SEGMENT),
        (TypedObjectReference::NAMESPACE.name, &formats::DNS_LABEL),
    ] {
        causes.formats(format_args!("{field}.{name}"), format, parent[field][name].as_str());
    }
}
