//! Ingresses and IngressClasses.
pub(crate) mod hosts;
pub(crate) mod owned_hosts;
mod shadowed;
#[cfg(test)]
mod tests;
mod validation;

use crate::{Document, Request, Strategy, default_class, type_table::Scope};
use network_annotations::ingress::CLASS as CLASS_ANNOTATION;
use sampan_api::{
    ApiError,
    pod_model::well_known::DEFAULT_INGRESS_CLASS as DEFAULT_CLASS,
    views::{Ingress, IngressBackend, IngressClass, IngressClassSpec, IngressSpec},
};
use sampan_printers::columns::{AGE, NAME, SHOWN, or_else, or_none, standard};
use serde_json::json;
use std::collections::BTreeSet;

const CLASSES: &str = "ingressclasses.networking.k8s.io";

pub(crate) const INGRESS: Strategy = Strategy {
    kinds: &["Ingress"],
    validate: validation::ingress,
    type_rules: &[
        ("IngressBackend", Scope::Client, |backend, causes| {
            validation::reference(IngressBackend::RESOURCE.name, backend, causes)
        }),
        ("IngressClassSpec", Scope::Client, |spec, causes| {
            validation::reference(IngressClassSpec::PARAMETERS.name, spec, causes)
        }),
    ],
    prepare_creation: |object| object.set("status", json!({"loadBalancer": {}})),
    admit,
    before_deletion: owned_hosts::before_deletion,
    columns: &[
        NAME,
        standard("CLASS", |o, _| {
            or_none(Ingress::new(o).spec().ingress_class_name().unwrap_or_default())
        }),
        standard("HOSTS", |o, _| hosts(Ingress::new(o))),
        standard("ADDRESS", |o, _| address(Ingress::new(o))),
        standard("PORTS", |o, _| ports(Ingress::new(o))),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const INGRESS_CLASS: Strategy = Strategy {
    kinds: &["IngressClass"],
    validate: validation::class,
    admit: |request, class| {
        crate::nginx_settings::admit_class(request, class)?;
        hosts::admit_class(request, class)
    },
    columns: &[
        NAME,
        standard("CONTROLLER", |o, _| IngressClass::new(o).spec().controller().to_owned()),
        standard("PARAMETERS", |o, _| parameters(IngressClass::new(o))),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// Gives a new Ingress without a class the default one, and checks its hosts and restrictions.
fn admit(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    if request.stored.is_none()
        && !next.get(Ingress::SPEC).has(IngressSpec::INGRESS_CLASS_NAME)
        && !next.metadata.annotations.contains_key(CLASS_ANNOTATION)
        && let Some(class) = default_class::name(CLASSES, DEFAULT_CLASS, request.state)
    {
        next.set_in_spec(IngressSpec::INGRESS_CLASS_NAME.name, class.into());
    }

    crate::nginx_settings::admit_ingress(request, next)?;
    hosts::admit(request, next)?;
    shadowed::admit(request, next)
}

/// Returns the first hosts. If more rules follow, adds the number of rules beyond these.
fn hosts(ingress: Ingress<'_>) -> String {
    let rules = ingress.spec().rules();
    let hosts = rules.iter().enumerate().map(|(at, rule)| (at, rule.host()));
    let shown: Vec<(usize, &str)> = hosts.filter(|(_, host)| !host.is_empty()).take(SHOWN).collect();
    let names: Vec<&str> = shown.iter().map(|(_, host)| *host).collect();

    match shown.last() {
        None => "*".to_owned(),
        Some((last, _)) if shown.len() == SHOWN && last + 1 < rules.len() => {
            format!("{} + {} more...", names.join(","), rules.len() - SHOWN)
        }
        Some(_) => names.join(","),
    }
}

/// Returns the addresses of an Ingress.
fn address(ingress: Ingress<'_>) -> String {
    let points = ingress.status().load_balancer().ingress().iter();
    let addresses = points.map(|point| or_else(point.ip(), point.hostname()));
    let addresses: BTreeSet<String> = addresses.filter(|address| !address.is_empty()).collect();
    addresses.into_iter().collect::<Vec<_>>().join(",")
}

fn ports(ingress: Ingress<'_>) -> String {
    let has_tls = !ingress.spec().tls().is_empty();
    if has_tls { "80, 443" } else { "80" }.to_owned()
}

/// Returns the parameters of an IngressClass: `Config.example.com/fast`.
fn parameters(class: IngressClass<'_>) -> String {
    let parameters = class.spec().parameters();
    if parameters.kind().is_empty() {
        return or_none("");
    }

    let group = parameters.api_group().unwrap_or_default();
    let dot = if group.is_empty() { "" } else { "." };
    format!("{}{dot}{group}/{}", parameters.kind(), parameters.name())
}
