//! Warnings about restrictions that need a program or a privilege which the cluster lacks.
use crate::Document;
use sampan_api::{
    Selection,
    service_account::NODE_ANNOTATION,
    views::{MutatingWebhookConfiguration, NodeSpec},
};
use sampan_state::Snapshot;

/// The beginnings of the annotations for the proxies of service meshes, each with the domain of the webhook that adds them.
const MESHES: &[(&str, &str)] = &[
    ("sidecar.istio.io/", "istio.io"),
    ("traffic.sidecar.istio.io/", "istio.io"),
    ("proxy.istio.io/", "istio.io"),
    ("networking.istio.io/", "istio.io"),
    ("linkerd.io/inject", "linkerd.io"),
    ("config.linkerd.io/", "linkerd.io"),
];

/// Returns why an annotation for a service mesh has no effect.
pub fn of_mesh(key: &str, value: &str, state: &Snapshot) -> Option<String> {
    let (_, domain) = MESHES.iter().find(|(prefix, _)| key.starts_with(prefix))?;
    let selection = Selection::of("mutatingwebhookconfigurations.admissionregistration.k8s.io");
    let is_installed = || {
        state.list(&selection).any(|(_, configuration)| {
            let field = MutatingWebhookConfiguration::WEBHOOKS;
            let webhooks = configuration.field_value(field.name);
            field
                .read(&webhooks)
                .iter()
                .any(|webhook| webhook.name().ends_with(domain))
        })
    };
    (!["false", "disabled"].contains(&value) && !is_installed())
        .then(|| format!("no webhook of {domain} is installed, so no proxy encrypts or restricts connections"))
}

/// Returns a warning if an object is a policy for the network that some pods will not be subject to.
pub fn of_policy(object: &Document, state: &Snapshot) -> Option<String> {
    if object.kind != "NetworkPolicy" || object.is_custom() {
        return None;
    }
    // Of the nodes with an agent, only those without root have no range.
    let selection = Selection::of("nodes");
    let mut agents = state
        .list(&selection)
        .filter(|(_, node)| node.metadata.annotations.contains_key(NODE_ANNOTATION));
    let (_, node) = agents.find(|(_, node)| !node.may_mention("spec", NodeSpec::POD_CIDR.name))?;
    Some(format!(
        "the pods that the policy restricts do not run on the node {}, which runs without root: run it as root, or set \
         the annotation wasm.sampan.dev/allowed-hosts on the pods instead",
        node.metadata.name
    ))
}
