//! Allows the hosts and external addresses that the source's namespaces use, and names the Services that need to consent.
use crate::import::{
    item::Mode,
    plan::{ImportPlan, Section},
};
use network_annotations::{
    backends::{self, SHARE_SERVICE},
    external_ips,
    hosts::{self, Claims, Id, SHARE_HOSTS},
};
use sampan_api::views::ServiceSpec;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub fn apply(plan: &mut ImportPlan) {
    share_hosts(plan);
    allow_external_addresses(plan);
    name_foreign_services(plan);
}

fn share_hosts(plan: &mut ImportPlan) {
    let certificates = plan.select(|item| item.moves() && item.is("cert-manager.io", "Certificate"));
    let mut claims = Vec::from_iter(
        certificates
            .iter()
            .map(|at| Claims::of_certificate(&plan.items[*at].object)),
    );
    let ingresses = plan.moving("Ingress");
    claims.extend(ingresses.iter().map(|at| Claims::of(&plan.items[*at].object)));

    let annotations = hosts::annotations_that_keep_sharing(&claims);
    for at in ingresses {
        let item = &mut plan.items[at];
        if let Some(value) = annotations.get(&Id::new(item.namespace(), item.name())) {
            item.annotate(SHARE_HOSTS, value);
            let next = format!("Add its new annotation {SHARE_HOSTS} to the manifest or the chart.");
            plan.translated(
                at,
                "A host belongs to one namespace. This Ingress shares its hosts as before.",
                &next,
            );
        }
    }
}

fn allow_external_addresses(plan: &mut ImportPlan) {
    let mut specs = BTreeMap::<String, Vec<Value>>::new();
    for service in plan.moving("Service").into_iter().map(|at| &plan.items[at]) {
        if !ServiceSpec::new(service.spec()).external_ips().is_empty() {
            specs
                .entry(service.namespace().to_owned())
                .or_default()
                .push(service.spec().clone());
        }
    }

    for (name, specs) in specs {
        let known = plan.position(&format!("namespace/{name}"));
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let at = known.unwrap_or_else(|| plan.add(namespace, Mode::Complete));
        if let Some(value) = external_ips::allowing(&specs, plan.items[at].annotation(external_ips::ALLOWED)) {
            plan.items[at].annotate(external_ips::ALLOWED, &value);
            plan.translated(
                at,
                "An annotation of this Namespace allows the externalIPs of its Services.",
                "",
            );
        }
    }
}

/// Consent is left to the operator, since the source's NetworkPolicies may have kept the ingress controller out.
fn name_foreign_services(plan: &mut ImportPlan) {
    let grants = plan.select(|item| item.moves() && item.is("gateway.networking.k8s.io", "ReferenceGrant"));
    for at in plan.moving("Ingress") {
        let items = &plan.items;
        let ingress = &items[at];
        let service = |namespace: &str, name: &str| {
            let id = format!("service/{namespace}/{name}");
            let consenting = plan.options.consenting.iter().find(|service| service.id == id);
            Some(consenting.or(plan.find(&id))?.object.clone())
        };
        let grants = |namespace: &str| {
            let beside = grants
                .iter()
                .map(|at| &items[*at])
                .filter(|grant| grant.namespace() == namespace);
            beside.map(|grant| grant.spec().clone()).collect()
        };

        let cause = ingress.setting("consent");
        for refusal in BTreeSet::from_iter(backends::refusals(&ingress.object, &service, &grants)) {
            let next = format!("Give that Service the annotation {SHARE_SERVICE}.");
            plan.tell(Section::WillNotWork, &cause, &format!("In Sampan, {refusal}."), &next);
        }
    }
}
