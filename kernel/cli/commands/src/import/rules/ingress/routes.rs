//! Holds routes back: those of some classes, or those that share some hosts.
use crate::import::{
    guard::{GATEWAY_API, Scope},
    item::Item,
    plan::ImportPlan,
};
use network_annotations::ingress::{CLASS, CONTROLLER, class_name};
use sampan_api::{
    pod_model::gateway_api::{GatewayClassSpec, GatewaySpec, ListenerSetSpec, ObjectReference, RouteSpec},
    views::{IngressClassSpec, IngressSpec},
};
use std::collections::BTreeSet;

pub const GATEWAY_CONTROLLER: &str = "sampan.dev/gateway";

pub fn class_of(ingress: &Item) -> &str {
    class_name(ingress.spec(), Some(ingress.annotation(CLASS))).unwrap_or_default()
}

/// Returns the hosts of an Ingress. The empty one stands for any.
pub fn hosts_of(ingress: &Item) -> BTreeSet<String> {
    let rules = IngressSpec::new(ingress.spec()).rules();
    let hosts = rules.iter().map(|rule| rule.host().to_owned());
    hosts.chain(rules.is_empty().then(String::new)).collect()
}

#[derive(Default)]
pub struct Routes {
    /// The empty name stands for the Ingresses without a class.
    pub classes: BTreeSet<String>,
    pub gateway_classes: BTreeSet<String>,
}

impl Routes {
    /// Returns all routes that Sampan's proxy takes over.
    pub fn all(plan: &ImportPlan) -> Self {
        let names = |is_of_proxy: fn(&Item) -> bool| {
            let classes = plan.items.iter().filter(|item| is_of_proxy(item));
            BTreeSet::from_iter(classes.map(|class| class.name().to_owned()))
        };

        let mut classes = names(|class| IngressClassSpec::new(class.spec()).controller() == CONTROLLER);
        classes.insert(String::new());
        Routes {
            classes,
            gateway_classes: names(|class| GatewayClassSpec::new(class.spec()).controller_name() == GATEWAY_CONTROLLER),
        }
    }

    /// Holds the routes back with their classes, and lets the cluster refuse further ones.
    pub fn hold(self, plan: &mut ImportPlan, cause: &str, message: &str, next: &str) {
        let is_gateway = |item: &Item| {
            let class = GatewaySpec::new(item.spec()).gateway_class_name();
            item.is(GATEWAY_API, "Gateway") && self.gateway_classes.contains(class)
        };
        let gateways = plan.items.iter().filter(|item| is_gateway(item));
        let names = BTreeSet::from_iter(gateways.map(|gateway| gateway.name().to_owned()));
        let held = plan.select(|item| match item.kind() {
            "Ingress" => self.classes.contains(class_of(item)),
            "IngressClass" => self.classes.contains(item.name()),
            _ if item.is(GATEWAY_API, "GatewayClass") => self.gateway_classes.contains(item.name()),
            _ if item.group() == GATEWAY_API => {
                let of_route = RouteSpec::new(item.spec()).parent_refs().iter();
                let parents = of_route.chain([ListenerSetSpec::new(item.spec()).parent_ref()]);
                let mut parents = parents.filter_map(|parent| ObjectReference::new(parent).name());
                is_gateway(item) || parents.any(|parent| names.contains(parent))
            }
            _ => false,
        });

        if !self.classes.is_empty() {
            plan.guard(cause, message, Scope::Classes(self.classes));
        }
        if !self.gateway_classes.is_empty() {
            let classes = self.gateway_classes;
            plan.guard(cause, message, Scope::Gateways { classes, names });
        }
        plan.hold_as(cause, &held, message, next);
    }
}

/// Holds back the Ingresses that would get requests for some hosts.
pub fn hold_hosts(plan: &mut ImportPlan, cause: &str, mut hosts: BTreeSet<String>, message: &str, next: &str) {
    // Traefik may prefer a rule with a wildcard, or without a host, to one with a plain host.
    let ends = hosts
        .iter()
        .filter_map(|host| host.strip_prefix('*').or(host.is_empty().then_some("")));
    let ends = Vec::from_iter(ends.map(str::to_owned));
    let is_below = |rule: &String| ends.iter().any(|end| rule.ends_with(end));

    let ingresses = plan.moving("Ingress").into_iter();
    let mut open = Vec::from_iter(ingresses.map(|at| (at, hosts_of(&plan.items[at]))));
    let mut held = Vec::new();
    // The other hosts of a held Ingress are closed too, or a shorter path of a third one would serve its restricted paths.
    loop {
        let answers = |rule: &String| match rule.strip_prefix('*') {
            Some(end) => hosts.iter().any(|host| host.ends_with(end)),
            None => rule.is_empty() || hosts.contains(rule),
        };
        let found = Vec::from_iter(open.extract_if(.., |(_, rules)| {
            rules.iter().any(|rule| answers(rule) || is_below(rule))
        }));
        if found.is_empty() {
            break;
        }
        for (at, rules) in found {
            held.push(at);
            hosts.extend(rules);
        }
    }

    plan.guard(cause, message, Scope::Hosts { hosts, ends });
    plan.hold_as(cause, &held, message, next);
}
