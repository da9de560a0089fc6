//! Changes for the objects of the Gateway API, and for the backends of routes and Ingresses.
use super::check::{Check, Finding, INGRESSES, LabelledPods, POLICIES, described, joined, those, unfinished_pods};
use crate::{
    any_object::{SPEC, metadata_of},
    commands::upgrade::inventory::Inventory,
    object_names::short,
};
use network_annotations::{Meaning, backends, ingress};
use sampan_api::{
    ingress_references::is_of_gateway_api,
    pod_model::gateway_api::{self, ObjectReference, PartStatus, RouteRule, RouteSpec},
    views::{
        Endpoint, EndpointSlice, Ingress, LabelSelector, List, NetworkPolicy, NetworkPolicyPeer, NetworkPolicySpec,
        Node, Pod, Service,
    },
};
use sampan_manifests::doc::Doc;
use std::collections::{BTreeMap, BTreeSet};

pub const CHECKS: &[Check] = &[
    Check {
        name: "RestrictedRoute",
        is_harmful: true,
        change: "A Gateway, a route or its Service whose annotation restricts access will not be served, since it cannot be enforced there.",
        step: "Use an Ingress or an ExtensionRef, or remove the annotation.",
        find: |all| {
            let named = BTreeSet::from_iter(of_gateway_api(all).flat_map(backend_refs));
            described(of_gateway_api(all).chain(services(all, &named)), restrictions)
        },
    },
    Check {
        name: "UnsupportedProtocol",
        is_harmful: true,
        change: "A route with the condition UnsupportedProtocol will answer 500, instead of sending requests in clear.",
        step: "Add a BackendTLSPolicy, or correct the appProtocol of the Service's port.",
        find: |all| {
            let is_unsupported = |parent: PartStatus<'_>| {
                parent
                    .conditions()
                    .iter()
                    .any(|one| one.reason() == "UnsupportedProtocol")
            };
            those(of_gateway_api(all), |route| {
                gateway_api::Status::new(route.object().status())
                    .parents()
                    .iter()
                    .any(is_unsupported)
            })
        },
    },
    Check {
        name: "BackendInOtherNamespace",
        is_harmful: true,
        change: "A backend or login in another namespace will need the consent of its Service, also behind an ExternalName.",
        step: "Annotate that Service with ingress.sampan.dev/share-service-with=NAMESPACE, or apply a ReferenceGrant.",
        find: refused_names,
    },
    Check {
        name: "BackendAtForeignAddress",
        is_harmful: true,
        change: "A backend whose written endpoints are those of a node or of another namespace will answer 503 without consent.",
        step: "Annotate the Service there with ingress.sampan.dev/share-service-with=NAMESPACE. For a node, label the own \
               namespace with ingress.sampan.dev/node-backends=true.",
        find: foreign_addresses,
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
                let mut rules = policy_spec(policy).egress().iter();
                has_proxy && is_of_type(policy, "Egress") && !rules.any(|rule| admit_proxy(rule.to()))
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

/// Returns the namespace and the name of each backend of a route.
fn backend_refs(route: &Doc) -> impl Iterator<Item = (&str, &str)> {
    let rules = RouteSpec::new(&route.value[SPEC]).rules();
    let backends = rules.iter().flat_map(RouteRule::backend_refs);
    let references = backends.map(|backend| ObjectReference::new(backend.json()));
    references.map(move |one| {
        (
            one.namespace().unwrap_or(route.namespace()),
            one.name().unwrap_or_default(),
        )
    })
}

fn services<'a>(inventory: &'a Inventory, named: &BTreeSet<(&'a str, &'a str)>) -> Vec<&'a Doc> {
    let services = inventory.all("services");
    services
        .filter(|service| named.contains(&(service.namespace(), service.name())))
        .collect()
}

/// Returns the Services that Ingresses and routes name.
fn backends(inventory: &Inventory) -> Vec<&Doc> {
    let mut named = BTreeSet::from_iter(of_gateway_api(inventory).flat_map(backend_refs));
    for ingress in inventory.all(INGRESSES) {
        let names = backends::services(&ingress.value[Ingress::SPEC]);
        named.extend(names.into_iter().map(|name| (ingress.namespace(), name)));
    }
    services(inventory, &named)
}

fn refused_names(inventory: &Inventory) -> Vec<Finding> {
    let by_name = BTreeMap::from_iter(
        inventory
            .all("services")
            .map(|one| ((one.namespace(), one.name()), one)),
    );
    let service = |namespace: &str, name: &str| by_name.get(&(namespace, name)).map(|one| one.value.clone());
    let grants = |namespace: &str| {
        let all = inventory.all("referencegrants.gateway.networking.k8s.io");
        Vec::from_iter(
            all.filter(|one| one.namespace() == namespace)
                .map(|one| one.value[SPEC].clone()),
        )
    };

    let mut findings = described(inventory.all(INGRESSES), |ingress| {
        joined(backends::refusals(&ingress.value, &service, &grants))
    });
    findings.extend(described(of_gateway_api(inventory), |route| {
        let refusal = |(namespace, name): (&str, &str)| {
            backends::refusal_of_name(namespace, &format!("{name}.{namespace}.svc"), &service, &grants)
        };
        joined(backend_refs(route).filter_map(refusal))
    }));
    findings
}

/// Returns the backends with such addresses, also if a Service there consents already.
fn foreign_addresses(inventory: &Inventory) -> Vec<Finding> {
    let pods = unfinished_pods(inventory).filter(|pod| !Pod::new(&pod.value).spec().host_network());
    let mut owners = BTreeMap::from_iter(pods.map(|pod| (Pod::new(&pod.value).status().pod_ip(), pod)));
    for service in inventory.all("services") {
        owners.insert(Service::new(&service.value).spec().cluster_ip(), service);
    }
    for node in inventory.all("nodes") {
        let addresses = Node::new(&node.value).status().addresses();
        owners.extend(addresses.iter().map(|one| (one.address(), node)));
    }

    let is_written = |slice: &&Doc| {
        let manager = metadata_of(&slice.value)
            .labels()
            .get("endpointslice.kubernetes.io/managed-by");
        !backends::is_of_cluster(manager)
    };
    let written = Vec::from_iter(inventory.all("endpointslices.discovery.k8s.io").filter(is_written));

    described(backends(inventory).into_iter(), |service| {
        let is_own = |slice: &&&Doc| {
            slice.namespace() == service.namespace()
                && metadata_of(&slice.value).labels().get("kubernetes.io/service-name") == Some(service.name())
        };
        let endpoints = written
            .iter()
            .filter(is_own)
            .flat_map(|slice| EndpointSlice::new(&slice.value).endpoints());
        let reached = endpoints
            .flat_map(Endpoint::addresses)
            .filter_map(|address| owners.get(address));
        let foreign = reached.filter(|owner| owner.namespace() != service.namespace());
        joined(foreign.map(|owner| short(&(&owner.key()).into(), "")))
    })
}

fn policy_spec(policy: &Doc) -> NetworkPolicySpec<'_> {
    NetworkPolicy::new(&policy.value).spec()
}

fn is_of_type(policy: &Doc, wanted: &str) -> bool {
    policy_spec(policy).policy_types().contains(wanted)
}

/// Returns whether the peers of a rule are all, those of all namespaces or those of ingress-nginx.
fn admit_proxy(peers: List<'_, NetworkPolicyPeer<'_>>) -> bool {
    let is_empty = |selector: LabelSelector<'_>| selector.json().as_object().is_none_or(serde_json::Map::is_empty);
    let is_proxy = |peer: NetworkPolicyPeer<'_>| {
        let selector = peer.namespace_selector();
        let is_for_all = is_empty(selector) && is_empty(peer.pod_selector());
        selector.is_set() && (is_for_all || selector.json().to_string().contains("\"ingress-nginx\""))
    };
    peers.is_empty() || peers.iter().any(is_proxy)
}

/// Returns the backends with pods that no policy opens to the proxy, each with the policies that select those pods.
fn isolated_backends(inventory: &Inventory) -> Vec<Finding> {
    let pods = LabelledPods::new(inventory);
    let policies = pods.policies(inventory.all(POLICIES).filter(|policy| is_of_type(policy, "Ingress")));
    let closing = |pod: &Doc| {
        let selecting = policies.get(&pod.key()).cloned().unwrap_or_default();
        let mut rules = selecting.iter().flat_map(|policy| policy_spec(policy).ingress());
        let is_open = rules.any(|rule| admit_proxy(rule.from()));
        if is_open { Vec::new() } else { selecting }
    };

    described(backends(inventory).into_iter(), |service| {
        let selector = Some(Service::new(&service.value).spec().selector()).filter(|labels| !labels.is_empty())?;
        let selected = pods.with(service.namespace(), selector);
        let closed_by = selected.into_iter().flat_map(&closing);
        joined(closed_by.map(|policy| format!("networkpolicy/{}", policy.name())))
    })
}
