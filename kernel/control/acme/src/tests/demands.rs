//! Which Secrets get a certificate, and for which hosts.
use super::*;
use base64::{Engine, engine::general_purpose::STANDARD};

const GROUP: &str = "gateway.networking.k8s.io";

fn with_gateways() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.define(GROUP, "GatewayClass", "Cluster");
    cluster.define(GROUP, "Gateway", "Namespaced");
    for (name, controller) in [("sampan", "sampan.dev/gateway"), ("other", "example.com/gateway")] {
        cluster.put(
            &json!({"apiVersion": format!("{GROUP}/v1"), "kind": "GatewayClass", "metadata": {"name": name},
            "spec": {"controllerName": controller}}),
        );
    }
    cluster
}

fn gateway(name: &str, class: &str, host: &str, certificate: &Value) -> Value {
    let listener = json!({"protocol": "HTTPS", "hostname": host, "tls": {"certificateRefs": [certificate]}});
    json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Gateway", "metadata": {"namespace": "edge", "name": name},
        "spec": {"gatewayClassName": class, "listeners": [listener]}})
}

#[test]
fn objects_that_name_one_secret_share_its_certificate() {
    let mut cluster = Cluster::new();
    cluster.put(&ingress("shop", "a", "tls", &["a.test"]));
    let mut without_hosts = ingress("shop", "b", "tls", &["b.test"]);
    without_hosts["spec"]["tls"][0]["hosts"] = json!([]);
    cluster.put(&without_hosts);
    let mut of_another_class = ingress("shop", "c", "tls", &["c.test"]);
    of_another_class["spec"]["ingressClassName"] = "other".into();
    cluster.put(&of_another_class);

    assert_eq!(cluster.issue(), ["a.test b.test"]);
    assert_eq!(cluster.warnings(), "");
}

#[test]
fn only_the_owner_of_a_host_gets_a_certificate() {
    let mut cluster = Cluster::new();
    let mut owner = ingress("shop", "web", "tls", &["shop.test"]);
    owner["metadata"]["annotations"] = json!({network_annotations::hosts::SHARE_HOSTS: "blog"});
    owner["spec"]["tls"][0]["hosts"] = json!(["shop.test", "www.shop.test", "mail.test"]);
    cluster.put(&owner);
    cluster.put(&ingress("blog", "guest", "tls", &["shop.test"]));
    cluster.put(&ingress("blog", "wide", "wide", &["*.blog.test", "blog.test"]));

    assert_eq!(
        cluster.wanted(),
        [
            "blog/tls: ",
            "blog/wide: blog.test",
            "shop/tls: shop.test www.shop.test"
        ]
    );
    let warnings = cluster.warnings();
    for expected in [
        "belongs to the namespace shop",
        "install cert-manager",
        "mail.test: no rule has that host",
    ] {
        assert!(warnings.contains(expected), "{warnings}");
    }
}

#[test]
fn a_secret_of_somebody_else_is_left_alone() {
    let mut cluster = Cluster::new();
    cluster.put(&ingress("shop", "web", "tls", &["shop.test"]));
    cluster.issue();

    // The user keeps all of the Secret but the certificate, during a renewal.
    cluster.now += 61 * DAY;
    let (key, request) = cluster.due_orders().remove(0);
    let order = cluster.begin(&key, &request).unwrap();
    let mut own = cluster.state.get(&key).unwrap().to_value();
    own["data"]["tls.crt"] = STANDARD.encode("bought").into();
    cluster.put(&own);

    assert!(matches!(cluster.complete(&order), Err(Failure::Outdated)));
    assert!(cluster.due_orders().is_empty() && Order::of(&key, &cluster.state).is_none());
    assert_eq!(cluster.warnings(), "");

    cluster.delete(key);
    assert_eq!(cluster.issue(), ["shop.test"]);
}

#[test]
fn cert_manager_has_its_objects_where_it_is_installed() {
    let mut cluster = Cluster::new();
    for (name, key, value) in [
        ("a", "cert-manager.io/cluster-issuer", "x"),
        ("b", "kubernetes.io/tls-acme", "false"),
    ] {
        let mut annotated = ingress("shop", name, name, &[&format!("{name}.test")]);
        annotated["metadata"]["annotations"] = json!({key: value});
        cluster.put(&annotated);
    }
    cluster.put(&ingress("shop", "c", "c", &["c.test"]));
    assert_eq!(cluster.wanted(), ["shop/a: a.test", "shop/c: c.test"]);

    cluster.define("cert-manager.io", "Certificate", "Namespaced");
    assert_eq!(cluster.wanted(), ["shop/c: c.test"]);
    cluster.put(&json!({"apiVersion": "cert-manager.io/v1", "kind": "Certificate",
        "metadata": {"namespace": "shop", "name": "any"}, "spec": {"secretName": "c"}}));
    assert_eq!(cluster.wanted(), [""; 0]);
}

#[test]
fn a_gateway_causes_secrets_only_in_its_own_namespace() {
    let mut cluster = with_gateways();
    cluster.put(&gateway("a", "sampan", "a.test", &json!({"name": "a"})));
    cluster.put(&gateway(
        "b",
        "sampan",
        "b.test",
        &json!({"name": "b", "namespace": "shop"}),
    ));
    cluster.put(&gateway("c", "other", "c.test", &json!({"name": "c"})));

    assert_eq!(cluster.wanted(), ["edge/a: a.test"]);
    let demand = Demands::of(&cluster.state).wanted.remove(&secret("edge", "a")).unwrap();
    assert_eq!(Vec::from_iter(demand.gateways), ["edge/a"]);
}

#[test]
fn a_later_claim_neither_gets_a_certificate_nor_stops_a_renewal() {
    let mut cluster = with_gateways();
    cluster.put(&gateway("a", "sampan", "a.test", &json!({"name": "a"})));
    cluster.put(&ingress("shop", "b", "b", &["b.test"]));
    cluster.issue();

    cluster.put(&ingress("blog", "a", "a", &["a.test"]));
    cluster.put(&gateway("b", "sampan", "b.test", &json!({"name": "b"})));
    assert_eq!(
        cluster.wanted(),
        ["blog/a: ", "edge/a: a.test", "edge/b: ", "shop/b: b.test"]
    );
}

#[test]
fn a_long_name_has_a_valid_record_of_its_own() {
    let keys = ["a", "b"].map(|end| Record::key(&secret("shop", &format!("{}{end}", "x.".repeat(126)))));
    assert!(keys[0] != keys[1] && keys.iter().all(|key| sampan_api::is_name(&key.name)));
}
