//! Refuses the restrictions that nothing in the cluster enforces, so that nobody relies on them.
use crate::{Causes, Document, annotations::POD_SECURITY};
use network_annotations::{ingress, service::SOURCE_RANGES};
use sampan_api::{
    ApiError,
    views::{Service, ServiceSpec},
    wasm_annotations::ALLOWED_HOSTS,
};

/// The domains of the policies that only a CNI plugin enforces.
const CNI_GROUPS: &[&str] = &[
    "cilium.io",
    "projectcalico.org",
    "antrea.io",
    "policy.networking.k8s.io",
    "k8s.cni.cncf.io",
];

const NODE_SELECTOR: &str = "give its pods a nodeSelector, and require that with an admission policy";

/// The annotations of a namespace that other clusters enforce: the beginning of the key, and what to use instead.
#[rustfmt::skip]
const OF_NAMESPACES: &[(&str, &str)] = &[
    ("scheduler.alpha.kubernetes.io/node-selector", NODE_SELECTOR),
    ("openshift.io/node-selector", NODE_SELECTOR),
    ("scheduler.alpha.kubernetes.io/tolerationsWhitelist", "restrict tolerations with an admission policy"),
    ("net.beta.kubernetes.io/network-policy", "use a NetworkPolicy"),
    (POD_SECURITY, "set it as a label"),
];

/// Returns why the objects of a custom kind restrict nothing, if they are the policies of a CNI plugin.
pub fn of_cni_policy(api_version: &str, kind: &str) -> Option<String> {
    let (group, _) = api_version
        .split_once('/')
        .filter(|_| kind.ends_with("NetworkPolicy"))?;
    let is_within = |domain: &&str| {
        group
            .strip_suffix(domain)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    let message =
        || format!("a {kind} restricts nothing, because no CNI plugin runs: use a NetworkPolicy of networking.k8s.io");
    CNI_GROUPS.iter().any(is_within).then(message)
}

/// Refuses a new policy of a CNI plugin, and new rules in a stored one. Its metadata may change, so that it can be deleted.
///
/// # Errors
/// `Invalid`, with what to use instead.
pub fn check_cni_policy(stored: Option<&Document>, next: &Document) -> Result<(), ApiError> {
    let Some(why) = of_cni_policy(&next.api_version, &next.kind) else {
        return Ok(());
    };
    // Cilium has a list of rules in `specs`.
    let has_same_rules = |stored: &Document| ["spec", "specs"].iter().all(|field| stored[*field] == next[*field]);
    if stored.is_some_and(has_same_rules) {
        return Ok(());
    }
    Err(next.invalid("kind", why))
}

/// Adds the annotations and labels of a built-in object that are meant to restrict, and do not. An empty one restricts nothing
/// anywhere, and charts have those; but an empty list of allowed hosts is the strictest.
pub fn check_metadata(object: &Document, causes: &mut Causes) {
    let annotations = object.metadata.annotations.iter();
    for (key, _) in annotations.filter(|(key, value)| !value.is_empty() || *key == ALLOWED_HOSTS) {
        if let Some(remedy) = remedy(object, key) {
            let field = format_args!("metadata.annotations[{key}]");
            causes.add(field, format_args!("would restrict nothing: {remedy}"));
        }
    }

    for key in object.metadata.labels.keys().filter(|_| object.kind == "Namespace") {
        let mode = key
            .strip_prefix(POD_SECURITY)
            .map(|name| name.trim_end_matches("-version"));
        causes.add_if(
            mode.is_some_and(|mode| !["enforce", "warn", "audit"].contains(&mode)),
            format_args!("metadata.labels[{key}]"),
            "would restrict nothing: did you mean enforce, warn or audit, or one of these with -version?",
        );
    }
}

fn remedy(object: &Document, key: &str) -> Option<&'static str> {
    let kind = object.kind.as_str();
    if kind == "Ingress" && ingress::lacks_slash(key) {
        return Some("its name must follow nginx.ingress.kubernetes.io/");
    }
    if kind == "Ingress" && key == SOURCE_RANGES {
        return Some("use nginx.ingress.kubernetes.io/whitelist-source-range");
    }
    let is_nginx_list = key.starts_with("nginx.ingress.kubernetes.io/") && key.ends_with("list-source-range");
    if kind == "Service" && is_nginx_list && object.get(Service::SPEC).type_() == ServiceSpec::TYPE_LOAD_BALANCER {
        return Some("use spec.loadBalancerSourceRanges, or set it on the Ingress");
    }
    if key == ALLOWED_HOSTS && kind != "Pod" {
        return Some("set it on a pod, or on a workload's template of pods");
    }
    let mut rows = OF_NAMESPACES.iter().filter(|_| kind == "Namespace");
    rows.find(|(prefix, _)| key.starts_with(prefix))
        .map(|(_, remedy)| *remedy)
}
