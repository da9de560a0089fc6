//! Changes for Ingresses.
use super::check::{Check, Finding, INGRESSES, described, joined, those};
use crate::{
    any_object::{metadata_of, to_text_map},
    commands::upgrade::inventory::{CERTIFICATES, Inventory},
};
use network_annotations::{
    Meaning,
    hosts::{Claims, Hosts, annotations_that_keep_sharing, wildcard_of},
    ingress::{CLASS, class_name, meaning, needs_https},
    nginx::config_map,
};
use sampan_api::{
    Key,
    views::{ConfigMap, HTTPIngressPath, Ingress, IngressClass, IngressRule, IngressSpec, IngressTLS},
};
use sampan_manifests::doc::Doc;
use std::collections::{BTreeSet, HashMap};

pub const CHECKS: &[Check] = &[
    Check {
        name: "DefaultBackend",
        is_harmful: true,
        change: "A default backend, or a rule without a host, will not serve the hosts of other Ingresses. Unmatched paths of these hosts will get 404.",
        step: "Give the Ingresses of these hosts a default backend or a rule for /.",
        find: default_backends,
    },
    Check {
        name: "ForeignWildcard",
        is_harmful: true,
        change: "A wildcard will not serve the unmatched paths of another namespace's host. They will get 404.",
        step: "Give these Ingresses a rule for /, or name the wildcard's namespace in ingress.sampan.dev/share-hosts-with.",
        find: foreign_wildcards,
    },
    Check {
        name: "SharedHost",
        is_harmful: false,
        change: "A host will belong to the namespace of its oldest Ingress. These Ingresses will share theirs, as they do now.",
        step: "Copy their new annotation ingress.sampan.dev/share-hosts-with into your manifests, without the namespaces that you distrust.",
        find: shared_hosts,
    },
    Check {
        name: "PatternBesideRestriction",
        is_harmful: true,
        change: "A pattern will no longer serve a path past the login or the allow-list of another Ingress for its host.",
        step: "If their paths overlap, give both the same restrictions, or begin the paths with different literal text.",
        find: patterns_beside_restrictions,
    },
    Check {
        name: "NginxConfigMap",
        is_harmful: true,
        change: "These Ingresses will get the restrictions of ingress-nginx's ConfigMap, and with blocked-by they will answer 403.",
        step: "Move the settings into annotations, and remove them from the ConfigMap.",
        find: inherited_restrictions,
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
                !spec(ingress).tls().is_empty() && !is_decided(ingress)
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
    metadata_of(&ingress.value).annotations().contains_key(annotation)
}

fn spec(ingress: &Doc) -> IngressSpec<'_> {
    Ingress::new(&ingress.value).spec()
}

fn rules(ingress: &Doc) -> impl Iterator<Item = IngressRule<'_>> {
    spec(ingress).rules().iter()
}

fn hosts(ingress: &Doc) -> impl Iterator<Item = &str> {
    rules(ingress)
        .filter(|rule| rule.has(IngressRule::HOST))
        .map(IngressRule::host)
}

fn has_default(ingress: &Doc) -> bool {
    spec(ingress).default_backend().is_set()
}

/// Returns the hosts that have paths without a rule.
fn incomplete_hosts(inventory: &Inventory) -> BTreeSet<&str> {
    let takes_all = |path: HTTPIngressPath<'_>| matches!(path.path(), "" | "/") && path.path_type() != Some("Exact");
    let mut complete = BTreeSet::new();
    for ingress in inventory.all(INGRESSES) {
        let is_complete = |rule: &IngressRule<'_>| has_default(ingress) || rule.http().paths().iter().any(takes_all);
        complete.extend(rules(ingress).filter(is_complete).map(IngressRule::host));
    }

    let all = inventory.all(INGRESSES).flat_map(hosts);
    all.filter(|host| !complete.contains(host)).collect()
}

fn default_backends(inventory: &Inventory) -> Vec<Finding> {
    let falling = incomplete_hosts(inventory);
    let is_for_all = |ingress: &&Doc| has_default(ingress) || rules(ingress).any(|rule| rule.host().is_empty());
    described(inventory.all(INGRESSES).filter(is_for_all), |_| joined(&falling))
}

fn foreign_wildcards(inventory: &Inventory) -> Vec<Finding> {
    let mut claims = Vec::from_iter(inventory.all(INGRESSES).map(|ingress| Claims::of(&ingress.value)));
    let shared = annotations_that_keep_sharing(&claims);
    for one in &mut claims {
        let items = shared
            .get(&one.id)
            .into_iter()
            .flat_map(|items| network_annotations::list(items));
        one.shared_with.extend(items.map(str::to_owned));
    }

    let owners = Hosts::from_iter(claims);
    let incomplete = incomplete_hosts(inventory);
    let loses_wildcard = |host: &&str| {
        let has_wildcard = wildcard_of(host).is_some_and(|wildcard| owners.owner(&wildcard).is_some());
        incomplete.contains(host) && has_wildcard && !owners.falls_to_wildcard(host)
    };
    described(inventory.all(INGRESSES), |ingress| {
        joined(hosts(ingress).filter(loses_wildcard))
    })
}

fn shared_hosts(inventory: &Inventory) -> Vec<Finding> {
    let ingresses = inventory.all(INGRESSES).map(|ingress| Claims::of(&ingress.value));
    let certificates = inventory
        .all(CERTIFICATES)
        .map(|certificate| Claims::of_certificate(&certificate.value));
    let annotations = annotations_that_keep_sharing(&Vec::from_iter(ingresses.chain(certificates)));

    let findings = annotations.into_iter().map(|(id, detail)| Finding {
        key: Key::new(INGRESSES, &id.namespace, &id.name),
        detail,
    });
    findings.collect()
}

fn patterns_beside_restrictions(inventory: &Inventory) -> Vec<Finding> {
    fn restrictions(ingress: &Doc) -> Vec<(&str, &str)> {
        let annotations = network_annotations::of(&ingress.value);
        annotations
            .filter(|(key, value)| meaning(key, value) == Meaning::Restriction)
            .collect()
    }
    let has_patterns = |ingress: &&Doc| {
        ["use-regex", "rewrite-target"]
            .iter()
            .any(|name| has(ingress, &format!("nginx.ingress.kubernetes.io/{name}")))
    };

    let mut restricted = HashMap::<&str, Vec<&Doc>>::new();
    for ingress in inventory.all(INGRESSES).filter(|one| !restrictions(one).is_empty()) {
        hosts(ingress).for_each(|host| restricted.entry(host).or_default().push(ingress));
    }
    described(inventory.all(INGRESSES).filter(has_patterns), |ingress| {
        let beside = hosts(ingress).filter_map(|host| restricted.get(host)).flatten();
        let others = beside.filter(|other| restrictions(other) != restrictions(ingress));
        joined(others.map(|other| format!("ingress/{} -n {}", other.name(), other.namespace())))
    })
}

fn inherited_restrictions(inventory: &Inventory) -> Vec<Finding> {
    let is_of_controller =
        |map: &&Doc| config_map::is_of_controller(map.name(), &to_text_map(metadata_of(&map.value).labels()));
    let maps = Vec::from_iter(inventory.all("configmaps").filter(is_of_controller));
    let is_taken_over = |ingress: &&Doc| {
        let annotated = metadata_of(&ingress.value).annotations().get(CLASS);
        let name = class_name(spec(ingress).json(), annotated);
        let mut classes = inventory.all("ingressclasses.networking.k8s.io");
        classes.any(|class| {
            name == Some(class.name()) && config_map::is_replacing_class(class.name(), &class.value[IngressClass::SPEC])
        })
    };

    described(inventory.all(INGRESSES).filter(is_taken_over), |ingress| {
        let own = to_text_map(metadata_of(&ingress.value).annotations());
        let settings = maps.iter().map(|map| ConfigMap::new(&map.value).data().json());
        joined(settings.flat_map(|data| config_map::missing_annotations(data, &own).into_keys()))
    })
}

fn redirected_hosts(inventory: &Inventory) -> Vec<Finding> {
    let entries = inventory.all(INGRESSES).flat_map(|ingress| spec(ingress).tls());
    let named = BTreeSet::from_iter(entries.flat_map(IngressTLS::hosts));
    let is_decided = |ingress: &Doc| {
        network_annotations::of(&ingress.value)
            .any(|(key, value)| key.ends_with("/ssl-redirect") || needs_https(key, value))
    };

    described(
        inventory.all(INGRESSES).filter(|ingress| !is_decided(ingress)),
        |ingress| {
            let covers = |entry: IngressTLS<'_>, host: &str| {
                let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
                entry.hosts().is_empty() || wildcard.is_some_and(|wildcard| entry.hosts().contains(&wildcard))
            };
            let own = spec(ingress).tls();
            joined(hosts(ingress).filter(|host| named.contains(host) || own.iter().any(|entry| covers(entry, host))))
        },
    )
}

fn unverified_login(ingress: &Doc) -> Option<String> {
    let url = metadata_of(&ingress.value)
        .annotations()
        .get("nginx.ingress.kubernetes.io/auth-url")?;
    // Only the host is shown, since the rest may have credentials.
    let authority = url.trim().strip_prefix("https://")?.split(['/', '?']).next()?;
    let host = authority.rsplit('@').next()?;
    (!has(ingress, "ingress.sampan.dev/login-ca-secret")).then(|| host.to_owned())
}
