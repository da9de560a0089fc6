//! Webhooks and the calls of clients.
use super::{
    assert_refused, commit, creation,
    mock::{Mock, configuration},
    namespace, rules, with, within,
};
use crate::{
    custom_resources::{WIDGETS, any, definition, widget},
    test_server::{Client, TestServer, config_map, deployment, key, pod_on, written},
};
use sampan_api::{
    ApiError, Operation, Reason,
    rpc::{self, PatchType, objects_client::ObjectsClient, runtime_client::RuntimeClient},
};
use serde_json::json;

const DENIED: &str = "admission webhook \"deny.example.com\" denied the request: it is bad";

#[tokio::test]
async fn a_webhook_reviews_every_way_to_write() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let webhook = mock.webhook("deny", json!({"rules": rules(&["*"], &["configmaps"])}));
    client.create(configuration("Validating", &[webhook])).await.unwrap();
    assert_eq!(
        assert_refused(client.create(config_map("a", "bad")).await, DENIED).reason,
        Reason::Forbidden
    );
    assert_eq!(
        client.create(config_map("a", "good")).await.unwrap().warnings,
        ["take care"]
    );
    assert_refused(client.replace(config_map("a", "bad")).await, DENIED);
    let request = mock.last();
    assert_eq!(
        request["resource"],
        json!({"group": "", "version": "v1", "resource": "configmaps"})
    );
    let seen = [
        "/operation",
        "/name",
        "/namespace",
        "/userInfo/username",
        "/oldObject/data/key",
    ]
    .map(|at| request.pointer(at).unwrap().clone());
    assert_eq!(seen, ["UPDATE", "a", "default", "admin", "good"]);
    let bad = json!({"data": {"key": "bad"}});
    assert_refused(
        client.patch("configmaps", "a", PatchType::Merge, bad.clone()).await,
        DENIED,
    );
    assert_refused(client.apply(config_map("a", "bad")).await, DENIED);
    let json = config_map("b", "bad").to_string().into();
    let apply = rpc::ServerSideApplyRequest {
        json,
        field_manager: "me".to_owned(),
        dry_run: true,
        ..Default::default()
    };
    assert_refused(client.0.server_side_apply(apply).await.map_err(ApiError::from), DENIED);
    assert_eq!(mock.last()["dryRun"], true);
    assert_refused(client.delete("configmaps", "a").await, DENIED);
    assert_refused(commit(&mut client, "b", vec![creation("b", "bad")]).await, DENIED);
    assert_refused(
        commit(&mut client, "b", vec![creation("b", "good"), Operation::Merge(bad)]).await,
        DENIED,
    );
    assert_refused(
        commit(&mut client, "a", vec![Operation::Delete(Default::default())]).await,
        DENIED,
    );
    commit(
        &mut client,
        "b",
        vec![
            creation("b", "good"),
            Operation::Merge(json!({"data": {"key": "fine"}})),
        ],
    )
    .await
    .unwrap();
    assert_eq!(*mock.seen.connections.lock(), 1);
    client.delete("validatingwebhookconfigurations", "hooks").await.unwrap();
    client.delete("configmaps", "a").await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn mutations_have_an_order_and_their_result_is_checked() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let hook = |path, policy| {
        mock.webhook(
            path,
            json!({"rules": rules(&["CREATE", "UPDATE"], &["configmaps"]), "reinvocationPolicy": policy}),
        )
    };
    let sidecar = mock.webhook("sidecar", json!({"rules": rules(&["CREATE"], &["pods"])}));
    let hooks = [
        hook("after/b/again", "IfNeeded"),
        hook("after/b/never", "Never"),
        hook("after/key/a", "Never"),
        hook("after/a/b", "Never"),
        sidecar,
    ];
    client.apply(configuration("Mutating", &hooks)).await.unwrap();
    let expected = json!({"key": "v", "a": "yes", "b": "yes", "again": "yes"});
    assert_eq!(
        written(&client.create(config_map("a", "v")).await.unwrap())["data"],
        expected
    );
    commit(&mut client, "b", vec![creation("b", "v")]).await.unwrap();
    assert_eq!(client.get("configmaps", "b").await.unwrap()["data"], expected);
    commit(&mut client, "b", vec![Operation::Merge(json!({"data": {"a": null}}))])
        .await
        .unwrap();
    assert_eq!(client.get("configmaps", "b").await.unwrap()["data"]["a"], "yes");
    let created = written(&client.create(pod_on("p", "")).await.unwrap());
    assert_eq!(created["spec"]["containers"][1]["imagePullPolicy"], "IfNotPresent");
    for (path, words) in [("move", "cannot be changed"), ("invalid", "no spaces")] {
        client
            .replace(configuration("Mutating", &[hook(path, "Never")]))
            .await
            .unwrap();
        assert_refused(client.create(config_map("c", "v")).await, words);
        assert_refused(client.replace(config_map("a", "v")).await, words);
        assert_refused(commit(&mut client, "c", vec![creation("c", "v")]).await, words);
    }
    server.stop().await;
}

#[tokio::test]
async fn a_validation_sees_the_generated_name() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let webhook = mock.webhook("deny", json!({"rules": rules(&["CREATE"], &["configmaps"])}));
    client.create(configuration("Validating", &[webhook])).await.unwrap();
    let generated = with(config_map("", "v"), json!({"metadata": {"generateName": "c-"}}));
    let created = written(&client.create(generated).await.unwrap());
    assert_eq!(created["metadata"]["name"], mock.last()["name"]);
    server.stop().await;
}

#[tokio::test]
async fn selectors_and_conditions_narrow_the_rules() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let (labels, condition) = (
        json!({"checked": "yes"}),
        json!({"name": "n", "expression": "object.metadata.name != 'skip'"}),
    );
    client.create(namespace("checked", labels.clone())).await.unwrap();
    let narrowed = json!({"rules": rules(&["CREATE"], &["configmaps"]), "matchConditions": [condition],
        "namespaceSelector": {"matchLabels": labels}, "objectSelector": {"matchLabels": labels}});
    client
        .create(configuration("Validating", &[mock.webhook("deny", narrowed)]))
        .await
        .unwrap();
    let labelled = |name| with(config_map(name, "bad"), json!({"metadata": {"labels": labels}}));
    assert_refused(client.create(within("checked", labelled("a"))).await, DENIED);
    for passes in [
        labelled("a"),
        within("checked", config_map("a", "bad")),
        within("checked", labelled("skip")),
    ] {
        client.create(passes).await.unwrap();
    }
    for (wrong, words) in [
        (
            json!({"matchConditions": [{"name": "n", "expression": "... [] bad"}]}),
            "compilation failed",
        ),
        (json!({"timeoutSeconds": 31}), "webhooks[0].timeoutSeconds"),
        (json!({"sideEffects": "Some"}), "webhooks[0].sideEffects"),
        (
            json!({"clientConfig": {"url": "http://127.0.0.1"}}),
            "'https' is the only",
        ),
        (
            json!({"rules": rules(&["GET"], &["pods"])}),
            "webhooks[0].rules[0].operations",
        ),
    ] {
        assert_refused(
            client
                .replace(configuration("Validating", &[mock.webhook("deny", wrong)]))
                .await,
            words,
        );
    }
    server.stop().await;
}

#[tokio::test]
async fn a_failure_follows_the_policy_and_leaves_the_cluster_working() {
    let (server, mock, other) = (TestServer::start().await, Mock::start().await, Mock::start().await);
    let mut client = server.objects();
    let service =
        json!({"url": null, "service": {"namespace": "default", "name": "hook", "port": mock.port, "path": "/deny"}});
    let untrusted = json!({"url": format!("https://127.0.0.1:{}", other.port)});
    let misnamed = json!({"url": format!("https://localhost:{}", mock.port)});
    let of_envtest = json!({"url": format!("https://127.0.0.1:{}//other-uid", mock.port)});
    for (path, more, words) in [
        ("name", json!({"clientConfig": misnamed}), "not valid for name"),
        (
            "hang",
            json!({"timeoutSeconds": 1}),
            "/hang?timeout=1s\": context deadline",
        ),
        (
            "other-uid",
            json!({"clientConfig": of_envtest}),
            "expected response.uid",
        ),
        ("sidecar", json!({}), "may not return response.patch"),
        ("huge", json!({"timeoutSeconds": 30}), "length limit exceeded"),
        ("tls", json!({"clientConfig": untrusted}), "TLS with 127.0.0.1 failed"),
        ("deny", json!({"clientConfig": service}), "service \"hook\" not found"),
    ] {
        let webhook = mock.webhook(path, with(more, json!({"rules": rules(&["*"], &["*/*"])})));
        let ignored = with(webhook.clone(), json!({"failurePolicy": "Ignore", "timeoutSeconds": 1}));
        client.apply(configuration("Validating", &[ignored])).await.unwrap();
        client.create(config_map(path, "v")).await.unwrap();
        client.apply(configuration("Validating", &[webhook])).await.unwrap();
        assert_eq!(
            assert_refused(client.create(config_map("a", "v")).await, words).reason,
            Reason::Internal
        );
    }
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}});
    let mut agent = Client(ObjectsClient::new(server.agent("n")));
    assert_refused(agent.create(node).await, "failed calling webhook");
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "l"}, "spec": {}});
    assert_refused(client.create(lease).await, "failed calling webhook");
    client.delete("validatingwebhookconfigurations", "hooks").await.unwrap();
    let spec = json!({"type": "ExternalName", "externalName": "localhost"});
    client
        .create(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "hook"}, "spec": spec}))
        .await
        .unwrap();
    let webhook = mock.webhook(
        "deny",
        json!({"clientConfig": service, "rules": rules(&["*"], &["configmaps"])}),
    );
    client.create(configuration("Validating", &[webhook])).await.unwrap();
    assert_refused(client.create(config_map("a", "bad")).await, DENIED);
    server.stop().await;
}

#[tokio::test]
async fn subresources_are_reviewed_with_objects_of_their_own() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let webhook = mock.webhook(
        "deny",
        json!({"rules": rules(&["*"], &["pods/exec", "pods/eviction", "*/scale"])}),
    );
    client.create(configuration("Validating", &[webhook])).await.unwrap();
    client.create(pod_on("bad", "")).await.unwrap();
    client.create(deployment("bad", 1, "i")).await.unwrap();
    let seen = || ["/operation", "/subResource", "/object/kind"].map(|at| mock.last().pointer(at).unwrap().clone());
    let command = rpc::ExecCommand {
        args: vec!["sh".to_owned()],
        tty: false,
    };
    let start = rpc::ExecStart {
        pod: "bad".to_owned(),
        process: Some(rpc::exec_start::Process::Command(command)),
        ..Default::default()
    };
    let requests = futures::stream::iter([rpc::ExecRequest::from(rpc::exec_request::Input::Start(start))]);
    assert_refused(
        RuntimeClient::new(server.admin())
            .exec(requests)
            .await
            .map_err(ApiError::from),
        DENIED,
    );
    assert_eq!(seen(), ["CONNECT", "exec", "PodExecOptions"]);
    let eviction = rpc::DeleteRequest {
        key: Some(key("pods", "bad")),
        evict: true,
        ..Default::default()
    };
    assert_refused(client.0.delete(eviction).await.map_err(ApiError::from), DENIED);
    assert_eq!(seen(), ["CREATE", "eviction", "Eviction"]);
    let scale = rpc::PatchRequest {
        key: Some(key("deployments", "bad")),
        r#type: PatchType::Merge.into(),
        patch: json!({"spec": {"replicas": 2}}).to_string().into(),
        subresource: "scale".to_owned(),
        ..Default::default()
    };
    assert_refused(client.0.patch(scale).await.map_err(ApiError::from), DENIED);
    assert_eq!(seen(), ["UPDATE", "scale", "Scale"]);
    server.stop().await;
}

#[tokio::test]
async fn a_custom_object_is_converted_for_a_webhook_and_mutated_before_it_is_validated() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let texts = json!({"key": {"type": "string"}, "needed": {"type": "string"}});
    let schema = json!({"type": "object", "properties": {"data": {"type": "object", "properties": texts, "required": ["needed"]}}});
    let version = |name: &str| json!({"name": name, "served": true, "storage": name == "v1", "schema": {"openAPIV3Schema": schema}});
    let mut defined = crate::custom_resources::definition("Widget", json!({}));
    defined["spec"]["versions"] = json!([version("v1"), version("v2")]);
    client.create(defined).await.unwrap();
    let rule = json!({"apiGroups": ["example.com"], "apiVersions": ["v2"], "operations": ["CREATE"], "resources": ["widgets"]});
    let hooks = |policy| {
        ["after/key/needed", "after/key/unknown"]
            .map(|path| mock.webhook(path, json!({"rules": [rule], "matchPolicy": policy})))
    };
    let widget = with(
        config_map("w", "v"),
        json!({"apiVersion": "example.com/v1", "kind": "Widget"}),
    );
    client.create(configuration("Mutating", &hooks("Exact"))).await.unwrap();
    assert_refused(client.create(widget.clone()).await, "data.needed");
    client
        .replace(configuration("Mutating", &hooks("Equivalent")))
        .await
        .unwrap();
    let created = written(&client.create(widget).await.unwrap());
    assert_eq!(
        (&created["apiVersion"], &created["data"]),
        (&json!("example.com/v1"), &json!({"key": "v", "needed": "yes"}))
    );
    let seen = ["/object/apiVersion", "/kind/version", "/requestKind/version"]
        .map(|at| mock.last().pointer(at).unwrap().clone());
    assert_eq!(seen, ["example.com/v2", "v2", "v1"]);
    server.stop().await;
}

#[tokio::test]
async fn a_busy_webhook_is_asked_again_within_its_timeout() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let hook = |path| [mock.webhook(path, json!({"rules": rules(&["CREATE"], &["configmaps"])}))];
    client
        .create(configuration("Validating", &hook("busy/0")))
        .await
        .unwrap();
    client.create(config_map("a", "v")).await.unwrap();
    client
        .replace(configuration("Validating", &hook("busy/60")))
        .await
        .unwrap();
    assert_refused(client.create(config_map("b", "v")).await, "429");
    server.stop().await;
}

/// Webhooks that parse an object into a struct return its empty status, which the schema may forbid.
#[tokio::test]
async fn the_status_that_a_webhook_gives_a_custom_object_is_dropped_before_validation() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let mut defined = definition("Widget", any());
    let status = &mut defined["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
    status["required"] = json!(["result"]);
    client.create(defined).await.unwrap();
    let webhook = mock.webhook("status", json!({"rules": rules(&["*"], &["widgets"])}));
    client.create(configuration("Mutating", &[webhook])).await.unwrap();

    client.create(widget("a", json!({"size": 1}))).await.unwrap();
    let patch = json!({"spec": {"size": 2}});
    let patched = written(&client.patch(WIDGETS, "a", PatchType::Merge, patch).await.unwrap());
    assert_eq!(mock.last()["operation"], "UPDATE");
    assert_eq!((&patched["spec"]["size"], patched.get("status")), (&json!(2), None));
    server.stop().await;
}
