//! Tests of what follows a change of the ConfigMaps and Secrets of pods.
use crate::test_server::{TestServer, config_map, config_with, deployment, pod_on, written};
use sampan_api::rpc::{self, objects_client::ObjectsClient, write_response::Outcome};
use serde_json::{Value, json};
use tonic::Code;

fn secret(value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "word"}, "stringData": {"key": value}})
}

#[tokio::test]
async fn a_node_watches_a_secret_only_while_one_of_its_pods_names_it() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let mut reader = pod_on("reader", "n1");
    reader["spec"]["volumes"] = json!([{"name": "v", "secret": {"secretName": "word"}}]);
    reader["spec"]["terminationGracePeriodSeconds"] = 0.into();
    client.create(reader).await.unwrap();
    let watch = async |node: &str, namespace: &str, fields: &str| {
        let selection = rpc::Selection {
            resource: "secrets".to_owned(),
            namespace: namespace.to_owned(),
            field_selector: fields.to_owned(),
            ..Default::default()
        };
        let request = rpc::WatchRequest {
            selection: Some(selection),
            revision: 0,
            ..Default::default()
        };
        ObjectsClient::new(bench.agent(node)).watch(request).await
    };
    for (node, namespace, fields) in [
        ("n2", "default", "metadata.name=word"),
        ("n1", "", "metadata.name=word"),
        ("n1", "default", "metadata.name!=word"),
        ("n1", "default", "metadata.name=other"),
        ("n1", "default", ""),
    ] {
        let refused = watch(node, namespace, fields).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied, "{node} {namespace} {fields}");
    }
    let mut events = watch("n1", "default", "metadata.name=word").await.unwrap().into_inner();
    client.apply(secret("1")).await.unwrap();
    for expected in [rpc::EventType::Bookmark, rpc::EventType::Added] {
        assert_eq!(events.message().await.unwrap().unwrap().r#type(), expected);
    }
    client.delete("pods", "reader").await.unwrap();
    client.apply(secret("2")).await.unwrap();
    assert_eq!(events.message().await.unwrap_err().code(), Code::PermissionDenied);
    bench.stop().await;
}

#[tokio::test]
async fn the_template_of_an_annotated_workload_changes_with_its_sources() {
    let bench = TestServer::start_as(|dir| config_with("restart-on-change", dir)).await;
    let mut client = bench.objects();
    let annotated = |name: &str, value: &str| {
        let mut web = deployment(name, 1, "web:1");
        web["metadata"]["annotations"] = json!({"sampan.dev/restart-on-change": value});
        web["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
            json!([{"configMapRef": {"name": "conf"}}, {"secretRef": {"name": "word"}}]);
        web
    };
    let generation = |object: &Value| object["metadata"]["generation"].clone();
    client.apply(config_map("conf", "1")).await.unwrap();
    client.apply(secret("1")).await.unwrap();
    client.apply(annotated("stays", "false")).await.unwrap();
    let created = written(&client.apply(annotated("web", "true")).await.unwrap());
    assert!(
        created["spec"]["template"]["metadata"]
            .to_string()
            .contains("secrets/word=")
    );
    for (changed, expected) in [(config_map("conf", "2"), 2), (secret("2"), 3)] {
        client.apply(changed).await.unwrap();
        client.until("deploy", "web", |web| generation(web) == expected).await;
    }
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    client
        .patch("secrets", "word", rpc::PatchType::Merge, label)
        .await
        .unwrap();
    client.delete("configmaps", "conf").await.unwrap();
    let again = client.apply(annotated("web", "true")).await.unwrap();
    assert_eq!(
        (again.outcome(), generation(&written(&again))),
        (Outcome::Unchanged, json!(3))
    );
    assert_eq!(generation(&client.get("deploy", "stays").await.unwrap()), 1);

    let mut misplaced = deployment("other", 1, "web:1");
    misplaced["spec"]["template"]["metadata"]["annotations"] = json!({"sampan.dev/restart-on-change": "true"});
    for wrong in [misplaced, annotated("web", "yes")] {
        let refused = client.apply(wrong).await.unwrap_err();
        assert!(refused.causes[0].field.ends_with("restart-on-change"), "{refused}");
    }
    bench.stop().await;
}
