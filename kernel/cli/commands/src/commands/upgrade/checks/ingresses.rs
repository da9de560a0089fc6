//! Changes for Ingresses.
use super::check::{Check, Finding, INGRESSES, described, joined, texts, those};
use crate::commands::upgrade::inventory::Inventory;
use network_annotations::ingress::needs_https;
use sampan_manifests::doc::{Doc, list, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub const CHECKS: &[Check] = &[
    Check {
        name: "DefaultBackend",
        is_harmful: true,
        change: "A default backend will serve only the hosts of its own namespace. Unmatched paths of these hosts will get 404.",
        step: "Give the Ingresses of these hosts a default backend or a rule for /.",
        find: default_backends,
    },
    Check {
        name: "SharedHost",
        is_harmful: false,
        change: "A host will belong to the namespace of its oldest Ingress. These are shared between namespaces, and stay so.",
        step: "Check that each is meant to be shared, and add ingress.sampan.dev/share-hosts-with to the manifest of the oldest.",
        find: shared_hosts,
    },
    Check {
        name: "RedirectToHttps",
        is_harmful: true,
        change: "A host of spec.tls will redirect HTTP to HTTPS, which loops behind a load balancer that ends TLS.",
        step: "Name that load balancer in --ingress-trusted-proxies. To keep HTTP, set ingress.sampan.dev/ssl-redirect: \"false\".",
        find: redirected_hosts,
    },
    Check {
        name: "StrictTransportSecurity",
        is_harmful: true,
        change: "HTTPS responses will tell browsers to refuse HTTP for a year, for the host and all names below it.",
        step: "Decide with ingress.sampan.dev/strict-transport-security: max-age=0 turns that off.",
        find: |all| {
            let is_decided = |ingress: &Doc| has(ingress, "ingress.sampan.dev/strict-transport-security");
            those(all.all(INGRESSES), |ingress| {
                !list(&ingress.value, "/spec/tls").is_empty() && !is_decided(ingress)
            })
        },
    },
    Check {
        name: "VerifiedLogin",
        is_harmful: true,
        change: "The certificate of an auth-url will be verified. If that fails, requests will get 500.",
        step: "For a private authority, put it into ca.crt of a Secret, and name that in ingress.sampan.dev/login-ca-secret.",
        find: |all| described(all.all(INGRESSES), unverified_login),
    },
    Check {
        name: "ProxyDefaults",
        is_harmful: false,
        change: "The proxy will remove request headers with _ or . in their names, and gather an upload without a length first.",
        step: "Where an application needs it, set ingress.sampan.dev/underscores-in-headers: \"true\" or \
               nginx.ingress.kubernetes.io/proxy-request-buffering: \"off\".",
        find: |all| those(all.all(INGRESSES), |_| true),
    },
];

fn has(ingress: &Doc, annotation: &str) -> bool {
    !ingress.value["metadata"]["annotations"][annotation].is_null()
}

fn rules(ingress: &Doc) -> impl Iterator<Item = &Value> {
    list(&ingress.value, "/spec/rules").iter()
}

fn hosts(ingress: &Doc) -> impl Iterator<Item = &str> {
    rules(ingress).filter_map(|rule| rule["host"].as_str())
}

/// Returns the namespaces that have rules for each host.
fn namespaces_by_host(inventory: &Inventory) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut namespaces = BTreeMap::<_, BTreeSet<_>>::new();
    for ingress in inventory.all(INGRESSES) {
        for host in hosts(ingress) {
            namespaces.entry(host).or_default().insert(ingress.namespace());
        }
    }
    namespaces
}

fn default_backends(inventory: &Inventory) -> Vec<Finding> {
    let has_default = |ingress: &Doc| ingress.at("/spec/defaultBackend").is_object();
    let takes_all = |path: &Value| matches!(text(path, "/path"), "" | "/") && path["pathType"] != "Exact";
    let mut complete = BTreeSet::new();
    for ingress in inventory.all(INGRESSES) {
        let is_complete = |rule: &&Value| has_default(ingress) || list(rule, "/http/paths").iter().any(takes_all);
        complete.extend(rules(ingress).filter(is_complete).map(|rule| text(rule, "/host")));
    }

    let mut falling = namespaces_by_host(inventory);
    falling.retain(|host, _| !complete.contains(host));
    described(
        inventory.all(INGRESSES).filter(|ingress| has_default(ingress)),
        |ingress| {
            let foreign = falling
                .iter()
                .filter(|(_, namespaces)| !namespaces.contains(ingress.namespace()));
            joined(foreign.map(|(host, _)| host))
        },
    )
}

fn shared_hosts(inventory: &Inventory) -> Vec<Finding> {
    let namespaces = namespaces_by_host(inventory);
    let is_shared = |host: &&str| namespaces.get(host).is_some_and(|namespaces| namespaces.len() > 1);
    described(inventory.all(INGRESSES), |ingress| {
        joined(hosts(ingress).filter(is_shared))
    })
}

fn redirected_hosts(inventory: &Inventory) -> Vec<Finding> {
    let entries = inventory
        .all(INGRESSES)
        .flat_map(|ingress| list(&ingress.value, "/spec/tls"));
    let named = BTreeSet::from_iter(entries.flat_map(|entry| texts(entry, "/hosts")));
    let is_decided = |ingress: &Doc| {
        network_annotations::of(&ingress.value)
            .any(|(key, value)| key.ends_with("/ssl-redirect") || needs_https(key, value))
    };

    described(
        inventory.all(INGRESSES).filter(|ingress| !is_decided(ingress)),
        |ingress| {
            let covers = |entry: &Value, host: &str| {
                let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
                list(entry, "/hosts").is_empty() || texts(entry, "/hosts").any(|one| Some(one) == wildcard.as_deref())
            };
            let own = list(&ingress.value, "/spec/tls");
            joined(hosts(ingress).filter(|host| named.contains(host) || own.iter().any(|entry| covers(entry, host))))
        },
    )
}

fn unverified_login(ingress: &Doc) -> Option<String> {
    let url = ingress.value["metadata"]["annotations"]["nginx.ingress.kubernetes.io/auth-url"].as_str()?;
    // Only the host is shown, since the rest may have credentials.
    let authority = url.trim().strip_prefix("https://")?.split(['/', '?']).next()?;
    let host = authority.rsplit('@').next()?;
    (!has(ingress, "ingress.sampan.dev/login-ca-secret")).then(|| host.to_owned())
}
