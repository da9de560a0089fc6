//! Judges the objects of Traefik's own kinds. Sampan serves none, and some take requests away from Ingresses.
use super::{
    controller::Controller,
    routes::{Routes, hold_hosts},
};
use crate::import::{
    item::{Fate, Item},
    plan::ImportPlan,
    rules::{allow_list::AllowList, programs::TRAEFIK},
};
use regex::Regex;
use sampan_api::views::{self, List};
use serde_json::Map;
use std::{collections::BTreeSet, sync::LazyLock};

/// These act only where a route, an entry point or an annotation names them, and that is judged by itself.
const NAMED_KINDS: AllowList = AllowList("Middleware MiddlewareTCP TraefikService ServersTransport* IngressRouteUDP");

const NEXT: &str = "Write Ingresses or HTTPRoutes for the same, or copy Traefik with --keep traefik.";

/// The beginning of a rule, up to the end of its host.
static HOST: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"^Host(?:SNI)?\(`([\w.-]+)`\)\s*(?:&&|$)").ok());

views::declare! {
    /// The spec of an IngressRoute or an IngressRouteTCP.
    IngressRouteSpec {
        entry_points: List<'a, &'a str> = "entryPoints";
        routes: List<'a, Route<'a>>;
    }

    Route {
        rule: &'a str = "match";
    }

    TlsStoreSpec {
        default_certificate: Certificate<'a> = "defaultCertificate";
    }

    Certificate {
        secret_name: &'a str = "secretName";
    }
}

/// Returns the one host that a rule can match, if its form shows that.
fn host_of(rule: &str) -> Option<String> {
    let mut depth = 0;
    for (at, part) in rule.split('`').enumerate() {
        for sign in part.chars().filter(|_| at % 2 == 0) {
            depth += i32::from(sign == '(') - i32::from(sign == ')');
            if sign == '"' || (sign == '|' && depth <= 0) {
                return None;
            }
        }
    }
    Some(HOST.as_ref()?.captures(rule.trim())?[1].to_lowercase())
}

/// Returns whether an object is the route to Traefik's dashboard on its internal entry point.
fn is_dashboard(item: &Item) -> bool {
    item.any_kind() == "IngressRoute" && IngressRouteSpec::new(item.spec()).entry_points().as_slice() == ["traefik"]
}

fn default_certificate(item: &Item) -> Option<(String, String)> {
    let is_store = item.any_kind() == "TLSStore" && item.name() == "default";
    let secret = TlsStoreSpec::new(item.spec()).default_certificate().secret_name();
    (is_store && !secret.is_empty()).then(|| (item.namespace().to_owned(), secret.to_owned()))
}

pub fn apply(plan: &mut ImportPlan, controllers: &mut [Controller]) {
    for at in plan.select(|item| item.fate == Fate::Replaced(TRAEFIK) && item.group().starts_with("traefik.")) {
        let item = plan.items[at].clone();
        if let Some(secret) = default_certificate(&item) {
            for controller in controllers.iter_mut().filter(|one| one.is_traefik()) {
                controller.certificate = Some(secret.clone());
            }
            if item.spec().as_object().map(Map::len) == Some(1) {
                continue;
            }
        }
        if is_dashboard(&item) {
            continue;
        }

        let kind = item.any_kind();
        if NAMED_KINDS.has(kind, "") || kind == "TLSStore" || (kind == "TLSOption" && item.name() != "default") {
            plan.fails(
                at,
                "Only Traefik serves its own kinds. An Ingress that names a Middleware answers 403.",
                NEXT,
            );
        } else {
            plan.leave_behind(at);
            hold_routes(plan, &item);
        }
    }
}

fn hold_routes(plan: &mut ImportPlan, item: &Item) {
    let routes = IngressRouteSpec::new(item.spec()).routes().iter();
    let hosts: Option<BTreeSet<_>> = routes.map(|route| host_of(route.rule())).collect();
    if let Some(hosts) = hosts.filter(|hosts| !hosts.is_empty()) {
        let message = "Only Traefik serves this route. Without it, an Ingress of the same host would get its requests.";
        hold_hosts(plan, &item.id, hosts, message, NEXT);
    } else {
        let message = "Only Traefik follows this object, which may restrict the routes of any host.";
        Routes::all(plan).hold(plan, &item.id, message, NEXT);
    }
}
