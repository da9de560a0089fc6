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
use sampan_manifests::doc::{entries, text};
use std::{collections::BTreeSet, sync::LazyLock};

/// These act only where a route, an entry point or an annotation names them, and that is judged by itself.
const NAMED_KINDS: AllowList = AllowList("Middleware MiddlewareTCP TraefikService ServersTransport* IngressRouteUDP");

const NEXT: &str = "Write Ingresses or HTTPRoutes for the same, or copy Traefik with --keep traefik.";

/// The beginning of a rule, up to the end of its host.
static HOST: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"^Host(?:SNI)?\(`([\w.-]+)`\)\s*(?:&&|$)").ok());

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
    item.any_kind() == "IngressRoute" && item.list("/spec/entryPoints") == ["traefik"]
}

fn default_certificate(item: &Item) -> Option<(String, String)> {
    let is_store = item.any_kind() == "TLSStore" && item.name() == "default";
    let secret = item.text("/spec/defaultCertificate/secretName");
    (is_store && !secret.is_empty()).then(|| (item.namespace().to_owned(), secret.to_owned()))
}

pub fn apply(plan: &mut ImportPlan, controllers: &mut [Controller]) {
    for at in plan.select(|item| item.fate == Fate::Replaced(TRAEFIK) && item.group().starts_with("traefik.")) {
        let item = plan.items[at].clone();
        if let Some(secret) = default_certificate(&item) {
            for controller in controllers.iter_mut().filter(|one| one.is_traefik()) {
                controller.certificate = Some(secret.clone());
            }
            if entries(&item.object, "/spec").count() == 1 {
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
    let rules = item.list("/spec/routes").iter();
    let hosts: Option<BTreeSet<_>> = rules.map(|rule| host_of(text(rule, "/match"))).collect();
    if let Some(hosts) = hosts.filter(|hosts| !hosts.is_empty()) {
        let message = "Only Traefik serves this route. Without it, an Ingress of the same host would get its requests.";
        hold_hosts(plan, &item.id, hosts, message, NEXT);
    } else {
        let message = "Only Traefik follows this object, which may restrict the routes of any host.";
        Routes::all(plan).hold(plan, &item.id, message, NEXT);
    }
}
