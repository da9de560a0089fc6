//! Reads the flags of Traefik, as `traefik --help` lists them.
use super::{
    controller::Controller,
    exposure::Ports,
    routes::{class_of, hold_hosts, hosts_of},
};
use crate::import::{
    item::Item,
    plan::{ImportPlan, Section},
    rules::allow_list::{AllowList, Argument},
};
use network_annotations::{Meaning, ingress::meaning};
use sampan_api::views::{HTTPIngressPath, IngressClassSpec, IngressSpec, ServiceSpec};
use std::collections::BTreeMap;

const PROVIDER: &str = "providers.kubernetesingress";
const EXTERNAL_NAMES: &str = "providers.kubernetesingress.allowexternalnameservices";

/// The objects of the providers `kubernetescrd` and `kubernetesgateway` are judged one by one.
const HARMLESS: AllowList = AllowList(
    "global.checknewversion global.sendanonymoususage log log.* accesslog* metrics* tracing* ping* api api.* \
     providers.kubernetescrd* providers.kubernetesgateway* experimental.kubernetesgateway providers.kubernetesingress \
     providers.kubernetesingress.ingressendpoint.* providers.kubernetesingress.allowemptyservices \
     providers.kubernetesingress.allowexternalnameservices providers.kubernetesingress.nativelbbydefault \
     providers.kubernetesingress.throttleduration providers.kubernetesingress.strictprefixmatching \
     serverstransport.insecureskipverify core.defaultrulesyntax",
);

/// The settings of an entry point behind the port 80 or 443 that are translated or harmless.
const OF_ENTRY_POINT: AllowList = AllowList(
    "address asdefault http.tls http.tls.certresolver http.tls.domains* http3* http2.* transport.* observability.* reuseport \
     allowacmebypass",
);

/// The proxy takes an Ingress that names one of these entry points for a public one.
const PUBLIC_NAMES: [(i64, [&str; 2]); 2] = [(80, ["web", "http"]), (443, ["websecure", "https"])];

/// The settings of each entry point, by its name.
type EntryPoints = BTreeMap<String, BTreeMap<String, String>>;

pub fn read(plan: &mut ImportPlan, controller: &mut Controller, ports: Option<&Ports>) {
    let classes = plan.moving("IngressClass").into_iter().map(|at| &plan.items[at]);
    let classes =
        classes.filter(|class| IngressClassSpec::new(class.spec()).controller() == "traefik.io/ingress-controller");
    controller.classes = classes.map(|class| class.name().to_owned()).collect();
    controller.classes.insert(String::new());
    "traefik".clone_into(&mut controller.annotated_class);

    let has_provider = controller
        .arguments
        .iter()
        .any(|flag| flag.name.split('.').take(2).eq(PROVIDER.split('.')));
    if !has_provider || controller.value(PROVIDER) == Some("false") {
        let message = "No flag of Traefik lets it serve Ingresses. It serves none, or has its settings in a file or in variables.";
        controller.doubt(PROVIDER, message, "Check that each Ingress is meant for all clients.");
    }

    if controller.value(EXTERNAL_NAMES).is_none_or(|value| value == "false") {
        hold_external_names(plan, controller);
    }

    hold_overlaps(plan, controller);

    let mut entry_points = EntryPoints::new();
    for Argument { name, value } in std::mem::take(&mut controller.arguments) {
        if let Some((entry_point, setting)) = name.strip_prefix("entrypoints.").and_then(|rest| rest.split_once('.')) {
            let settings = entry_points.entry(entry_point.to_owned()).or_default();
            settings.insert(setting.to_owned(), value);
        } else if name.starts_with("certificatesresolvers.") {
            let cause = plan.items[controller.at].setting("certificatesresolvers");
            let message = "Traefik gets certificates by itself, and they do not move. A host without a Secret gets a self-signed one.";
            let next = "Run `sampan acme enable`, and name a new Secret in spec.tls of each Ingress.";
            plan.tell(Section::WillNotWork, &cause, message, next);
        } else if !HARMLESS.has(&name, &value) {
            controller.unknown(&name);
        }
    }
    read_entry_points(controller, &entry_points, ports);
}

/// Traefik matches prefixes within a segment and ranks rules in its own way, so closing the paths of an Ingress is not enough.
fn hold_overlaps(plan: &mut ImportPlan, controller: &Controller) {
    let takes_requests = |(key, value): (&str, &str)| {
        key.starts_with("traefik.") && (key.ends_with("router.priority") || meaning(key, value) == Meaning::Restriction)
    };
    for at in plan.moving("Ingress") {
        let ingress = &plan.items[at];
        if controller.classes.contains(class_of(ingress))
            && network_annotations::of(&ingress.object).any(takes_requests)
        {
            let cause = ingress.setting("hosts");
            let hosts = hosts_of(ingress);
            let message = "This Ingress has a restriction or a priority that Sampan lacks. Another one of its hosts could serve what Traefik gave to it.";
            let next = "Give the other Ingresses of these hosts the restrictions that they need. In Traefik the prefix /admin also matches /admin.php.";
            hold_hosts(plan, &cause, hosts, message, next);
        }
    }
}

fn hold_external_names(plan: &mut ImportPlan, controller: &Controller) {
    let has_external_name = |ingress: &Item| {
        let spec = IngressSpec::new(ingress.spec());
        let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
        let backends = paths.map(HTTPIngressPath::backend).chain([spec.default_backend()]);
        let ids = backends.map(|backend| format!("service/{}/{}", ingress.namespace(), backend.service().name()));
        let mut services = ids.filter_map(|id| plan.find(&id));
        services.any(|service| ServiceSpec::new(service.spec()).type_() == "ExternalName")
    };

    let is_own = |item: &Item| item.moves() && item.kind() == "Ingress" && controller.classes.contains(class_of(item));
    for at in plan.select(|item| is_own(item) && has_external_name(item)) {
        let cause = plan.items[at].setting("external-name");
        let hosts = hosts_of(&plan.items[at]);
        let message = "Traefik serves no path to a Service of the type ExternalName, and Sampan's proxy would.";
        hold_hosts(
            plan,
            &cause,
            hosts,
            message,
            "Remove the path, if it must not be served.",
        );
    }
}

/// Returns the name of the entry point behind the port 80 or 443. Without known ports, the usual names tell.
fn behind<'a>(entry_points: &'a EntryPoints, ports: Option<&Ports>, port: i64, usual: [&str; 2]) -> Option<&'a str> {
    let found = entry_points.iter().find(|(name, settings)| {
        let address = settings
            .get("address")
            .map_or("", |address| address.trim_end_matches("/tcp"));
        match ports {
            Some(ports) => ports
                .get(&port)
                .is_some_and(|target| address.ends_with(&format!(":{target}"))),
            None => usual.contains(&name.as_str()),
        }
    });
    found.map(|(name, _)| name.as_str())
}

fn read_entry_points(controller: &mut Controller, entry_points: &EntryPoints, ports: Option<&Ports>) {
    let public = PUBLIC_NAMES.map(|(port, usual)| behind(entry_points, ports, port, usual));
    let [plain, _] = public;
    let mut allows_http = plain.is_some();
    for (name, settings) in entry_points {
        if !public.contains(&Some(name)) {
            if PUBLIC_NAMES.iter().any(|(_, usual)| usual.contains(&name.as_str())) {
                let message =
                    "Only some clients could reach this entry point. Sampan serves an Ingress that names it to all.";
                controller.doubt(&format!("entrypoints.{name}"), message, super::exposure::ADD_RANGES);
            }
            continue;
        }
        let is_plain = plain == Some(name);
        for (setting, value) in settings {
            let is_redirect = setting.starts_with("http.redirections.entrypoint.");
            allows_http &= !(is_plain && (is_redirect || (setting.starts_with("http.tls") && value != "false")));

            let is_bound = setting == "address" && ![":", "0.0.0.0:", "[::]:"].iter().any(|any| value.starts_with(any));
            if is_bound || !(OF_ENTRY_POINT.has(setting, value) || (is_plain && is_redirect)) {
                controller.unknown(&format!("entrypoints.{name}.{setting}"));
            }
        }
    }

    // A route without entry points is served on the default ones, or on all if none is marked.
    let is_marked = |name: &str| {
        entry_points[name]
            .get("asdefault")
            .is_some_and(|value| value != "false")
    };
    let has_marks = entry_points.keys().any(|name| is_marked(name));
    let [serves_http, serves_https] = public.map(|name| name.is_some_and(|name| !has_marks || is_marked(name)));
    if !serves_http && !serves_https {
        let message = "Traefik serves Ingresses by default on no entry point that is known to be open to all clients.";
        controller.doubt("entrypoints", message, super::exposure::ADD_RANGES);
    }
    if !allows_http || !serves_http {
        controller.force_https();
    }
}
