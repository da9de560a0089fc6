//! Changes for the objects of the Gateway API, and for the backends of routes and Ingresses.
use super::check::{Check, Finding, INGRESSES, POLICIES, described, joined, selects, texts, those, unfinished_pods};
use crate::commands::upgrade::inventory::Inventory;
use network_annotations::{Meaning, ingress};
use sampan_api::ingress_references::is_of_gateway_api;
use sampan_manifests::doc::{Doc, entries, list, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub const CHECKS: &[Check] = &[
    Check {
        name: "RestrictedRoute",
        is_harmful: true,
        change: "A Gateway or route whose annotation restricts access will not be served, since it cannot be enforced there.",
        step: "Use an Ingress or an ExtensionRef, or remove the annotation.",
        find: |all| described(of_gateway_api(all), restrictions),
    },
    Check {
        name: "UnsupportedProtocol",
        is_harmful: true,
        change: "A route with the condition UnsupportedProtocol will answer 500, instead of sending requests in clear.",
        step: "Add a BackendTLSPolicy, or correct the appProtocol of the Service's port.",
        find: |all| {
            let is_unsupported = |parent: &Value| {
                list(parent, "/conditions")
                    .iter()
                    .any(|one| one["reason"] == "UnsupportedProtocol")
            };
            those(of_gateway_api(all), |route| {
                list(&route.value, "/status/parents").iter().any(is_unsupported)
            })
        },
    },
    Check {
        name: "BackendInOtherNamespace",
        is_harmful: true,
        change: "An Ingress or route will answer 503 if its Service leads to another namespace that does not consent.",
        step: "Name the Service there in an ExternalName, and give it ingress.sampan.dev/share-service-with or a ReferenceGrant.",
        find: foreign_backends,
    },
    Check {
        name: "PolicyBlocksProxy",
        is_harmful: true,
        change: "NetworkPolicies will hold for the proxy of a pod's own node, so these backends will answer 502.",
        step: "Give their pods an ingress rule that admits the namespace ingress-nginx, which need not exist.",
        find: isolated_backends,
    },
    Check {
        name: "PolicyBlocksClients",
        is_harmful: false,
        change: "An egress policy will keep its pods from Ingresses and Gateways, also on their own node.",
        step: "If the pods need them, add an egress rule for the namespace ingress-nginx.",
        find: |all| {
            let has_proxy = !backends(all).is_empty();
            those(all.all(POLICIES), |policy| {
                has_proxy && is_of_type(policy, "Egress") && !admits_proxy(policy, "/spec/egress", "/to")
            })
        },
    },
];

fn of_gateway_api(inventory: &Inventory) -> impl Iterator<Item = &Doc> {
    let lists = inventory
        .objects
        .iter()
        .filter(|(resource, _)| is_of_gateway_api(resource));
    lists.flat_map(|(_, objects)| objects)
}

fn restrictions(object: &Doc) -> Option<String> {
    let annotations = network_annotations::of(&object.value);
    joined(
        annotations
            .filter(|(key, value)| ingress::meaning(key, value) == Meaning::Restriction)
            .map(|(key, _)| key),
    )
}

/// Returns the Services that Ingresses and routes name.
fn backends(inventory: &Inventory) -> Vec<&Doc> {
    let mut named = BTreeSet::new();
    for ingress in inventory.all(INGRESSES) {
        let paths = list(&ingress.value, "/spec/rules")
            .iter()
            .flat_map(|rule| list(rule, "/http/paths"));
        let backends = paths
            .map(|path| &path["backend"])
            .chain([ingress.at("/spec/defaultBackend")]);
        named.extend(backends.map(|backend| (ingress.namespace(), text(backend, "/service/name"))));
    }

    for route in of_gateway_api(inventory) {
        let backends = list(&route.value, "/spec/rules")
            .iter()
            .flat_map(|rule| list(rule, "/backendRefs"));
        named.extend(backends.map(|one| {
            (
                one["namespace"].as_str().unwrap_or(route.namespace()),
                text(one, "/name"),
            )
        }));
    }

    let services = inventory.all("services");
    services
        .filter(|service| named.contains(&(service.namespace(), service.name())))
        .collect()
}

fn foreign_backends(inventory: &Inventory) -> Vec<Finding> {
    let pods = unfinished_pods(inventory).filter(|pod| pod.at("/spec/hostNetwork") != true);
    let mut owners = BTreeMap::from_iter(pods.map(|pod| (pod.text("/status/podIP"), pod.namespace())));
    owners.extend(
        inventory
            .all("services")
            .map(|service| (service.text("/spec/clusterIP"), service.namespace())),
    );

    described(backends(inventory).into_iter(), |service| {
        let by_name = match Vec::from_iter(service.text("/spec/externalName").split('.'))[..] {
            [.., namespace, "svc"]
            | [.., namespace, "svc", "cluster", "local"]
            | [.., namespace, "svc", "cluster", "local", ""] => Some(namespace),
            _ => None,
        };
        let is_own = |slice: &&Doc| {
            slice.namespace() == service.namespace()
                && slice.value["metadata"]["labels"]["kubernetes.io/service-name"] == service.name()
        };
        let slices = inventory.all("endpointslices.discovery.k8s.io").filter(is_own);
        let addresses = slices
            .flat_map(|slice| list(&slice.value, "/endpoints"))
            .flat_map(|one| texts(one, "/addresses"));

        let namespaces = addresses
            .filter_map(|address| owners.get(address).copied())
            .chain(by_name);
        joined(namespaces.filter(|namespace| *namespace != service.namespace()))
    })
}

fn is_of_type(policy: &Doc, wanted: &str) -> bool {
    texts(&policy.value, "/spec/policyTypes").any(|one| one == wanted)
}

/// Returns whether a rule is for all peers, for all namespaces or for that of ingress-nginx.
fn admits_proxy(policy: &Doc, rules: &str, peers: &str) -> bool {
    let is_proxy = |peer: &Value| {
        let selector = &peer["namespaceSelector"];
        let is_for_all = entries(selector, "").next().is_none() && entries(peer, "/podSelector").next().is_none();
        selector.is_object() && (is_for_all || selector.to_string().contains("\"ingress-nginx\""))
    };
    let mut rules = list(&policy.value, rules).iter().map(|rule| list(rule, peers));
    rules.any(|peers| peers.is_empty() || peers.iter().any(is_proxy))
}

/// Returns the backends with pods that no policy opens to the proxy, each with the policies that select those pods.
fn isolated_backends(inventory: &Inventory) -> Vec<Finding> {
    let policies = Vec::from_iter(inventory.all(POLICIES).filter(|policy| is_of_type(policy, "Ingress")));
    let closing = |pod: &Doc| {
        let selects_pod =
            |policy: &&Doc| policy.namespace() == pod.namespace() && selects(policy.at("/spec/podSelector"), pod);
        let selecting = Vec::from_iter(policies.iter().copied().filter(selects_pod));
        let is_open = selecting
            .iter()
            .any(|policy| admits_proxy(policy, "/spec/ingress", "/from"));
        if is_open { Vec::new() } else { selecting }
    };

    described(backends(inventory).into_iter(), |service| {
        let selector = service
            .at("/spec/selector")
            .as_object()
            .filter(|labels| !labels.is_empty())?;
        let is_selected = |pod: &&Doc| {
            let labels = pod.at("/metadata/labels");
            pod.namespace() == service.namespace() && selector.iter().all(|(key, value)| labels[key] == *value)
        };
        let pods = unfinished_pods(inventory).filter(is_selected);
        joined(
            pods.flat_map(&closing)
                .map(|policy| format!("networkpolicy/{}", policy.name())),
        )
    })
}
