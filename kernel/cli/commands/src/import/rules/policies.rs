//! Translates Cilium's network policies where a NetworkPolicy does exactly the same, and holds back what other policies protect.
mod blocks;
mod cilium;
mod plugins;
mod pods;

use super::{
    ingress::Routes,
    programs::{INGRESS_NGINX, TRAEFIK, program},
};
use crate::import::{
    guard::Scope,
    item::{Fate, Item, Mode},
    plan::{ImportPlan, Section},
};
use ipnet::IpNet;
use label_selector::Selector;
use pods::Pods;
use sampan_api::views::{LabelSelector, List, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicySpec};
use serde::Deserialize;
use serde_json::{Value, json};

const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

const NEXT: &str = "Write NetworkPolicies for what these workloads may do.";

fn is_replaced_proxy(item: &Item) -> bool {
    matches!(item.fate, Fate::Replaced(TRAEFIK | INGRESS_NGINX))
}

/// Closes the pods that a policy without an equivalent selects, and the routes if a replaced ingress controller is among them.
fn hold(plan: &mut ImportPlan, at: usize, pods: &Pods, selectors: Vec<Value>, message: &str) {
    plan.leave_behind(at);
    let cause = plan.items[at].id.clone();
    let namespace = plan.items[at].namespace().to_owned();

    let mut protected = Vec::new();
    for selector in selectors {
        if namespace.is_empty() {
            protected = plan.workloads(|_| true);
        } else {
            protected.extend(pods.selected(plan, &namespace, selector.clone()));
            let scope = Scope::Traffic {
                namespace: namespace.clone(),
                selector: selector.clone(),
            };
            plan.guard(&cause, message, scope);
        }
        let namespace = namespace.clone();
        plan.guard(&cause, message, Scope::Pods { namespace, selector });
    }

    plan.hold_as(&cause, &protected, message, NEXT);
    if protected.iter().any(|at| is_replaced_proxy(&plan.items[*at])) {
        Routes::all(plan).hold(plan, &cause, message, NEXT);
    }
}

/// Returns whether a NetworkPolicy restricts a direction, which is `Ingress` or `Egress`.
fn restricts(policy: &Item, direction: &str) -> bool {
    let spec = NetworkPolicySpec::new(policy.spec());
    if spec.policy_types().is_empty() {
        return direction == "Ingress" || !spec.egress().is_empty();
    }
    spec.policy_types().contains(direction)
}

/// Returns whether a NetworkPolicy allows all in a direction. A rule with ports may be open only for the metrics, or for DNS.
fn allows_all(policy: &Item, direction: &str) -> bool {
    let Ok(spec) = NetworkPolicySpec::checked(policy.spec()) else {
        return false;
    };

    if direction == "Ingress" {
        spec.ingress()
            .iter()
            .any(|rule| rule.from().is_empty() && rule.ports().is_empty())
    } else {
        spec.egress()
            .iter()
            .any(|rule| rule.to().is_empty() && rule.ports().is_empty())
    }
}

/// Returns the workloads that a NetworkPolicy applies to.
fn selected_by(policy: &Item, plan: &ImportPlan, pods: &Pods) -> Vec<usize> {
    let selector = NetworkPolicySpec::new(policy.spec()).pod_selector();
    pods.selected(plan, policy.namespace(), selector.json().clone())
}

/// Holds the Ingresses back if NetworkPolicies limit the clients or the backends of their controller. None applies to Sampan's proxy.
fn hold_guarded_ingresses(plan: &mut ImportPlan, pods: &Pods) {
    let of_clients = (
        "The policy limits who reaches an ingress controller that Sampan replaces. It does not apply to Sampan's proxy.",
        "Give each Ingress the annotation nginx.ingress.kubernetes.io/allowlist-source-range.",
    );
    let of_backends = (
        "The policy limits the backends of an ingress controller that Sampan replaces. It does not apply to Sampan's proxy.",
        "Remove the routes to the backends that it could not reach, or give those NetworkPolicies.",
    );

    for (direction, (message, next)) in [("Ingress", of_clients), ("Egress", of_backends)] {
        let mut guards = plan.moving("NetworkPolicy");
        guards.retain(|at| {
            let policy = &plan.items[*at];
            let selected = selected_by(policy, plan, pods);
            restricts(policy, direction) && selected.iter().any(|at| is_replaced_proxy(&plan.items[*at]))
        });

        let is_open = guards.iter().any(|at| allows_all(&plan.items[*at], direction));
        for at in guards.into_iter().filter(|_| !is_open) {
            let cause = plan.items[at].id.clone();
            Routes::all(plan).hold(plan, &cause, message, next);
        }
    }
}

fn is_foreign_policy(item: &Item) -> bool {
    let group = item.group();
    let kind = item.any_kind();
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

pub fn apply(plan: &mut ImportPlan) {
    let pods = Pods::new(plan);
    let inside = blocks::inside(plan);
    blocks::narrow(plan, inside.as_deref());

    for at in plan.select(|item| is_foreign_policy(item) || plugins::is_unknown_kind(item)) {
        if plan.items[at].is("cilium.io", "CiliumNetworkPolicy") {
            translate(plan, at, &pods, inside.as_deref());
        } else {
            hold(
                plan,
                at,
                &pods,
                vec![json!({})],
                "Sampan does not enforce objects of this kind.",
            );
        }
    }

    plugins::hold_for_settings(plan);
    hold_guarded_ingresses(plan, &pods);
    note_admitted_proxies(plan, &pods);
}

/// Returns whether a rule of a NetworkPolicy admits a pod. `pod` has its labels, and `namespace` those of its namespace.
fn admits(rule: NetworkPolicyIngressRule<'_>, home: &str, namespace: &Value, pod: &Value) -> bool {
    let matches = |selector: LabelSelector<'_>, labels: &Value| {
        !selector.is_set()
            || Selector::deserialize(selector.json()).is_ok_and(|selector| selector.matches(|key| labels[key].as_str()))
    };
    let selects = |peer: NetworkPolicyPeer<'_>| {
        let is_near = peer.namespace_selector().json().is_object() || namespace[NAMESPACE_NAME] == home;
        !peer.ip_block().is_set()
            && is_near
            && matches(peer.namespace_selector(), namespace)
            && matches(peer.pod_selector(), pod)
    };
    rule.from().is_empty() || rule.from().iter().any(selects)
}

/// Names the policies that admit a replaced ingress controller but not Sampan's proxy, which policies see as ingress-nginx.
fn note_admitted_proxies(plan: &mut ImportPlan, pods: &Pods) {
    let proxy_namespace = json!({NAMESPACE_NAME: "ingress-nginx", "app.kubernetes.io/name": "ingress-nginx"});
    let proxy = json!({"app.kubernetes.io/name": "ingress-nginx", "app.kubernetes.io/instance": "ingress-nginx", "app.kubernetes.io/component": "controller"});
    for controller in
        plan.select(|item| is_replaced_proxy(item) && program(item).is_some() && item.controller().is_none())
    {
        let controller = plan.items[controller].clone();
        let known = plan.find(&format!("namespace/{}", controller.namespace()));
        let mut namespace = known.map_or(Value::Null, |known| known.metadata().labels().json().clone());
        namespace[NAMESPACE_NAME] = controller.namespace().into();

        for at in plan.moving("NetworkPolicy") {
            let policy = &plan.items[at];
            let home = policy.namespace();
            let rules = NetworkPolicySpec::new(policy.spec()).ingress();
            let is_lost = |rule: NetworkPolicyIngressRule<'_>| {
                let mut alike = rules
                    .iter()
                    .filter(|other| other.ports().is_empty() || other.ports() == rule.ports());
                admits(rule, home, &namespace, controller.pod().metadata().labels().json())
                    && !alike.any(|other| admits(other, home, &proxy_namespace, &proxy))
            };

            if restricts(policy, "Ingress")
                && rules.iter().any(is_lost)
                && selected_by(policy, plan, pods).iter().any(|at| plan.items[*at].moves())
            {
                let message = "The policy admits an ingress controller that Sampan replaces, but not Sampan's proxy. Routes to its pods answer 502.";
                let next = "Admit the namespace ingress-nginx, which stands for the proxy: see docs/guides/network-policies.md.";
                let cause = policy.setting("proxy");
                plan.tell(Section::WillNotWork, &cause, message, next);
            }
        }
    }
}

fn translate(plan: &mut ImportPlan, at: usize, pods: &Pods, inside: Option<&[IpNet]>) {
    let old = plan.items[at].clone();
    let listed = old.at("/specs");
    let rules = List::<&Value>::new(listed).iter().chain([old.spec()]);
    let mut rules = Vec::from_iter(rules.filter(|rule| !rule.is_null()));
    // A value that is no list must not read as no rules, so it counts as one.
    rules.extend(Some(listed).filter(|specs| !specs.is_null() && !specs.is_array()));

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

                let has_egress = NetworkPolicySpec::new(&spec).egress().json().is_array();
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
            let selectors = rules
                .iter()
                .map(|rule| cilium::own_pods(rule).unwrap_or_else(|_| json!({})));
            let message = format!("No NetworkPolicy does the same as this policy, because of {why}.");
            hold(plan, at, pods, selectors.collect(), &message);
        }
    }
}
