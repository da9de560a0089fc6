//! Tests of apply: the three-way merge known from Kubernetes.
use crate::test_server::{TestServer, config_map, deployment, key, written};
use sampan_api::{
    Reason,
    rpc::{self, PatchType, write_response::Outcome},
};
use serde_json::json;

#[tokio::test]
async fn creates_configures_and_leaves_alone() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let mut manifest = deployment("web", 2, "nginx:1");
    manifest["metadata"]["labels"]["old"] = "1".into();
    assert_eq!(
        client.apply(manifest.clone()).await.unwrap().outcome(),
        Outcome::Created
    );
    assert_eq!(
        client.apply(manifest.clone()).await.unwrap().outcome(),
        Outcome::Unchanged
    );

    // Changes of others: a scale by hand, a sidecar, a label.
    let others = json!({"metadata": {"labels": {"theirs": "1"}}, "spec": {"replicas": 9,
        "template": {"spec": {"containers": [{"name": "side", "image": "s"}]}}}});
    client
        .patch("deploy", "web", PatchType::Strategic, others)
        .await
        .unwrap();

    manifest["metadata"]["labels"] = json!({"app": "web"});
    manifest["spec"].as_object_mut().unwrap().remove("replicas");
    manifest["spec"]["template"]["spec"]["containers"][0]["image"] = "nginx:2".into();
    let applied = client.apply(manifest.clone()).await.unwrap();
    assert_eq!(applied.outcome(), Outcome::Configured);
    let object = written(&applied);
    assert_eq!(object["metadata"]["labels"], json!({"app": "web", "theirs": "1"}));
    assert_eq!(object["spec"]["replicas"], 1, "the default again: {object}");
    let containers = object.pointer("/spec/template/spec/containers").unwrap();
    assert_eq!(
        (&containers[0]["image"], &containers[1]["name"]),
        (&json!("nginx:2"), &json!("side"))
    );
    assert_eq!(client.apply(manifest).await.unwrap().outcome(), Outcome::Unchanged);
    bench.stop().await;
}

/// The server adds defaults, addresses and node ports, which a manifest does not repeat.
#[tokio::test]
async fn a_manifest_that_is_applied_twice_changes_nothing() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let mut web = deployment("web", 1, "nginx:1");
    web["spec"]["strategy"] = json!({"type": "RollingUpdate"});
    let pod = &mut web["spec"]["template"]["spec"];
    pod["serviceAccountName"] = "web".into();
    pod["volumes"] = json!([{"name": "a"}, {"name": "b", "secret": {"secretName": "s"}}]);
    let ports = json!([{"containerPort": 53, "protocol": "TCP"}, {"containerPort": 53, "protocol": "UDP"}]);
    pod["containers"][0]["ports"] = ports;
    let service = json!({"type": "NodePort", "sessionAffinity": "ClientIP", "ports": [{"port": 80}]});
    let rules = json!([{"from": [{"podSelector": {}}], "ports": [{"port": 80}]}]);
    let job = json!({"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "c"}]}}});
    let object = |version: &str, kind: &str, spec| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec});
    for manifest in [
        web,
        object("v1", "Service", service),
        object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            json!({"podSelector": {}, "ingress": rules}),
        ),
        object("batch/v1", "Job", job),
    ] {
        client.apply(manifest.clone()).await.unwrap();
        for _ in 0..2 {
            let again = client.apply(manifest.clone()).await.unwrap();
            assert_eq!(again.outcome(), Outcome::Unchanged, "{manifest}");
        }
    }
    bench.stop().await;
}

#[tokio::test]
async fn an_object_that_was_not_applied_before_keeps_its_fields_with_a_warning() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let mut first = config_map("c", "1");
    first["data"]["other"] = "x".into();
    client.create(first).await.unwrap();
    let applied = client.apply(config_map("c", "2")).await.unwrap();
    assert!(
        applied.warnings[0].contains("not created by apply"),
        "{:?}",
        applied.warnings
    );
    assert_eq!(written(&applied)["data"], json!({"key": "2", "other": "x"}));
    assert!(client.apply(config_map("c", "2")).await.unwrap().warnings.is_empty());
    let mut stale = config_map("c", "3");
    stale["metadata"]["resourceVersion"] = "1".into();
    assert_eq!(client.apply(stale).await.unwrap_err().reason, Reason::Conflict);
    // The output of `get -o yaml` can be applied as it is.
    let now = client.get("cm", "c").await.unwrap();
    assert_eq!(
        client.apply(now).await.unwrap().outcome(),
        Outcome::Configured,
        "it owns all of it from now on"
    );
    let now = client.get("cm", "c").await.unwrap();
    assert_eq!(client.apply(now.clone()).await.unwrap().outcome(), Outcome::Unchanged);
    let mut other = now;
    other["metadata"]["uid"] = "another".into();
    assert_eq!(client.apply(other).await.unwrap_err().reason, Reason::Conflict);
    bench.stop().await;
}

#[tokio::test]
async fn many_at_once_all_get_in() {
    let bench = TestServer::start().await;
    let client = bench.objects();
    let applies = (0..16).map(|i| {
        let mut client = client.clone();
        tokio::spawn(async move {
            let mut manifest = config_map("shared", "1");
            manifest["data"] = json!({(format!("k{i}")): "v"});
            client.apply(manifest).await
        })
    });
    for result in futures::future::join_all(applies).await {
        let result = result.unwrap();
        assert!(
            result.as_ref().is_ok() || result.as_ref().unwrap_err().reason == Reason::Conflict,
            "{result:?}"
        );
    }
    bench.stop().await;
}

#[tokio::test]
async fn a_pod_with_merged_label_keys_takes_its_manifest_again() {
    let bench = TestServer::start().await;
    let (mut objects, mut pod) = (bench.objects(), crate::test_server::pod_on("a", "n1"));
    pod["spec"]["topologySpreadConstraints"] = json!([{"maxSkew": 1, "topologyKey": "zone",
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}, "matchLabelKeys": ["version"]}]);
    for version in ["1", "1", "2"] {
        pod["metadata"]["labels"] = json!({"version": version});
        objects.apply(pod.clone()).await.unwrap();
    }
    let switch = rpc::ServerSideApplyRequest {
        json: pod.to_string().into(),
        field_manager: "kubectl".to_owned(),
        ..Default::default()
    };
    objects.0.server_side_apply(switch.clone()).await.unwrap();
    let of_another = rpc::ServerSideApplyRequest {
        field_manager: "helm".to_owned(),
        ..switch
    };
    objects.0.server_side_apply(of_another).await.unwrap();
    objects.replace(pod).await.unwrap();
    let stored = objects.get("pods", "a").await.unwrap();
    let merged = json!({"matchExpressions": [{"key": "version", "operator": "In", "values": ["1"]}]});
    assert_eq!(stored["spec"]["topologySpreadConstraints"][0]["labelSelector"], merged);
    bench.stop().await;
}

#[tokio::test]
async fn a_revision_takes_itself_as_a_patch() {
    let bench = TestServer::start().await;
    let data = json!({"spec": {"template": {"$patch": "replace", "metadata": {"labels": {"app": "db"}}}}});
    let mut revision = json!({"apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": {"name": "a"},
        "revision": 1, "data": data});
    let mut objects = bench.objects();
    objects.create(revision.clone()).await.unwrap();
    let patched = objects
        .patch("controllerrevisions", "a", PatchType::Strategic, revision.clone())
        .await;
    assert_eq!(written(&patched.unwrap())["data"], data);
    revision["data"]["spec"]["template"]["metadata"]["labels"]["app"] = "web".into();
    let changed = objects
        .patch("controllerrevisions", "a", PatchType::Strategic, revision)
        .await;
    assert_eq!(changed.unwrap_err().reason, Reason::Invalid);
    bench.stop().await;
}

#[tokio::test]
async fn misspelt_fields_and_keys_of_nodes_and_scales_get_warnings() {
    let bench = TestServer::start().await;
    let mut objects = bench.objects();
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"},
        "spec": {"unschedulable": true, "unschedulabel": true}});
    let created = objects.create(node).await.unwrap();
    assert_eq!(written(&created)["spec"], json!({"unschedulable": true}));
    objects.create(deployment("web", 1, "nginx:1")).await.unwrap();
    let scale = |validation: rpc::FieldValidation| rpc::PatchRequest {
        key: Some(key("deployments", "web")),
        r#type: PatchType::Merge.into(),
        patch: json!({"spec": {"replica": 2}}).to_string().into(),
        subresource: "scale".to_owned(),
        field_validation: validation.into(),
        ..Default::default()
    };
    let warned = objects.0.patch(scale(rpc::FieldValidation::Warn)).await.unwrap();
    assert_eq!(warned.into_inner().warnings, ["unknown field \"spec.replica\""]);
    assert!(objects.0.patch(scale(rpc::FieldValidation::Strict)).await.is_err());
    bench.stop().await;
}
