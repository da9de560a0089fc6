//! Warnings about well-known annotations, which count as fields. Annotations that other programs read on their own get none.
mod known;
#[cfg(test)]
mod tests;
mod unenforced;

pub(crate) use known::POD_SECURITY;

use crate::{Document, pod::template_path};
use known::{ANY, APPARMOR, OF_INTERFACE, OWN, RESTRICTING, SAFE_TO_EVICT, WITHOUT_EFFECT};
use network_annotations::{Meaning, backends, ingress, nginx, service};
use sampan_api::{
    Key, Selection,
    kinds::nearest,
    meta::{LAST_APPLIED, Meta},
    pod_model::well_known,
    time::Timestamp,
    views::{
        Container, EphemeralContainer, Ingress, IngressSpec, Pod, PodSpec, PodTemplateSpec, Service, ServiceSpec,
        StatefulSet,
    },
    wasm_annotations,
};
use sampan_state::Snapshot;
use serde_json::Value;
use std::collections::BTreeSet;

/// Limit of the warnings about one object, which become headers of a response.
const MAX_WARNINGS: usize = 32;

const NO_EFFECT: &str = "has no effect";

/// Returns the warnings about the annotations of an admitted object, and of its template of pods.
pub fn warnings(object: &Document, state: &Snapshot) -> Vec<String> {
    let mut warnings = Vec::from_iter(unenforced::of_policy(object, state));
    if object.is_custom() {
        return warnings;
    }

    warn_of_own(object, state, &mut warnings);
    warn_of_pod_template(object, state, &mut warnings);
    warn_of_claim_templates(object, &mut warnings);
    for key in object.metadata.labels.keys().filter(|_| object.kind == "Namespace") {
        let warning = misspelt_among(key, &[POD_SECURITY]);
        warnings.extend(warning.map(|warning| format!("metadata.labels[{key}]: {warning}")));
    }

    if warnings.len() > MAX_WARNINGS {
        warnings.sort_by_key(|warning| warning.contains(NO_EFFECT));
        let rest = warnings.split_off(MAX_WARNINGS).len();
        warnings.push(format!("{rest} more annotations are not honoured"));
    }
    warnings
}

fn warn_of_own(object: &Document, state: &Snapshot, warnings: &mut Vec<String>) {
    let kind = object.kind.as_str();
    let is_served = kind == "Ingress" && may_be_served(object, state);
    let problems = if is_served {
        warnings.extend(foreign_services(object, state));
        settings(&object.metadata, object.get(Ingress::SPEC).json()).problems
    } else {
        Vec::new()
    };

    let annotations = object.metadata.annotations.iter();
    for (key, value) in annotations.filter(|(key, _)| *key != LAST_APPLIED) {
        let specific = match kind {
            "Ingress" if is_served => {
                of_ingress(&problems, key, value).or_else(|| without_tls(object.get(Ingress::SPEC), key, value))
            }
            "Service" => of_service(object.get(Service::SPEC), key, value, state),
            "Pod" if is_of_pods(key) => of_pod(object.get(Pod::SPEC), key),
            _ => None,
        };
        let warning = specific.or_else(|| of_any_kind(kind, key, value, state));
        warnings.extend(warning.map(|warning| format!("metadata.annotations[{key}]: {warning}")));
    }
}

fn warn_of_pod_template(object: &Document, state: &Snapshot, warnings: &mut Vec<String>) {
    let Some(path) = template_path(&object.kind) else {
        return;
    };
    let template = PodTemplateSpec::new(object.at(path));

    for (key, value) in network_annotations::of(template.json()) {
        let warning = of_pod(template.spec(), key).or_else(|| of_any_kind("Pod", key, value, state));
        warnings.extend(warning.map(|warning| format!("{path}.metadata.annotations[{key}]: {warning}")));
    }
}

fn warn_of_claim_templates(object: &Document, warnings: &mut Vec<String>) {
    for (at, claim) in object
        .get(StatefulSet::SPEC)
        .volume_claim_templates()
        .iter()
        .enumerate()
    {
        for (key, _) in network_annotations::of(claim.json()) {
            let field = |warning| format!("spec.volumeClaimTemplates[{at}].metadata.annotations[{key}]: {warning}");
            warnings.extend(by_name("PersistentVolumeClaim", key).map(field));
        }
    }
}

/// Returns the warning about an annotation that does not depend on the object's fields.
fn of_any_kind(kind: &str, key: &str, value: &str, state: &Snapshot) -> Option<String> {
    // This allows what Sampan does anyway.
    if key == SAFE_TO_EVICT && value == "true" {
        return None;
    }
    misplaced(kind, key, value)
        .or_else(|| by_name(kind, key))
        .or_else(|| no_effect(&unenforced::of_mesh(key, value, state)?))
}

/// Returns the warnings about an update of the annotations that a node reads only when it starts a pod or a container.
pub fn update_warnings(stored: &Document, next: &Document) -> Vec<String> {
    if next.kind != "Pod" || next.is_custom() || stored.get(Pod::SPEC).node_name().is_empty() {
        return Vec::new();
    }

    let before = &stored.metadata.annotations;
    let after = &next.metadata.annotations;
    let keys = BTreeSet::from_iter(before.keys().chain(after.keys()).filter(|key| is_of_pods(key)));
    let changed = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));

    let why = "on a pod that has started: change the pod's template, or delete the pod and create it again";
    let warnings = changed.map(|key| format!("metadata.annotations[{key}]: the change {NO_EFFECT} {why}"));
    warnings.take(MAX_WARNINGS).collect()
}

/// Returns a warning if the restriction of an ingress controller is on a kind where no controller reads it.
fn misplaced(kind: &str, key: &str, value: &str) -> Option<String> {
    let is_behind_ingress = ["Pod", "Namespace"].contains(&kind) || template_path(kind).is_some();
    if !is_behind_ingress || ingress::meaning(key, value) != Meaning::Restriction {
        return None;
    }
    no_effect("it is for an Ingress or its Service")
}

fn no_effect(why: &str) -> Option<String> {
    Some(format!("{NO_EFFECT}: {why}"))
}

fn is_of_pods(key: &str) -> bool {
    key.starts_with(APPARMOR) || key.starts_with(wasm_annotations::PREFIX) || OF_INTERFACE.contains(&key)
}

fn without_effect(kind: &str, key: &str) -> Option<String> {
    let mut rows = WITHOUT_EFFECT.iter();
    let (.., remedy) = rows.find(|(of, prefix, _)| [kind, ANY].contains(of) && key.starts_with(prefix))?;
    no_effect(remedy)
}

/// Returns the warning that a key gets on a kind, whatever its value.
fn by_name(kind: &str, key: &str) -> Option<String> {
    if is_of_pods(key) {
        return no_effect("set it on a pod, or on a workload's template of pods").filter(|_| kind != "Pod");
    }
    if let Some((_, kinds)) = OWN.iter().find(|(own, _)| *own == key) {
        let fits = *kinds == ANY || kinds.split(", ").any(|one| one == kind);
        return if fits {
            None
        } else {
            no_effect(&format!("it is for {kinds}"))
        };
    }
    without_effect(kind, key)
        .or_else(|| misspelt(key))
        .or_else(|| misspelt_among(key, RESTRICTING))
}

/// Returns a warning if a key resembles one of Kubernetes' keys or prefixes. The domain and the name must each be similar,
/// since many unrelated keys share a long domain.
fn misspelt_among(key: &str, known: &[&str]) -> Option<String> {
    let (domain, name) = key.split_once('/')?;
    let domain = domain.replace("k8s.io", "kubernetes.io");
    let parts = || known.iter().filter_map(|known| known.split_once('/'));
    let domain = nearest(&domain, parts().map(|(domain, _)| domain))?;
    let names = parts().filter(|(of, _)| *of == domain);
    let name = nearest(
        name,
        names.map(|(_, known)| if known.is_empty() { name } else { known }),
    )?;
    let meant = format!("{domain}/{name}");
    no_effect(&format!("did you mean \"{meant}\"?")).filter(|_| meant != key)
}

fn misspelt(key: &str) -> Option<String> {
    let (domain, name) = key.split_once('/')?;
    let own = || OWN.iter().map(|(own, _)| *own).chain([wasm_annotations::ALLOWED_HOSTS]);
    let same_name = own().find(|own| own.split_once('/').is_some_and(|(_, own)| own == name));
    let is_ours = domain == "sampan.dev" || domain.ends_with(".sampan.dev");
    if !is_ours && same_name.is_none() {
        return None;
    }
    match nearest(key, own()).or(same_name.filter(|_| is_ours)) {
        Some(near) => no_effect(&format!("did you mean \"{near}\"?")),
        None => no_effect("Sampan has no such annotation").filter(|_| is_ours),
    }
}

fn of_pod(spec: PodSpec<'_>, key: &str) -> Option<String> {
    if OF_INTERFACE.contains(&key) && spec.host_network() {
        return no_effect("a pod with hostNetwork has no interface of its own");
    }

    let name = key.strip_prefix(APPARMOR)?;
    let containers = spec.containers().iter().chain(spec.init_containers());
    let ephemeral = spec.ephemeral_containers().iter().map(EphemeralContainer::name);
    let exists = containers
        .map(Container::name)
        .chain(ephemeral)
        .any(|known| known == name);
    no_effect("the pod has no container of this name").filter(|_| !exists)
}

pub(crate) fn class_of(meta: &Meta, spec: &Value, created: Option<Timestamp>) -> ingress::Class {
    let annotation = |key: &str| meta.annotations.get(key).map(String::as_str);
    ingress::Class::new(&meta.name, spec, annotation, created.map_or(0, |time| time.as_millis()))
}

pub(crate) fn classes(state: &Snapshot) -> Vec<ingress::Class> {
    let selection = Selection::of("ingressclasses.networking.k8s.io");
    let classes = state.list(&selection).map(|(_, class)| {
        let meta = &class.metadata;
        class_of(meta, &class.field_value("spec"), meta.creation_timestamp)
    });
    classes.collect()
}

/// Returns false if an Ingress is of another controller. A missing class may yet be created for Sampan.
fn may_be_served(object: &Document, state: &Snapshot) -> bool {
    let annotated = object.metadata.annotations.get(ingress::CLASS).map(String::as_str);
    ingress::is_served(
        ingress::class_name(object.get(Ingress::SPEC).json(), annotated),
        &classes(state),
    ) != Some(false)
}

/// Returns a warning for each Service of another namespace that an Ingress leads to without its consent.
fn foreign_services(ingress: &Document, state: &Snapshot) -> Vec<String> {
    let service = |namespace: &str, name: &str| {
        Some(Document::from(&*state.get(&Key::new("services", namespace, name))?).to_value())
    };
    let grants = |namespace: &str| {
        let selection = Selection::within("referencegrants.gateway.networking.k8s.io", namespace);
        state
            .list(&selection)
            .map(|(_, grant)| grant.field_value("spec"))
            .collect()
    };
    backends::refusals(&ingress.to_value(), &service, &grants)
}

pub(crate) fn settings(meta: &Meta, spec: &Value) -> nginx::Settings {
    let annotations = meta
        .annotations
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()));
    nginx::Settings::read(annotations, &nginx::Rules::of(&meta.namespace, spec))
}

fn of_ingress(problems: &[nginx::Problem], key: &str, value: &str) -> Option<String> {
    match problems.iter().find(|problem| problem.key == key) {
        Some(problem) if problem.closes => Some(problem.message.clone()),
        Some(problem) => no_effect(&problem.message),
        None if key == well_known::REWRITE && !ingress::is_rewrite(value) => {
            no_effect("expected a path that begins with /, without spaces, ? and #")
        }
        None => None,
    }
}

/// ingress-nginx ignores its `ssl-redirect` for a host without a certificate, so some manifests have it without meaning it.
fn without_tls(spec: IngressSpec<'_>, key: &str, value: &str) -> Option<String> {
    let applies = key == ingress::NGINX_SSL_REDIRECT && ingress::redirects_without_tls(value, spec.json());
    let warning = "HTTP is redirected although the Ingress has no spec.tls: add a certificate, name a load balancer \
                   that ends TLS in --ingress-trusted-proxies, or remove the annotation";
    applies.then(|| warning.to_owned())
}

fn of_service(spec: ServiceSpec<'_>, key: &str, value: &str, state: &Snapshot) -> Option<String> {
    let has_other_controller = || !classes(state).iter().all(ingress::Class::is_ours);
    match ingress::meaning(key, value) {
        Meaning::Restriction if !has_other_controller() => {
            return Some(format!(
                "if an Ingress leads to this Service, {}",
                ingress::refusal(key)
            ));
        }
        Meaning::NoEffect if !has_other_controller() => return no_effect(ingress::FOR_ANOTHER),
        _ => {}
    }

    if key == service::PROXY {
        let is_known = [service::PROXY_GATEWAY, service::PROXY_INGRESS].contains(&value);
        return no_effect("expected ingress or gateway").filter(|_| !is_known);
    }

    if spec.type_() != ServiceSpec::TYPE_LOAD_BALANCER {
        return no_effect("it needs the type LoadBalancer").filter(|_| service::is_honoured(key));
    }
    match service::meaning(key, value) {
        _ if !service::is_served(spec.load_balancer_class().unwrap_or_default()) => None,
        Meaning::Restriction => Some(service::refusal(key)),
        Meaning::NoEffect if service::requests_address(key) => no_effect("use spec.loadBalancerIP"),
        Meaning::NoEffect => without_effect("Service", key)
            .or_else(|| no_effect("it is for another load balancer, which spec.loadBalancerClass would have to name")),
        Meaning::Accepted if key == service::SOURCE_RANGES && !spec.load_balancer_source_ranges().is_empty() => {
            no_effect("spec.loadBalancerSourceRanges goes first")
        }
        Meaning::Accepted => None,
    }
}
