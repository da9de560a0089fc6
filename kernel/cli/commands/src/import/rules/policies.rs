//! Translates Cilium's network policies where a NetworkPolicy does exactly the same, and holds back what other policies protect.
mod cilium;

use crate::import::{
    item::{Fate, Item, Mode},
    plan::{Plan, Section},
};
use label_selector::Selector;
use serde::Deserialize;
use serde_json::{Value, json};

const NEXT: &str = "Write NetworkPolicies for what these workloads may do.";

/// Returns the workloads whose pods a selector of a namespace selects; all of them if it cannot be read.
fn selected(plan: &Plan, namespace: &str, selector: Option<&Value>) -> Vec<usize> {
    let selector = selector.and_then(|selector| Selector::deserialize(selector).ok());
    plan.workloads(|workload| {
        let label = |key: &str| workload.pod()["metadata"]["labels"][key].as_str();
        workload.namespace() == namespace && selector.as_ref().is_none_or(|selector| selector.matches(label))
    })
}

fn is_foreign_policy(item: &Item) -> bool {
    let (group, kind) = (item.group(), item.text("/kind"));
    let is_of_network = [
        "cilium.io",
        "projectcalico.org",
        "antrea.io",
        "policy.networking.k8s.io",
    ]
    .iter()
    .any(|own| group.ends_with(own));
    (is_of_network && kind.ends_with("NetworkPolicy") && !kind.starts_with("Staged")) || kind == "PodSecurityPolicy"
}

pub fn apply(plan: &mut Plan) {
    for at in plan.select(is_foreign_policy) {
        if plan.items[at].is("cilium.io", "CiliumNetworkPolicy") {
            translate(plan, at);
        } else {
            plan.revive(at);
            plan.items[at].fate = Fate::Fails;
            plan.hold(
                at,
                &plan.workloads_below(at),
                "Sampan does not enforce policies of this kind.",
                NEXT,
            );
        }
    }
    for at in plan.select(|item| {
        item.group() == "cilium.io"
            && [
                "CiliumEgressGatewayPolicy",
                "CiliumLocalRedirectPolicy",
                "CiliumEnvoyConfig",
            ]
            .contains(&item.text("/kind"))
            && item.controller().is_null()
    }) {
        plan.fails(at, "Sampan has no equivalent of this kind of Cilium.", "");
    }
    for at in plan.select(|item| {
        item.kind() == "ConfigMap" && item.name() == "cilium-config" && item.text("/data/enable-policy") == "always"
    }) {
        plan.hold(
            at,
            &plan.workloads(|_| true),
            "Cilium denies all traffic that no policy allows. In Sampan a pod without a policy is open.",
            "Give each namespace a NetworkPolicy that denies by default.",
        );
    }
    let replaced = Vec::from_iter(["traefik", "ingress-nginx"].into_iter().filter(|name| {
        plan.items
            .iter()
            .any(|item| matches!(item.fate, Fate::Replaced(_)) && item.label("app.kubernetes.io/name") == *name)
    }));
    for at in plan.moving("NetworkPolicy") {
        let sources = plan.items[at].at("/spec/ingress").to_string();
        if replaced.iter().any(|name| sources.contains(name)) {
            let message = "The policy admits the pods of an ingress controller that Sampan replaces. Check that it admits Sampan's proxies.";
            plan.note(Section::Attention, at, message, "See docs/guides/network-policies.md.");
        }
    }
}

fn translate(plan: &mut Plan, at: usize) {
    let old = plan.items[at].clone();
    let rules = Vec::from_iter(
        old.list("/specs")
            .iter()
            .chain([old.at("/spec")])
            .filter(|rule| !rule.is_null()),
    );
    let nodes = plan
        .items
        .iter()
        .filter(|item| item.kind() == "Node")
        .flat_map(|node| node.list("/status/addresses"));
    let nodes = nodes.filter_map(|address| {
        address["address"]
            .as_str()?
            .parse::<std::net::IpAddr>()
            .ok()
            .map(Into::into)
    });
    let inside = Vec::from_iter(plan.pod_ranges.iter().copied().chain(nodes));
    let inside = (!plan.pod_ranges.is_empty()).then_some(&inside[..]);
    let specs: Result<Vec<_>, _> = rules.iter().map(|rule| cilium::translate(rule, inside)).collect();
    match specs {
        Ok(specs) => {
            for (index, spec) in specs.into_iter().enumerate() {
                let mut name = if index == 0 {
                    old.name().to_owned()
                } else {
                    format!("{}-{index}", old.name())
                };
                while plan
                    .find(&format!("networkpolicy/{}/{name}", old.namespace()))
                    .is_some()
                {
                    name.push_str("-cilium");
                }
                let has_egress = spec["egress"].is_array();
                let metadata = json!({"name": name, "namespace": old.namespace()});
                let new = plan.add(json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}), Mode::Create);
                plan.translated(new, "A NetworkPolicy takes the place of the CiliumNetworkPolicy.", "");
                if has_egress {
                    plan.note(
                        Section::Attention,
                        new,
                        "Unlike with Cilium, rules for egress do not keep a pod from its own node.",
                        "Protect the nodes' ports with their firewalls.",
                    );
                }
            }
        }
        Err(why) => {
            let selectors = rules.iter().map(|rule| cilium::own_pods(rule).ok());
            let protected =
                Vec::from_iter(selectors.flat_map(|selector| selected(plan, old.namespace(), selector.as_ref())));
            plan.revive(at);
            plan.items[at].fate = Fate::Fails;
            plan.hold(
                at,
                &protected,
                &format!("No NetworkPolicy does the same as this policy, because of {why}."),
                NEXT,
            );
        }
    }
}
