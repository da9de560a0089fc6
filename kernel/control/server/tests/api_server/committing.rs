//! Tests of commits: plans are atomic, and a repeated key commits once.
use crate::test_server::{Client, TestServer, config_map, key, pod_on};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    Reason,
    rpc::{self, objects_client::ObjectsClient, write::Operation},
};
use serde_json::{Value, json};

fn create(value: &Value) -> rpc::Write {
    let resource = if value["kind"] == "Pod" { "pods" } else { "configmaps" };
    let key = key(resource, value["metadata"]["name"].as_str().unwrap());
    rpc::Write {
        key: Some(key),
        operation: Some(Operation::Create(value.to_string().into())),
        expect: 0,
    }
}

fn plan(writes: Vec<rpc::Write>) -> rpc::Plan {
    rpc::Plan { writes }
}

#[tokio::test]
async fn a_plan_is_whole_or_nothing() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    client.create(config_map("taken", "1")).await.unwrap();
    let plans = vec![
        plan(vec![create(&config_map("a", "1")), create(&config_map("taken", "1"))]),
        plan(vec![create(&config_map("b", "1")), create(&config_map("c", "1"))]),
        // Refused at admission, without affecting the other plans.
        plan(vec![
            create(&config_map("d", "1")),
            create(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "E!"}})),
        ]),
        plan(vec![rpc::Write::default()]),
    ];
    let results = client.commit(plans, "").await.unwrap();
    let reasons: Vec<_> = results
        .iter()
        .map(|result| result.as_ref().err().map(|error| error.reason))
        .collect();
    assert_eq!(
        reasons,
        [
            Some(Reason::AlreadyExists),
            None,
            Some(Reason::Invalid),
            Some(Reason::BadRequest)
        ]
    );
    assert_eq!(results[1].as_ref().unwrap().keys.len(), 2);
    for (name, there) in [("a", false), ("b", true), ("c", true), ("d", false)] {
        assert_eq!(client.get("cm", name).await.is_ok(), there, "{name}");
    }
    bench.stop().await;
}

#[tokio::test]
async fn a_key_commits_once() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let mut named = pod_on("p", "");
    named["metadata"] = json!({"generateName": "p-"});
    let write = rpc::Write {
        key: Some(key("pods", "")),
        operation: Some(Operation::Create(named.to_string().into())),
        expect: 0,
    };
    let first = client.commit(vec![plan(vec![write.clone()])], "once").await.unwrap();
    let again = client.commit(vec![plan(vec![write.clone()])], "once").await.unwrap();
    assert_eq!(first, again);
    let other = client.commit(vec![plan(vec![write])], "twice").await.unwrap();
    assert_ne!(first, other);
    assert!(client.commit(vec![plan(vec![])], &"k".repeat(500)).await.is_err());
    bench.stop().await;
}

#[tokio::test]
async fn users_with_long_names_have_keys_of_their_own() {
    let bench = TestServer::start().await;
    let mut committed = Vec::new();
    for (number, last) in ["a", "b", "a"].into_iter().enumerate() {
        let name = format!("{}{last}", "u".repeat(319));
        let pair = bench.server().authority().issue_client(&name, "system:masters");
        let mut client = Client(ObjectsClient::new(bench.channel(Some(&pair.unwrap()))));
        let plans = vec![plan(vec![create(&config_map(&format!("m{number}"), "1"))])];
        let results = client.commit(plans, &"k".repeat(128)).await.unwrap();
        committed.push(results[0].as_ref().unwrap().keys[0].name.clone());
    }
    assert_eq!(committed, ["m0", "m1", "m0"]);
    bench.stop().await;
}

#[tokio::test]
async fn a_patch_is_checked_against_the_object_that_an_earlier_plan_creates() {
    let bench = TestServer::start().await;
    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "a"}, "count": 1,
        "involvedObject": {"kind": "Pod", "namespace": "default", "name": "p"}});
    let node = Client(ObjectsClient::new(bench.agent("n1")));
    for (mut client, resource, object) in [
        (bench.objects(), "configmaps", config_map("a", "1")),
        (node, "events", event),
    ] {
        let write = |name: &str, operation| {
            let (key, operation) = (Some(key(resource, name)), Some(operation));
            plan(vec![rpc::Write {
                key,
                operation,
                expect: 0,
            }])
        };
        let labelled = |value: &str| Operation::Merge(json!({"metadata": {"labels": {"a": value}}}).to_string().into());
        let plans = vec![
            write("a", Operation::Create(object.to_string().into())),
            write("a", labelled("good")),
            write("a", labelled("not a value")),
            write("b", labelled("good")),
        ];
        let results = client.commit(plans, "").await.unwrap();
        let reasons = Vec::from_iter(results.into_iter().map(|result| result.err().map(|error| error.reason)));
        assert_eq!(reasons, [None, None, Some(Reason::Invalid), Some(Reason::NotFound)]);
        let stored = bench.objects().get(resource, "a").await.unwrap();
        assert_eq!(stored["metadata"]["labels"], json!({"a": "good"}));
    }
    bench.stop().await;
}

#[tokio::test]
async fn a_plan_neither_creates_nor_approves_a_signing_request() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let pem = sampan_tls::Request::new().unwrap().csr_pem;
    let spec = json!({"request": STANDARD.encode(pem), "signerName": "example.com/a", "usages": ["client auth"]});
    let mut request = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": {"name": "a"}, "spec": spec});
    client.create(request.clone()).await.unwrap();
    request["status"] = json!({"conditions": [{"type": "Approved", "status": "True"}]});
    let writes = [
        Operation::Create,
        Operation::Replace,
        Operation::ReplaceStatus,
        Operation::Merge,
        Operation::MergeStatus,
    ];
    let mut operations = Vec::from(writes.map(|write| write(request.to_string().into())));
    operations.push(Operation::Merge(r#"{"metadata": {"labels": {"a": "b"}}}"#.into()));
    let plans = operations.into_iter().map(|operation| {
        let key = rpc::Key {
            namespace: String::new(),
            ..key("certificatesigningrequests.certificates.k8s.io", "a")
        };
        plan(vec![rpc::Write {
            key: Some(key),
            operation: Some(operation),
            expect: 0,
        }])
    });
    let results = client.commit(plans.collect(), "").await.unwrap();
    let reasons = Vec::from_iter(results.into_iter().map(|result| result.err().map(|error| error.reason)));
    assert_eq!(reasons[..5], [Some(Reason::Forbidden); 5]);
    assert_eq!(reasons[5], None);
    bench.stop().await;
}
