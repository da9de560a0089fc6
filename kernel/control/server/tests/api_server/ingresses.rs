//! Tests of the events for Ingresses with problems.
use crate::test_server::{Client, TestServer, config_with, json_of, selection, written};
use sampan_api::rpc;
use sampan_tls::KeyPair;
use serde_json::{Value, json};
use std::time::Duration;

fn ingress(name: &str, class: &str, secret: &str, service: &str, port: Value) -> Value {
    let path = format!("/{name}");
    let backend = json!({"service": {"name": service, "port": port}});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name}, "spec": {
        "ingressClassName": class, "tls": [{"hosts": ["shop.example"], "secretName": secret}],
        "rules": [{"host": "shop.example", "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]}}]}})
}

fn service(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {"ports": [
        {"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]}})
}

fn secret(name: &str, kind: &str, pair: &KeyPair) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "type": kind,
        "stringData": {"tls.crt": pair.cert_pem, "tls.key": pair.key_pem}})
}

/// Returns the events of a type about all Ingresses, sorted, with their counts.
async fn event_lines(client: &mut Client, kind: &str) -> Vec<String> {
    let request = rpc::ListRequest {
        selection: selection("events"),
        ..Default::default()
    };
    let events = client.list(request).await.unwrap().objects;
    let events = events
        .iter()
        .map(json_of)
        .filter(|event| event["involvedObject"]["kind"] == "Ingress" && event["type"] == kind);
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let line = |event: Value| {
        assert_eq!(event["source"]["component"], "ingress");
        let (name, message) = (text(&event["involvedObject"]["name"]), text(&event["message"]));
        format!("{name} {} x{}: {message}", text(&event["reason"]), event["count"])
    };
    let mut lines: Vec<String> = events.map(line).collect();
    lines.sort();
    lines
}

async fn until_events(client: &mut Client, wanted: &[&str]) {
    test_support::until_async!(let lines = event_lines(client, "Warning").await;
        lines.len() == wanted.len() && lines.iter().zip(wanted).all(|(line, wanted)| line.starts_with(wanted)),
        within Duration::from_secs(30), every 100 ms, "{lines:#?}\nwanted: {wanted:#?}");
}

#[tokio::test]
async fn each_problem_of_an_ingress_is_reported_once() {
    let mut bench = TestServer::start_as(|dir| config_with("ingress-events", dir)).await;
    let mut client = bench.objects();
    let pair = bench.server().authority().issue_node("shop.example", &[]).unwrap();
    let other = bench.server().authority().issue_admin().unwrap();
    let mixed = KeyPair {
        cert_pem: pair.cert_pem.clone(),
        key_pem: other.key_pem,
    };
    let number = |number: u16| json!({"number": number});
    for object in [
        service("web"),
        secret("good", "kubernetes.io/tls", &pair),
        secret("mixed", "kubernetes.io/tls", &mixed),
        secret("opaque", "Opaque", &pair),
        ingress("right", "sampan", "good", "web", json!({"name": "http"})),
        ingress("alien", "nginx", "none", "none", number(80)),
        ingress("bare", "sampan", "none", "none", number(80)),
        ingress("crossed", "sampan", "mixed", "web", number(53)),
        ingress("odd", "sampan", "opaque", "web", json!({"name": "https"})),
    ] {
        client.create(object).await.unwrap();
    }
    let mut wanted = vec![
        "alien ClassMissing x1: it is not served: IngressClass \"nginx\" not found: set ingressClassName to \"sampan\", or create the class with the controller sampan.dev/ingress",
        "bare SecretMissing x1: no certificate is served: Secret \"none\" not found",
        "bare ServiceMissing x1: requests get status 503: Service \"none\" not found",
        "crossed SecretInvalid x1: no new certificate is served: Secret \"mixed\" is invalid: tls.key: the certificate and the private key do not belong together",
        "crossed ServicePortMissing x1: requests get status 503: Service \"web\" has no TCP port 53",
        "odd SecretInvalid x1: no new certificate is served: Secret \"opaque\" is invalid: its type is Opaque",
        "odd ServicePortMissing x1: requests get status 503: Service \"web\" has no TCP port \"https\"",
    ];
    until_events(&mut client, &wanted).await;
    // Neither solved nor known problems are reported again; new ones are.
    client.create(secret("none", "kubernetes.io/tls", &pair)).await.unwrap();
    client.create(service("none")).await.unwrap();
    test_support::until_async!(let resolved = event_lines(&mut client, "Normal").await; resolved.len() == 2,
        within Duration::from_secs(30), every 100 ms, "two problems are not resolved: {resolved:#?}");
    assert_eq!(event_lines(&mut client, "Warning").await.len(), wanted.len());
    client.delete("services", "web").await.unwrap();
    wanted.extend([
        "crossed ServiceMissing x1",
        "odd ServiceMissing x1",
        "right ServiceMissing x1",
    ]);
    wanted.sort();
    until_events(&mut client, &wanted).await;
    // The next leader reports persisting problems again, which raises their count, but not solved ones.
    bench
        .restart_as(|dir| config_with("ingress-events", dir))
        .await
        .unwrap();
    let again: Vec<String> = wanted
        .iter()
        .map(|line| match line {
            line if line.starts_with("bare") || line.contains("PortMissing") => (*line).to_owned(),
            line => line.replace("x1", "x2"),
        })
        .collect();
    let again: Vec<&str> = again.iter().map(String::as_str).collect();
    until_events(&mut bench.objects(), &again).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_new_ingress_without_a_class_gets_the_default_one() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let class = json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "spec": {"controller": "example.com/c"},
        "metadata": {"name": "usual", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}});
    let mut other = class.clone();
    other["metadata"]["name"] = json!("younger");
    client.create(class).await.unwrap();
    // Ages are compared in whole seconds.
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    client.create(other).await.unwrap();
    for (name, annotations, expected) in [
        ("plain", json!({}), json!("younger")),
        (
            "annotated",
            json!({"kubernetes.io/ingress.class": "other"}),
            json!(null),
        ),
    ] {
        let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"name": name, "annotations": annotations},
            "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}});
        let created = written(&client.create(ingress).await.unwrap());
        assert_eq!(created["spec"]["ingressClassName"], expected);
    }
    server.stop().await;
}
