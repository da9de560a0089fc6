//! Tests of what an agent reads of other nodes' objects, and changes in its own.
use crate::test_server::{Client, TestServer, config, config_map, json_of, key, pod_on, selection};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Write, plugin,
    rpc::{self, objects_client::ObjectsClient},
    storage,
};
use sampan_server::ServerConfig;
use serde_json::{Value, json};

fn agent(server: &TestServer, node: &str) -> Client {
    Client(ObjectsClient::new(server.agent(node)))
}

/// Stores an object as it is, with its status.
pub async fn store(server: &TestServer, object: Value) -> Key {
    let object = Object::from_value(&object).unwrap();
    let key = object.key().unwrap();
    let plan = Plan::from(Write::new(key.clone(), Operation::Create(object)));
    server.server().replica().commit_one(plan).await.unwrap();
    key
}

async fn refusal(client: &mut Client, key: rpc::Key, operation: rpc::write::Operation) -> Option<Reason> {
    let writes = vec![rpc::Write {
        key: Some(key),
        operation: Some(operation),
        expect: 0,
    }];
    let mut results = client.commit(vec![rpc::Plan { writes }], "").await.unwrap();
    results.remove(0).err().map(|error| error.reason)
}

async fn list(client: &mut Client, selection: rpc::Selection) -> Result<Vec<Value>, Reason> {
    let request = rpc::ListRequest {
        selection: Some(selection),
        ..Default::default()
    };
    let listed = client.list(request).await.map_err(|error| error.reason)?;
    Ok(listed.objects.iter().map(json_of).collect())
}

type Events = tonic::Streaming<rpc::WatchEvent>;

async fn watch(client: &mut Client, resource: &str, revision: u64) -> Result<Events, Reason> {
    let opened = client
        .0
        .watch(rpc::WatchRequest {
            selection: selection(resource),
            revision,
            ..Default::default()
        })
        .await;
    opened
        .map(tonic::Response::into_inner)
        .map_err(|status| ApiError::from(status).reason)
}

async fn next(events: &mut Events) -> Result<Value, Reason> {
    loop {
        let event = tokio::time::timeout(std::time::Duration::from_secs(50), events.message())
            .await
            .unwrap();
        if let Some(object) = event.map_err(|status| ApiError::from(status).reason)?.unwrap().object {
            return Ok(json_of(&object));
        }
    }
}

#[tokio::test]
async fn the_pods_of_other_nodes_are_whole_only_while_the_network_has_a_plugin_of_a_user() {
    let server = TestServer::start().await;
    let (mut here, mut there) = (agent(&server, "n1"), agent(&server, "n2"));
    let network_plugin = |name: &str, built_in: &str, mode: &str| {
        json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": name, "annotations": {plugin::BUILTIN: built_in}},
            "spec": {"world": "network", "slot": name, "digest": "sha256:a", "mode": mode}})
    };
    store(&server, network_plugin("routes", "sha256:a", "Active")).await;
    store(&server, network_plugin("idle", "sha256:replaced", "Standby")).await;
    let mut foreign = watch(&mut here, "pods", 0).await.unwrap();
    let mut own = watch(&mut there, "pods", 0).await.unwrap();
    let (mut pod, ports) = (pod_on("web", "n2"), json!([{"containerPort": 80, "protocol": "TCP"}]));
    pod["metadata"] = json!({"name": "web", "labels": {"app": "web"}, "annotations": {"a": "marker"}});
    pod["spec"]["containers"] = json!([{"name": "a", "image": "marker", "ports": ports}]);
    server.objects().create(pod).await.unwrap();
    let is_whole = |pod: Value| pod.to_string().contains("marker");
    assert!(is_whole(next(&mut own).await.unwrap()));
    let reduced = next(&mut foreign).await.unwrap();
    assert_eq!(
        reduced["spec"],
        json!({"nodeName": "n2", "containers": [{"ports": ports}]})
    );
    assert!(reduced["metadata"]["labels"]["app"] == "web" && !is_whole(reduced.clone()));
    assert_eq!(here.get("pods", "web").await.unwrap(), reduced);
    assert_eq!(list(&mut here, rpc::Selection::of("pods")).await, Ok(vec![reduced]));
    for fields in ["spec.nodeName=n2", "spec.nodeName!=n1", "metadata.name=web"] {
        let selection = rpc::Selection::of("pods").with_fields(fields.to_owned());
        assert_eq!(list(&mut here, selection).await, Err(Reason::Forbidden), "{fields}");
    }

    let before = server.server().replica().snapshot().revision();
    let mine = store(&server, network_plugin("mine", "sha256:replaced", "Shadow")).await;
    assert_eq!(next(&mut foreign).await, Err(Reason::Expired));
    assert_eq!(watch(&mut here, "pods", before).await.err(), Some(Reason::Expired));
    let mut foreign = watch(&mut here, "pods", 0).await.unwrap();
    assert!(is_whole(next(&mut foreign).await.unwrap()));
    let mut volumes = watch(&mut here, storage::VOLUMES, 0).await.unwrap();
    let removal = Write::new(mine, Operation::Delete(sampan_api::plan::Deletion::default()));
    server.server().replica().commit_one(removal.into()).await.unwrap();
    assert_eq!(next(&mut foreign).await, Err(Reason::Expired));
    assert_eq!(next(&mut volumes).await, Err(Reason::Forbidden));
    server.stop().await;
}

#[tokio::test]
async fn a_node_gets_the_config_maps_claims_and_volumes_of_its_pods() {
    let server = TestServer::start().await;
    let (mut admin, mut pod) = (server.objects(), pod_on("web", "n1"));
    pod["spec"]["volumes"] =
        json!([{"name": "a", "configMap": {"name": "x"}}, {"name": "b", "persistentVolumeClaim": {"claimName": "x"}}]);
    admin.create(pod).await.unwrap();
    admin.create(config_map("x", "1")).await.unwrap();
    let mut named = json!({"name": "x", "namespace": "default"});
    store(
        &server,
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": named, "spec": {"volumeName": "x"}}),
    )
    .await;
    named["uid"] = admin.get(storage::CLAIMS, "x").await.unwrap()["metadata"]["uid"].take();
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "x"},
        "spec": {"claimRef": named}, "status": {"data": {"remote": true}}});
    let volume = store(&server, volume).await;
    let status = |status: Value| rpc::write::Operation::MergeStatus(json!({"status": status}).to_string().into());
    for (node, is_own) in [("n1", true), ("n2", false)] {
        let (mut agent, expected) = (agent(&server, node), (!is_own).then_some(Reason::Forbidden));
        for resource in ["configmaps", storage::CLAIMS] {
            assert_eq!(agent.get(resource, "x").await.err().map(|error| error.reason), expected);
        }
        let found = agent.0.get(rpc::GetRequest::of(&volume)).await.unwrap();
        assert_eq!(json_of(found.get_ref())["spec"].is_object(), is_own);
        assert_eq!(
            list(&mut agent, rpc::Selection::of(storage::VOLUMES))
                .await
                .unwrap()
                .len(),
            usize::from(is_own)
        );
        let attached = status(json!({"attachments": {"nodes": {node: 1}}}));
        assert_eq!(refusal(&mut agent, (&volume).into(), attached).await, expected);
        let (grown, lost) = (json!({"capacity": {"storage": "2Gi"}}), json!({"phase": "Lost"}));
        for (report, expected) in [(grown, expected), (lost, Some(Reason::Forbidden))] {
            assert_eq!(
                refusal(&mut agent, key(storage::CLAIMS, "x"), status(report)).await,
                expected
            );
        }
    }
    // No agent answers here, but its node has the right by then.
    store(
        &server,
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n2"}}),
    )
    .await;
    let claim = rpc::VolumeClaim {
        name: "x".to_owned(),
        ..Default::default()
    };
    assert!(
        rpc::volumes_client::VolumesClient::new(server.admin())
            .export(claim)
            .await
            .is_err()
    );
    agent(&server, "n2").get(storage::CLAIMS, "x").await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn only_the_node_in_a_server_sets_its_role_and_its_range() {
    for runs_agent in [false, true] {
        let server = TestServer::start_as(|dir| ServerConfig {
            runs_agent,
            ..config(dir)
        })
        .await;
        let name = server.server().name().to_owned();
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {"a.k8s.io/b": "c"}},
            "spec": {"podCIDR": "10.42.0.0/24", "taints": [{"key": "a", "effect": "NoExecute"}]}});
        store(&server, node).await;
        let merge = |patch: &Value| rpc::write::Operation::Merge(patch.to_string().into());
        let range = json!({"spec": {"podCIDR": "10.42.0.0/23", "podCIDRs": ["10.42.0.0/23"]}});
        assert_eq!(
            refusal(&mut server.objects(), key("nodes", &name), merge(&range)).await,
            Some(Reason::Invalid)
        );
        let label = |label: &str| json!({"metadata": {"labels": {label: "true"}}});
        let (mut agent, forbidden) = (agent(&server, &name), Some(Reason::Forbidden));
        for (patch, expected) in [
            (json!({"spec": {"podCIDR": "10.42.0.0/24"}}), None),
            (label("topology.kubernetes.io/zone"), None),
            (label("notkubernetes.io/a"), None),
            (label("a.node-restriction.kubernetes.io/pci"), forbidden),
            (json!({"metadata": {"labels": null}}), forbidden),
            (json!({"metadata": {"finalizers": ["example.com/stay"]}}), forbidden),
            (json!({"spec": {"taints": null}}), forbidden),
            (
                json!({"spec": {"taints": [{"key": "b", "effect": "NoSchedule"}, {"key": "c", "effect": "NoSchedule"}]}}),
                forbidden,
            ),
            (
                label("node-role.kubernetes.io/control-plane"),
                forbidden.filter(|_| !runs_agent),
            ),
            (range, (!runs_agent).then_some(Reason::Invalid)),
        ] {
            assert_eq!(
                refusal(&mut agent, key("nodes", &name), merge(&patch)).await,
                expected,
                "{patch}"
            );
        }
        server.stop().await;
    }
}
