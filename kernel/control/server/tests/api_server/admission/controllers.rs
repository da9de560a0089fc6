//! Admission of the plans of controllers and schedulers.
use super::{
    assert_refused,
    mock::{Mock, configuration},
    namespace,
    policies::{binding, policy},
    rules, with, within,
};
use crate::{
    plugins::start,
    test_server::{Client, TestServer, config_with, deployment, pod_on},
    tokens::account,
};
use sampan_api::{
    Selection,
    rpc::{self, PatchType, nodes_client::NodesClient},
};
use serde_json::{Value, json};
use std::time::Duration;

fn replica_set(namespace: &str, name: &str, replicas: i64, image: &str) -> Value {
    within(
        namespace,
        with(deployment(name, replicas, image), json!({"kind": "ReplicaSet"})),
    )
}

fn objects(server: &TestServer, resource: &str, namespace: &str) -> Vec<Value> {
    let selection = Selection {
        namespace: namespace.to_owned(),
        ..Selection::of(resource)
    };
    let state = server.server().replica().snapshot();
    state.list(&selection).map(|(_, object)| object.to_value()).collect()
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    test_support::until_async!(holds(), within Duration::from_secs(25), every 10 ms, "{what}");
}

#[tokio::test]
async fn pods_of_controllers_pass_webhooks_without_holding_up_others() {
    let server = start(
        &[sampan_builtin::declared("replicaset").unwrap()],
        tempfile::tempdir().unwrap(),
    )
    .await;
    let (mut client, mock) = (server.objects(), Mock::start().await);
    let in_namespaces = |names: &[&str]| {
        let selector =
            json!({"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": names}]});
        json!({"rules": rules(&["CREATE"], &["pods"]), "namespaceSelector": selector, "timeoutSeconds": 30})
    };
    let absent = json!({"clientConfig": {"url": null, "service": {"namespace": "home", "name": "absent"}}});
    let validating = [
        mock.webhook("deny", in_namespaces(&["default"])),
        mock.webhook("hang", in_namespaces(&["slow"])),
        mock.webhook(
            "absent",
            with(absent, in_namespaces(&["home", "guarded", "kube-system"])),
        ),
    ];
    client.create(configuration("Validating", &validating)).await.unwrap();
    client
        .create(configuration(
            "Mutating",
            &[mock.webhook("sidecar", in_namespaces(&["default"]))],
        ))
        .await
        .unwrap();
    for name in ["slow", "home", "guarded"] {
        client.create(namespace(name, json!({}))).await.unwrap();
        client.create(replica_set(name, "web", 2, "i")).await.unwrap();
    }
    client.create(replica_set("kube-system", "web", 2, "i")).await.unwrap();
    mock.seen.hanging.notified().await;
    assert_eq!(
        mock.last()["userInfo"]["username"],
        "system:serviceaccount:kube-system:replicaset-controller"
    );
    client
        .create(replica_set("default", "refused", 1000, "bad"))
        .await
        .unwrap();
    // The image is a part that a UID may have, which the webhook must let pass.
    client.create(replica_set("default", "web", 40, "0bad")).await.unwrap();
    client
        .until("replicasets", "web", |set| set["status"]["replicas"] == 40)
        .await;
    let pods = objects(&server, "pods", "default");
    assert!(
        pods.len() == 40 && pods.iter().all(|pod| pod["spec"]["containers"][1]["name"] == "sidecar"),
        "{pods:?}"
    );
    let has_event = |namespace: &str, words: &str| {
        let events = objects(&server, "events", namespace);
        events
            .iter()
            .any(|event| event["reason"] == "FailedCreate" && event["message"].to_string().contains(words))
    };
    until("the refusal is an event", || {
        has_event("default", "it is bad")
            && ["guarded", "home", "kube-system"]
                .iter()
                .all(|name| has_event(name, "not found"))
    })
    .await;
    for namespace in ["slow", "guarded", "home", "kube-system"] {
        assert!(objects(&server, "pods", namespace).is_empty(), "{namespace}");
    }
    assert!(mock.seen.requests.lock().len() < 500);
    server.stop().await;
}

#[tokio::test]
async fn a_pod_waits_for_its_account() {
    let plugins = [sampan_builtin::declared("replicaset").unwrap()];
    let server = start(&plugins, tempfile::tempdir().unwrap()).await;
    let mut client = server.objects();
    client.until("serviceaccounts", "default", |_| true).await;
    let (early, words) = (
        json!({"spec": {"serviceAccountName": "late"}}),
        "serviceaccount \"late\" not found",
    );
    assert_refused(client.create(with(pod_on("p", ""), early.clone())).await, words);
    let set = with(
        replica_set("default", "web", 2, "i"),
        json!({"spec": {"template": early}}),
    );
    client.create(set).await.unwrap();
    let has_failed = |set: &Value| {
        set["status"]["conditions"][0]["message"]
            .as_str()
            .is_some_and(|why| why.contains(words))
    };
    client.until("replicasets", "web", has_failed).await;
    let secrets = json!([{"name": "registry"}]);
    client
        .create(with(account("late"), json!({"imagePullSecrets": secrets})))
        .await
        .unwrap();
    client
        .until("replicasets", "web", |set| set["status"]["replicas"] == 2)
        .await;
    for pod in objects(&server, "pods", "default") {
        assert_eq!(pod["spec"]["imagePullSecrets"], secrets);
    }
    server.stop().await;
}

/// Puts a policy in force that refuses what breaks an expression.
async fn require(client: &mut Client, operation: &str, resource: &str, expression: &str) {
    let spec = json!({"matchConstraints": {"resourceRules": rules(&[operation], &[resource])},
        "validations": [{"expression": expression, "message": "the rule forbids it"}]});
    client.apply(policy("Validating", resource, spec)).await.unwrap();
    client
        .apply(binding("Validating", json!({"validationActions": ["Deny"]})))
        .await
        .unwrap();
}

async fn until_refusal(server: &TestServer, reason: &str) {
    let tells =
        |event: &Value| event["reason"] == reason && event["message"].to_string().contains("the rule forbids it");
    until(reason, || objects(server, "events", "default").iter().any(tells)).await;
}

async fn lift(client: &mut Client) {
    client.delete("validatingadmissionpolicybindings", "b").await.unwrap();
}

#[tokio::test]
async fn a_scale_down_deletes_all_pods_but_the_protected_one() {
    let server = TestServer::start_as(|dir| config_with("replicaset", dir)).await;
    let (mut client, pods) = (server.objects(), || objects(&server, "pods", "default"));
    require(
        &mut client,
        "DELETE",
        "pods",
        "!('primary' in oldObject.metadata.labels)",
    )
    .await;
    client.create(replica_set("default", "db", 3, "i")).await.unwrap();
    until("the pods are created", || pods().len() == 3).await;
    let primary = pods()[0]["metadata"]["name"].as_str().unwrap().to_owned();
    let label = json!({"metadata": {"labels": {"primary": "yes"}}});
    client.patch("pods", &primary, PatchType::Merge, label).await.unwrap();

    client.apply(replica_set("default", "db", 0, "i")).await.unwrap();
    until_refusal(&server, "FailedDelete").await;
    until("the others are deleted", || pods().len() == 1).await;
    assert_eq!(pods()[0]["metadata"]["name"], primary);

    lift(&mut client).await;
    until("the last one is deleted", || pods().is_empty()).await;
    server.stop().await;
}

#[tokio::test]
async fn the_autoscaler_and_a_wake_up_write_the_subresource_scale() {
    let server = TestServer::start_as(|dir| config_with("autoscaler", dir)).await;
    let mut client = server.objects();
    let rule = "request.kind.kind == 'Scale' && oldObject.spec.replicas == 1 && object.spec.replicas <= 2";
    require(&mut client, "UPDATE", "deployments/scale", rule).await;
    for (name, replicas, least) in [("small", 1, 2), ("large", 1, 4), ("asleep", 0, 0)] {
        client.create(deployment(name, replicas, "i")).await.unwrap();
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name});
        let autoscaler = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name},
            "spec": {"scaleTargetRef": target, "minReplicas": least, "maxReplicas": 5}});
        client.create(autoscaler).await.unwrap();
    }
    let wake = rpc::WakeRequest {
        namespace: "default".to_owned(),
        autoscaler: "asleep".to_owned(),
    };
    let woken = NodesClient::new(server.agent("n1")).wake(wake).await;
    assert_refused(woken.map_err(Into::into), "the rule forbids it");
    until_refusal(&server, "ReconcileFailed").await;
    client
        .until("deployments", "small", |one| one["spec"]["replicas"] == 2)
        .await;
    assert_eq!(client.get("deployments", "large").await.unwrap()["spec"]["replicas"], 1);

    // As in Kubernetes, a rule for the workload itself does not see these writes.
    require(&mut client, "UPDATE", "deployments", "false").await;
    client
        .until("deployments", "large", |one| one["spec"]["replicas"] == 4)
        .await;
    server.stop().await;
}

#[tokio::test]
async fn the_scheduler_binds_only_the_pods_that_admission_allows() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let rule =
        "request.userInfo.username == 'system:kube-scheduler' && object.target.name == 'n' && request.name != 'held'";
    require(&mut client, "CREATE", "pods/binding", rule).await;
    for name in ["held", "free"] {
        client.create(pod_on(name, "")).await.unwrap();
    }
    let status = json!({"allocatable": {"cpu": "4", "memory": "4Gi", "pods": "100"},
        "conditions": [{"type": "Ready", "status": "True"}]});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": status});
    crate::node_rights::store(&server, node).await;

    let is_bound = |pod: &Value| pod["spec"]["nodeName"] == "n";
    client.until("pods", "free", is_bound).await;
    until_refusal(&server, "FailedScheduling").await;
    assert!(!is_bound(&client.get("pods", "held").await.unwrap()));

    lift(&mut client).await;
    client.until("pods", "held", is_bound).await;
    server.stop().await;
}
