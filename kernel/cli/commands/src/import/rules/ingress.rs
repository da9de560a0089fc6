//! Gives the classes of replaced ingress controllers to Sampan's proxy, with the settings that the controllers had for all routes.
use super::components::{INGRESS_NGINX, TRAEFIK};
use crate::import::{
    item::{Fate, Item, Mode},
    plan::{Plan, Section},
};
use network_annotations::nginx::config_map::{is_inherited, is_overridden, restricts};
use sampan_manifests::doc::list;
use serde_json::{Value, json};

const NGINX: &str = "nginx.ingress.kubernetes.io";
const CILIUM: &str = "Cilium";

fn component_of(controller: &str) -> Option<&'static str> {
    match controller {
        _ if controller.starts_with("traefik.io/") => Some(TRAEFIK),
        _ if controller.starts_with("k8s.io/") && controller.contains("nginx") => Some(INGRESS_NGINX),
        "cilium.io/ingress-controller" | "io.cilium/gateway-controller" => Some(CILIUM),
        _ => None,
    }
}

fn arguments(workload: &Item) -> impl Iterator<Item = &str> {
    workload
        .containers()
        .flat_map(|container| list(container, "/args"))
        .filter_map(Value::as_str)
}

fn limits_routes(argument: &str) -> bool {
    let flag = argument.split('=').next().unwrap_or_default().to_lowercase();
    let of_traefik =
        ["namespaces", "labelselector", "ingressclass"].map(|name| format!("--providers.kubernetesingress.{name}"));
    of_traefik.contains(&flag) || flag.starts_with("--watch-namespace") || flag == "--configfile"
}

/// Returns whether no workload of a controller moves.
fn is_replaced(plan: &Plan, component: &str) -> bool {
    let name = component.to_lowercase();
    !plan
        .items
        .iter()
        .any(|item| item.moves() && item.is_workload() && item.label("app.kubernetes.io/name") == name)
}

pub fn apply(plan: &mut Plan) {
    for at in plan.select(|item| item.moves() && item.is("gateway.networking.k8s.io", "GatewayClass")) {
        if component_of(plan.items[at].text("/spec/controllerName"))
            .is_some_and(|component| is_replaced(plan, component))
        {
            plan.items[at].set("/spec", json!({"controllerName": "sampan.dev/gateway"}));
            plan.translated(at, "Sampan's proxy serves the Gateways of this class.", "");
        }
    }
    for (component, usual) in [(TRAEFIK, "traefik"), (INGRESS_NGINX, "nginx"), (CILIUM, "cilium")] {
        if is_replaced(plan, component) {
            replace(plan, component, usual);
        }
    }
    if !is_replaced(plan, TRAEFIK) || !is_replaced(plan, INGRESS_NGINX) {
        plan.flags.push("--ingress-http 0 --ingress-https 0".to_owned());
        plan.tell(
            Section::Attention,
            "",
            "An ingress controller moves with the cluster, and needs the ports 80 and 443.",
            "Give each node --ingress-http 0 --ingress-https 0.",
        );
    }
    for at in plan.select(|item| {
        item.fate == Fate::Replaced(TRAEFIK)
            && item.is_custom()
            && item.release().is_none_or(|(_, name)| !name.starts_with("traefik"))
    }) {
        plan.fails(
            at,
            "Only Traefik serves its own kinds. An Ingress that names a Middleware answers 403.",
            "Write Ingresses or HTTPRoutes, or copy Traefik with --keep traefik.",
        );
    }
}

fn class_of(ingress: &Item) -> &str {
    Some(ingress.text("/spec/ingressClassName"))
        .filter(|name| !name.is_empty())
        .unwrap_or(ingress.annotation("kubernetes.io/ingress.class"))
}

fn replace(plan: &mut Plan, component: &'static str, usual: &str) {
    let mut classes = plan.select(|item| {
        item.moves() && item.kind() == "IngressClass" && component_of(item.text("/spec/controller")) == Some(component)
    });
    let is_used = |plan: &Plan, name: &str| {
        plan.moving("Ingress")
            .iter()
            .any(|at| class_of(&plan.items[*at]) == name)
    };
    if is_used(plan, usual) && plan.find(&format!("ingressclass/{usual}")).is_none() {
        classes.push(plan.add(
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": usual}}),
            Mode::Create,
        ));
    }
    let names = Vec::from_iter(classes.iter().map(|at| plan.items[*at].name().to_owned()));
    let of_component = plan.select(|item| item.fate == Fate::Replaced(component));
    let has_run = !classes.is_empty() || of_component.iter().any(|at| plan.items[*at].is_workload());
    let ingresses = plan.select(|item| {
        item.moves()
            && item.kind() == "Ingress"
            && (names.iter().any(|name| name == class_of(item)) || (has_run && class_of(item).is_empty()))
    });
    let are_several = names.iter().filter(|name| is_used(plan, name)).count() > 1;
    for (at, name) in classes.into_iter().zip(&names) {
        plan.items[at].set("/spec", json!({"controller": "sampan.dev/ingress"}));
        plan.translated(at, "Sampan's proxy serves the Ingresses of this class.", "");
        if are_several {
            let own = plan.select(|item| item.kind() == "Ingress" && class_of(item) == name);
            plan.hold(at, &own, "The classes had a controller each, perhaps for different networks. Sampan serves all classes at all addresses.", "Give internal Ingresses the annotation nginx.ingress.kubernetes.io/allowlist-source-range.");
        }
    }
    if component == INGRESS_NGINX && has_run {
        nginx_defaults(plan, &of_component, &ingresses);
    }
    carry_over(plan, component, &of_component, &ingresses);
}

/// Translates or holds for what a controller's arguments, objects and Service do for all Ingresses.
fn carry_over(plan: &mut Plan, component: &str, of_component: &[usize], ingresses: &[usize]) {
    for at in of_component.iter().copied() {
        let item = &plan.items[at];
        let has_middlewares = |argument: &str| {
            argument.to_lowercase().starts_with("--entrypoints.") && argument.contains(".middlewares=")
        };
        let checks_clients =
            item.text("/kind") == "TLSOption" && item.name() == "default" && item.at("/spec/clientAuth").is_object();
        let limits =
            Vec::from_iter(arguments(item).filter(|argument| item.controller().is_null() && limits_routes(argument)));
        if !limits.is_empty() {
            let message = format!(
                "The controller may serve only some Ingresses, because of {}. Sampan serves all.",
                limits.join(" ")
            );
            plan.hold(
                at,
                ingresses,
                &message,
                "Delete the Ingresses that must not be served, or copy the controller with --keep.",
            );
        }
        let item = &plan.items[at];
        if checks_clients || (item.controller().is_null() && arguments(item).any(has_middlewares)) {
            plan.hold(
                at,
                ingresses,
                "Traefik applies middlewares or checks certificates for all routes of an entry point.",
                "Give each Ingress annotations for the same, or copy Traefik with --keep traefik.",
            );
        } else if item.controller().is_null()
            && arguments(item).any(|argument| argument.to_lowercase().contains(".http.redirections.entrypoint."))
        {
            for at in ingresses {
                plan.items[*at].annotate(&format!("{NGINX}/force-ssl-redirect"), "true");
                plan.translated(
                    *at,
                    "The Ingress gets an annotation for Traefik's redirect to HTTPS.",
                    "",
                );
            }
        } else if item.kind() == "Service"
            && item.list("/spec/ports").iter().any(|port| port["port"] == 80)
            && component != CILIUM
        {
            service(plan, at, ingresses);
        }
    }
}

fn nginx_defaults(plan: &mut Plan, of_component: &[usize], ingresses: &[usize]) {
    let mut settings = vec![("proxy-body-size".to_owned(), "1m".to_owned())];
    for at in of_component
        .iter()
        .copied()
        .filter(|at| plan.items[*at].kind() == "ConfigMap")
        .collect::<Vec<_>>()
    {
        let data = plan.items[at].at("/data").as_object().cloned().unwrap_or_default();
        let data = data
            .iter()
            .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
        let (inherited, others): (Vec<_>, Vec<_>) = data.partition(|(key, _)| is_inherited(key));
        settings.extend(inherited);
        let others = others.into_iter().filter(|(key, value)| {
            !value.is_empty() && !(value == "false" && (restricts(key, "true") || key.starts_with("allow-")))
        });
        let (restricting, rest): (Vec<_>, Vec<_>) = others.partition(|(key, value)| restricts(key, value));
        let [restricting, rest] = [restricting, rest].map(|all| Vec::from_iter(all.into_iter().map(|(key, _)| key)));
        if !restricting.is_empty() {
            let message = format!("ingress-nginx restricts all Ingresses with {}.", restricting.join(", "));
            plan.hold(
                at,
                ingresses,
                &message,
                "Give each Ingress annotations for the same, or copy the controller with --keep ingress-nginx.",
            );
        }
        if !rest.is_empty() {
            let message = format!(
                "These settings of ingress-nginx are not carried over: {}.",
                rest.join(", ")
            );
            plan.note(
                Section::Attention,
                at,
                &message,
                "docs/reference/nginx.md says how Sampan's proxy behaves, and which annotations change that.",
            );
        }
    }
    for at in ingresses {
        // The later setting wins, and the Ingress's own annotation wins over all.
        for (key, value) in settings.iter().rev() {
            let ingress = &mut plan.items[*at];
            let has = |key: &str| !ingress.annotation(&format!("{NGINX}/{key}")).is_empty();
            // Without `spec.tls`, only Sampan would redirect.
            let is_without_tls = key == "ssl-redirect" && value != "false" && ingress.list("/spec/tls").is_empty();
            if !is_overridden(key, has) && !is_without_tls {
                ingress.annotate(&format!("{NGINX}/{key}"), value);
                plan.translated(
                    *at,
                    "The Ingress gets annotations for what ingress-nginx set for all, such as the limit of bodies.",
                    "",
                );
            }
        }
    }
}

/// Lets a controller's Service lead to Sampan's proxy, so that its name and its addresses stay.
fn service(plan: &mut Plan, at: usize, ingresses: &[usize]) {
    let old = plan.items[at].clone();
    let has_host_ports = plan.items.iter().filter(|item| old.selects(item)).any(|workload| {
        let mut ports = workload.containers().flat_map(|container| list(container, "/ports"));
        workload.pod()["spec"]["hostNetwork"] == true || ports.any(|port| !port["hostPort"].is_null())
    });
    let annotations = old.at("/metadata/annotations").as_object().into_iter().flatten();
    let is_limited = !old.list("/spec/loadBalancerSourceRanges").is_empty()
        || annotations
            .map(|(key, _)| key)
            .any(|key| key.contains("source-ranges") || key.contains("internal"))
        || (["", "ClusterIP"].contains(&old.text("/spec/type"))
            && old.list("/spec/externalIPs").is_empty()
            && !has_host_ports);
    if is_limited {
        let message = "Only some clients could reach this ingress controller. Sampan's proxy answers all, at the addresses of every node.";
        plan.hold(at, ingresses, message, "Limit the nodes with --ingress-addresses, or give each Ingress the annotation nginx.ingress.kubernetes.io/allowlist-source-range.");
    }
    let (mut ports, others): (Vec<_>, Vec<_>) = old
        .list("/spec/ports")
        .iter()
        .cloned()
        .partition(|port| (port["port"] == 80 || port["port"] == 443) && port["protocol"] != "UDP");
    for port in &mut ports {
        port["targetPort"] = port["port"].clone();
    }
    if !others.is_empty() {
        plan.note(
            Section::WillNotWork,
            at,
            "Sampan's proxy serves only the ports 80 and 443 of this Service.",
            "Give the other ports Services of the type LoadBalancer.",
        );
    }
    let is_on_nodes = old.text("/spec/type") == "LoadBalancer"
        && super::balancers::pool_addresses(plan, &old).is_empty()
        && old.text("/spec/loadBalancerIP").is_empty();
    let service = &mut plan.items[at];
    service.set("/spec/ports", ports);
    service.remove("/spec", |field| {
        ["selector", "externalTrafficPolicy", "healthCheckNodePort"].contains(&field)
    });
    service.remove("/metadata/annotations", |key| key.starts_with("meta.helm.sh/"));
    service.remove("/metadata", |field| field == "managedFields");
    service.annotate("sampan.dev/proxy", "ingress");
    // The proxy has these ports of the nodes already.
    if is_on_nodes {
        service.set("/spec/type", "NodePort");
        service.remove("/spec", |field| field.contains("oadBalancer"));
    }
    plan.revive(at);
    plan.translated(
        at,
        "The controller's Service keeps its name and its addresses, and leads to Sampan's proxy.",
        "",
    );
}
