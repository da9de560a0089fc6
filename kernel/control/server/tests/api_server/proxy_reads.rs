//! Tests the objects that a node reads for its proxy.
use crate::{
    custom_resources::{any, definition},
    test_server::{Client, TestServer, json_of, selection},
};
use sampan_api::{
    Reason,
    ingress_references::{GATEWAY_GROUP, GATEWAYS},
    rpc::{self, EventType, objects_client::ObjectsClient},
};
use serde_json::{Value, json};

async fn define(admin: &mut Client, kind: &str) {
    let text = definition(kind, any())
        .to_string()
        .replace("example.com", GATEWAY_GROUP);
    let mut definition: Value = serde_json::from_str(&text).unwrap();
    definition["metadata"]["annotations"] = json!({"api-approved.kubernetes.io": "unapproved"});
    admin.create(definition).await.unwrap();
}

fn object(kind: &str, namespace: &str, spec: Value) -> Value {
    json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": {"namespace": namespace, "name": "a"}, "spec": spec})
}

async fn may_read(server: &TestServer, resource: &str, name: &str) -> bool {
    let found = Client(ObjectsClient::new(server.agent("n1"))).get(resource, name).await;
    !found.is_err_and(|error| error.reason == Reason::Forbidden)
}

#[tokio::test]
async fn the_watch_of_a_node_outlasts_definitions() {
    let server = TestServer::start().await;
    let mut admin = server.objects();
    let request = rpc::WatchRequest {
        selection: selection(GATEWAYS),
        revision: 0,
        ..Default::default()
    };
    let mut events = ObjectsClient::new(server.agent("n1"))
        .watch(request)
        .await
        .unwrap()
        .into_inner();
    let mut next = async |wanted: EventType| loop {
        let event = events.message().await.unwrap().unwrap();
        if event.r#type() == wanted {
            break event.object.as_ref().map(json_of).unwrap_or_default();
        }
    };
    next(EventType::Bookmark).await;
    define(&mut admin, "Gateway").await;
    admin.create(object("Gateway", "default", json!({}))).await.unwrap();
    assert_eq!(next(EventType::Added).await["kind"], "Gateway");
    admin.delete("customresourcedefinitions", GATEWAYS).await.unwrap();
    assert_eq!(next(EventType::Deleted).await["kind"], "Gateway");
    server.stop().await;
}

#[tokio::test]
async fn a_reference_to_another_namespace_needs_its_grant() {
    let server = TestServer::start().await;
    let mut admin = server.objects();
    define(&mut admin, "Gateway").await;
    define(&mut admin, "ReferenceGrant").await;
    let named = |kind: &str| json!([{"group": "", "kind": kind, "namespace": "default", "name": "x"}]);
    let spec = json!({"listeners": [{"tls": {"certificateRefs": named("Secret")}}],
        "tls": {"frontend": {"default": {"validation": {"caCertificateRefs": named("ConfigMap")}}}}});
    admin.create(object("Gateway", "kube-system", spec)).await.unwrap();
    for (from, namespace, to, name, expected) in [
        ("Gateway", "kube-system", "Secret", None, [true, false]),
        ("Gateway", "kube-system", "ConfigMap", Some("x"), [false, true]),
        ("Gateway", "kube-system", "Secret", Some("y"), [false; 2]),
        ("Gateway", "", "Secret", None, [false; 2]),
        ("ListenerSet", "kube-system", "Secret", None, [false; 2]),
    ] {
        let spec = json!({"from": [{"group": GATEWAY_GROUP, "kind": from, "namespace": namespace}],
            "to": [{"group": "", "kind": to, "name": name}]});
        admin
            .apply(object("ReferenceGrant", "default", spec.clone()))
            .await
            .unwrap();
        let found = [
            may_read(&server, "secrets", "x").await,
            may_read(&server, "configmaps", "x").await,
        ];
        assert_eq!(found, expected, "{spec}");
        assert!(!may_read(&server, "secrets", "y").await, "no Gateway names it");
    }
    server.stop().await;
}

#[tokio::test]
async fn an_annotation_opens_only_a_secret_of_its_namespace_and_purpose() {
    let server = TestServer::start().await;
    let mut admin = server.objects();
    for (name, namespace, annotation, key, expected) in [
        ("a", "default", "auth-secret", "auth", true),
        ("b", "default", "auth-tls-secret", "ca.crt", true),
        ("c", "default", "auth-secret", "password", false),
        ("d", "kube-system", "auth-secret", "auth", false),
    ] {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {key: "x"}});
        let annotations = json!({format!("nginx.ingress.kubernetes.io/{annotation}"): format!("default/{name}")});
        let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"rules": [{"host": name}]},
            "metadata": {"namespace": namespace, "name": name, "annotations": annotations}});
        admin.create(secret).await.unwrap();
        admin.create(ingress).await.unwrap();
        assert_eq!(may_read(&server, "secrets", name).await, expected, "{name}");
    }
    server.stop().await;
}
