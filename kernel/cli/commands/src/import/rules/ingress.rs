//! Gives the classes of replaced ingress controllers to Sampan's proxy, once all that the controllers did is understood.
mod controller;
mod defaults;
mod exposure;
mod nginx;
mod routes;
mod traefik;
mod traefik_kinds;

pub use routes::{Routes, hold_hosts, hosts_of};

use super::{
    components::CILIUM,
    programs::{INGRESS_NGINX, TRAEFIK, program},
};
use crate::{
    any_object::SPEC,
    import::{
        guard::{GATEWAY_API, Scope},
        item::{Fate, Item, Mode},
        plan::{ImportPlan, Section},
    },
};
use controller::Controller;
use network_annotations::ingress::{CLASS, CONTROLLER, OWN_CLASS};
use routes::class_of;
use sampan_api::{
    pod_model::{gateway_api::GatewayClassSpec, well_known::DEFAULT_INGRESS_CLASS},
    views::{IngressClassSpec, IngressSpec},
};
use serde_json::json;
use std::collections::BTreeSet;

fn component_of(controller: &str) -> Option<&'static str> {
    match controller {
        _ if controller.starts_with("traefik.io/") => Some(TRAEFIK),
        _ if controller.starts_with("k8s.io/") && controller.contains("nginx") => Some(INGRESS_NGINX),
        "cilium.io/ingress-controller" | "io.cilium/gateway-controller" => Some(CILIUM),
        _ => None,
    }
}

pub fn apply(plan: &mut ImportPlan) {
    let is_controller = |item: &Item| program(item).is_some() && item.controller().is_none();
    let is_kept = plan.items.iter().any(|item| item.moves() && is_controller(item));
    if is_kept {
        leave_ports(plan);
    }

    let mut controllers = Vec::new();
    for at in plan.select(|item| matches!(item.fate, Fate::Replaced(_)) && is_controller(item)) {
        let mut controller = Controller::new(plan, at);
        let ports = exposure::read(plan, &mut controller);
        if program(&plan.items[at]) == Some(TRAEFIK) {
            traefik::read(plan, &mut controller, ports.as_ref());
        } else {
            nginx::read(plan, &mut controller, ports.as_ref());
        }
        controllers.push(controller);
    }

    // Controllers may share a class, so all have read the classes before one is changed.
    for controller in &mut controllers {
        take_classes(plan, controller);
    }
    take_gateway_classes(plan, is_kept);
    if !is_kept {
        take_unclaimed_classes(plan);
    }
    traefik_kinds::apply(plan, &mut controllers);

    doubt_several(plan, &mut controllers);
    for controller in &controllers {
        defaults::apply(plan, controller);
        for doubt in &controller.doubts {
            controller
                .routes(plan)
                .hold(plan, &doubt.cause, &doubt.message, doubt.next);
        }
    }
    hold_classless(plan, &controllers);
    hold_own_class(plan, &controllers);
}

fn leave_ports(plan: &mut ImportPlan) {
    plan.flags.push("--ingress-http 0 --ingress-https 0".to_owned());
    plan.tell(
        Section::Attention,
        "",
        "An ingress controller moves with the cluster, and needs the ports 80 and 443. So Sampan's proxy replaces no controller.",
        "Give each node --ingress-http 0 --ingress-https 0.",
    );
    for at in plan.moving("IngressClass") {
        if component_of(IngressClassSpec::new(plan.items[at].spec()).controller()) == Some(CILIUM) {
            let message = "Cilium does not move, so nothing serves this class.";
            plan.fails(
                at,
                message,
                "Give its Ingresses the class of the controller that moves.",
            );
        }
    }
}

fn give_to_proxy(plan: &mut ImportPlan, class: usize) {
    plan.items[class].set(&[SPEC], json!({"controller": CONTROLLER}));
    plan.translated(class, "Sampan's proxy serves the Ingresses of this class.", "");
}

/// Gives a controller's classes to the proxy, and holds back the Ingresses that only the proxy would count among them.
fn take_classes(plan: &mut ImportPlan, controller: &mut Controller) {
    let name = controller.annotated_class.clone();
    let ingresses = plan.moving("Ingress");
    let is_used = ingresses.iter().any(|at| class_of(&plan.items[*at]) == name);
    let is_added = is_used && !name.is_empty() && plan.find(&format!("ingressclass/{name}")).is_none();
    if is_added {
        let class = json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": name}});
        plan.add(class, Mode::Create);
        controller.classes.insert(name.clone());
    }
    for at in plan.moving("IngressClass") {
        if controller.classes.contains(plan.items[at].name()) {
            give_to_proxy(plan, at);
        }
    }

    for at in ingresses {
        let ingress = &plan.items[at];
        let is_ignored = match IngressSpec::new(ingress.spec())
            .ingress_class_name()
            .unwrap_or_default()
        {
            "" => ![name.as_str(), ""].contains(&ingress.annotation(CLASS)),
            class => class == name && is_added && plan.is_whole(),
        };
        if is_ignored && controller.classes.contains(class_of(ingress)) {
            let message =
                "The controller does not count this Ingress among its own, and Sampan's proxy would serve it.";
            plan.hold(at, &[at], message, "Delete it in the source, if it must not be served.");
        }
    }
}

fn take_gateway_classes(plan: &mut ImportPlan, is_kept: bool) {
    for at in plan.select(|item| item.moves() && item.is(GATEWAY_API, "GatewayClass")) {
        let class = GatewayClassSpec::new(plan.items[at].spec());
        let component = component_of(class.controller_name());
        if component.is_none() || (is_kept && component != Some(CILIUM)) {
            continue;
        }

        let has_parameters = class.parameters_ref().is_object();
        plan.items[at].set(&[SPEC], json!({"controllerName": routes::GATEWAY_CONTROLLER}));
        plan.translated(at, "Sampan's proxy serves the Gateways of this class.", "");

        let message = match component {
            Some(CILIUM) if !has_parameters => continue,
            Some(CILIUM) => "The parameters of this class may limit who reaches its Gateways.",
            _ => {
                "Traefik serves Gateways behind its own Service and entry points. In Sampan each opens its listeners' ports to all."
            }
        };
        let cause = plan.items[at].id.clone();
        let mut routes = Routes::default();
        routes.gateway_classes.insert(plan.items[at].name().to_owned());
        let next = "Check the ports and the source ranges of each Gateway: see docs/reference/gateway-api.md.";
        routes.hold(plan, &cause, message, next);
    }
}

fn take_unclaimed_classes(plan: &mut ImportPlan) {
    for at in plan.moving("IngressClass") {
        if component_of(IngressClassSpec::new(plan.items[at].spec()).controller()).is_none() {
            continue;
        }
        give_to_proxy(plan, at);

        let cause = plan.items[at].id.clone();
        let mut routes = Routes::default();
        routes.classes.insert(plan.items[at].name().to_owned());
        let message =
            "The import finds no controller of this class whose settings it can read. They may restrict all routes.";
        let next = "Export the controller too, or give each Ingress annotations for its restrictions.";
        routes.hold(plan, &cause, message, next);
    }
}

fn doubt_several(plan: &ImportPlan, controllers: &mut [Controller]) {
    let ingresses = plan.moving("Ingress");
    let used = BTreeSet::from_iter(ingresses.iter().map(|at| class_of(&plan.items[*at]).to_owned()));
    let is_used = |controller: &&mut Controller| !controller.classes.is_disjoint(&used);
    let busy = Vec::from_iter(controllers.iter_mut().filter(is_used));
    if busy.len() < 2 {
        return;
    }
    for controller in busy {
        let message = "There are several ingress controllers, perhaps for different networks. Sampan serves all at all addresses.";
        controller.doubt("network", message, exposure::ADD_RANGES);
    }
}

/// Sampan serves its own class without an IngressClass, and without the settings of the source's controllers.
fn hold_own_class(plan: &mut ImportPlan, controllers: &[Controller]) {
    if controllers.is_empty() || controllers.iter().any(|one| one.classes.contains(OWN_CLASS)) {
        return;
    }
    for at in plan.select(|item| item.kind() == "Ingress" && !item.is_added && class_of(item) == OWN_CLASS) {
        let message = "The source's controllers ignore the class of this Ingress, and Sampan's proxy would serve it without their settings.";
        plan.hold(
            at,
            &[at],
            message,
            "Give it the class of a controller, or delete it in the source.",
        );
    }
}

/// Sampan serves an Ingress without a class, unless another controller has the default class.
fn hold_classless(plan: &mut ImportPlan, controllers: &[Controller]) {
    let classes = plan.moving("IngressClass");
    let is_foreign_default = |at: &usize| {
        let class = &plan.items[*at];
        class.annotation(DEFAULT_INGRESS_CLASS) == "true"
            && IngressClassSpec::new(class.spec()).controller() != CONTROLLER
    };
    if controllers.iter().any(|one| one.classes.contains("")) || classes.iter().any(is_foreign_default) {
        return;
    }
    let Some(first) = classes.first().or(controllers.first().map(|one| &one.at)) else {
        return;
    };

    let cause = plan.items[*first].setting("no-class");
    let message = "No controller that Sampan replaces serves Ingresses without a class, and Sampan's proxy would.";
    let ingresses = plan.select(|item| item.kind() == "Ingress" && class_of(item).is_empty());
    plan.guard(&cause, message, Scope::Classes([String::new()].into()));
    if ingresses.is_empty() {
        plan.tell(
            Section::Translated,
            &cause,
            "The cluster refuses Ingresses without a class, which the source would not serve.",
            "",
        );
    } else {
        plan.hold_as(&cause, &ingresses, message, "Give each a class, or delete it.");
    }
}
