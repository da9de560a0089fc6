//! Finds the objects of a cluster for which the two behaviours of a default differ.
use anyhow::Result;
use network_annotations::ingress::{self, NGINX_SSL_REDIRECT};
use sampan_api::{defaults::Setting, ingress_references::INGRESSES, rpc};
use sampan_manifests::doc::{Doc, list, number, text};
use sampan_session::Session;
use serde_json::Value;

/// Says whether a default concerns an object.
type Rule = fn(&Doc) -> bool;

/// Returns the objects as KIND/NAME; `None` if the default depends on flags or on calls, and not on objects.
pub async fn by(setting: Setting, session: &Session) -> Result<Option<Vec<String>>> {
    let (resource, rule): (&str, Rule) = match setting {
        Setting::IngressAddresses => (INGRESSES, |_| true),
        Setting::OutsideBackends => ("services", may_lead_outside),
        Setting::NodeProxyLogs => ("clusterroles.rbac.authorization.k8s.io", grants_node_proxy),
        Setting::SslRedirect => (INGRESSES, redirects_without_tls),
        Setting::LoopbackBackends => ("pods", |pod| {
            pod.at("/spec/hostNetwork") == true && pod.text("/status/podIP") == "127.0.0.1"
        }),
        Setting::Swap => ("nodes", |node| {
            number(&node.value, "/status/nodeInfo/swap/capacity") > 0
        }),
        Setting::DeletedFiles => ("pods", limits_local_storage),
        _ => return Ok(None),
    };
    let objects = session.list(&rpc::Selection::of(resource)).await?.objects;
    let name = |object: &Doc| match object.namespace() {
        "" => format!("{} {}", object.text("/kind"), object.name()),
        namespace => format!("{} {namespace}/{}", object.text("/kind"), object.name()),
    };
    Ok(Some(objects.iter().filter(|object| rule(object)).map(name).collect()))
}

/// Without a selector, a Service has the endpoints that somebody has written, or an external name.
fn may_lead_outside(service: &Doc) -> bool {
    let is_own = matches!(
        (service.namespace(), service.name()),
        ("default", "kubernetes") | ("kube-system", "kube-dns")
    );
    !is_own
        && service
            .at("/spec/selector")
            .as_object()
            .is_none_or(serde_json::Map::is_empty)
}

fn limits_local_storage(pod: &Doc) -> bool {
    let any_has = |items, field| list(&pod.value, items).iter().any(|one| one.pointer(field).is_some());
    any_has("/spec/containers", "/resources/limits/ephemeral-storage")
        || any_has("/spec/volumes", "/emptyDir/sizeLimit")
}

fn grants_node_proxy(role: &Doc) -> bool {
    let names_it = |rule: &Value| {
        list(rule, "/resources")
            .iter()
            .any(|one| matches!(text(one, ""), "nodes/proxy" | "*/proxy"))
    };
    list(&role.value, "/rules").iter().any(names_it)
}

fn redirects_without_tls(ingress: &Doc) -> bool {
    let value = ingress.value["metadata"]["annotations"][NGINX_SSL_REDIRECT].as_str();
    value.is_some_and(|value| ingress::redirects_without_tls(value, &ingress.value["spec"]))
}
