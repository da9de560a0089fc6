//! Tests of the subresource `resize` of pods, and of bindings to a full node.
use crate::test_server::{Client, TestServer, key, pod_on};
use sampan_api::{ApiError, rpc};
use serde_json::{Value, json};

async fn patch(objects: &mut Client, subresource: &str, spec: Value) -> Result<(), ApiError> {
    let request = rpc::PatchRequest {
        key: Some(key("pods", "p")),
        r#type: rpc::PatchType::Strategic.into(),
        patch: json!({"spec": spec}).to_string().into(),
        subresource: subresource.to_owned(),
        ..Default::default()
    };
    objects.0.patch(request).await?;
    Ok(())
}

fn sized(resources: &Value) -> Value {
    json!({"containers": [{"name": "a", "resources": resources}]})
}

/// Creates a pod with 1 of the 4 cores of its node, a quota of 6 cores, and a LimitRange of 1Gi.
async fn create(objects: &mut Client) {
    let object =
        |kind: &str, spec: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "n1"}, "spec": spec});
    objects.create(object("Node", json!({}))).await.unwrap();
    let status = json!({"status": {"allocatable": {"cpu": "4", "memory": "8Gi", "pods": "9"}}});
    let request = rpc::PatchRequest {
        key: Some(key("nodes", "n1")),
        r#type: rpc::PatchType::Merge.into(),
        patch: status.to_string().into(),
        status: true,
        ..Default::default()
    };
    objects.0.patch(request).await.unwrap();
    let mut pod = pod_on("p", "n1");
    let resources = json!({"requests": {"cpu": "1", "memory": "1Mi"}, "limits": {"cpu": "2", "memory": "1Mi"}});
    pod["spec"]["initContainers"] =
        json!([{"name": "init", "image": "i", "resources": {"limits": {"cpu": "1", "memory": "1Mi"}}}]);
    pod["spec"]["containers"][0]["resources"] = resources;
    objects.create(pod).await.unwrap();
    objects
        .create(object("ResourceQuota", json!({"hard": {"limits.cpu": "6"}})))
        .await
        .unwrap();
    let limits = json!({"limits": [{"type": "Container", "max": {"memory": "1Gi"}}]});
    objects.create(object("LimitRange", limits)).await.unwrap();
}

#[tokio::test]
async fn a_resize_follows_the_rules_and_fits_node_quota_and_limit_range() {
    let test = TestServer::start().await;
    let mut objects = test.objects();
    create(&mut objects).await;
    let before = objects.get("pods", "p").await.unwrap();
    let policy = json!([{"resourceName": "gpu", "restartPolicy": "NotRequired"}]);
    for (spec, expected) in [
        (
            sized(&json!({"requests": {"cpu": "4100m"}, "limits": {"cpu": "5"}})),
            "enough allocatable resources: cpu, requested: 4100, allocatable: 4000",
        ),
        (sized(&json!({"limits": {"cpu": "7"}})), "exceeded quota: n1"),
        (
            sized(&json!({"limits": {"memory": "2Gi"}})),
            "maximum memory usage per Container is 1Gi",
        ),
        (
            sized(&json!({"requests": {"cpu": "2000m"}})),
            "QOS Class may not change",
        ),
        (sized(&json!({"requests": {"cpu": "3"}})), "limit"),
        (sized(&json!({"requests": {"cpu": "much"}})), "much"),
        (sized(&json!({"limits": {"cpu": null}})), "limits cannot be removed"),
        (
            sized(&json!({"limits": {"ephemeral-storage": "1Gi"}})),
            "only cpu and memory",
        ),
        (json!({"containers": [{"name": "b", "image": "i"}]}), "may not be added"),
        (
            json!({"containers": [{"name": "a", "resizePolicy": policy}]}),
            "not one of cpu, memory",
        ),
    ] {
        let error = patch(&mut objects, "resize", spec.clone()).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{spec}: {error}");
    }
    let mut larger = sized(&json!({"requests": {"cpu": "4000m"}, "limits": {"cpu": "6"}}));
    let error = patch(&mut objects, "", larger.clone()).await.unwrap_err();
    assert!(error.to_string().contains("through the subresource resize"), "{error}");
    assert_eq!(objects.get("pods", "p").await.unwrap(), before);

    larger["initContainers"] = json!([{"name": "init", "resources": {"limits": {"cpu": "2"}}}]);
    larger["containers"][0]["image"] = "ignored".into();
    patch(&mut objects, "resize", larger).await.unwrap();
    let container = objects.get("pods", "p").await.unwrap()["spec"]["containers"][0].take();
    assert_eq!(
        (&container["image"], &container["resources"]["requests"]["cpu"]),
        (&json!("i"), &json!("4"))
    );
    assert_eq!(
        objects.get("resourcequotas", "n1").await.unwrap()["status"]["used"]["limits.cpu"],
        "6"
    );
    test.stop().await;
}

#[tokio::test]
async fn only_a_resize_changes_the_resources_of_a_pod_without_a_node() {
    let server = TestServer::start().await;
    let mut objects = server.objects();
    let mut pod = pod_on("p", "");
    pod["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "1"}});
    objects.create(pod).await.unwrap();
    let name = objects.get("pods", "p").await.unwrap()["spec"]["containers"][0]["name"].take();
    let spec = json!({"containers": [{"name": name, "resources": {"requests": {"cpu": "2"}}}]});
    patch(&mut objects, "", spec.clone()).await.unwrap_err();
    patch(&mut objects, "resize", spec).await.unwrap();
    let pod = objects.get("pods", "p").await.unwrap();
    assert_eq!(pod["spec"]["containers"][0]["resources"]["requests"]["cpu"], "2");
}

#[tokio::test]
async fn a_pod_that_a_client_binds_to_a_full_node_fails_there() {
    let test = TestServer::start().await;
    let mut objects = test.objects();
    create(&mut objects).await;
    let mut large = pod_on("large", "");
    large["spec"]["schedulerName"] = "other".into();
    large["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "3500m", "memory": "1Mi"}});
    objects.create(large).await.unwrap();
    let request = rpc::CreateRequest {
        json: json!({"apiVersion": "v1", "kind": "Binding", "target": {"name": "n1"}})
            .to_string()
            .into(),
        key: Some(key("pods", "large")),
        subresource: "binding".to_owned(),
        ..Default::default()
    };
    objects.0.create(request).await.unwrap();
    let failed = objects.get("pods", "large").await.unwrap();
    assert_eq!(failed["spec"]["nodeName"], "n1");
    assert_eq!(failed["status"]["phase"], "Failed");
    assert_eq!(failed["status"]["reason"], "OutOfcpu");
    assert_eq!(failed["metadata"]["generation"], 1);
    test.stop().await;
}

#[tokio::test]
async fn the_resources_of_a_whole_pod_count_in_place_of_its_containers() {
    let test = TestServer::start().await;
    let mut objects = test.objects();
    create(&mut objects).await;
    let whole = |limits: Value| {
        let mut pod = pod_on("whole", "n1");
        pod["spec"]["resources"] = json!({"limits": limits, "requests": {"memory": limits["memory"]}});
        pod
    };
    for (limits, expected) in [
        (json!({"cpu": "5", "memory": "1Gi"}), "exceeded quota"),
        (json!({"cpu": "1", "memory": "1Mi"}), "with the defaults of LimitRanges"),
        (
            json!({"ephemeral-storage": "1", "memory": "1Gi"}),
            "set it in a container",
        ),
    ] {
        let error = objects.create(whole(limits)).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    let limits = json!({"cpu": "3", "memory": "1Gi"});
    objects.create(whole(limits.clone())).await.unwrap();
    let pod = objects.get("pods", "whole").await.unwrap();
    assert_eq!(pod["spec"]["resources"]["requests"], limits);
    assert_eq!(pod["status"]["qosClass"], "Guaranteed");

    let own =
        |request: &str, limit: &str| json!({"resources": {"requests": {"cpu": request}, "limits": {"cpu": limit}}});
    for (spec, expected) in [
        (own("500m", "3"), "aggregate container requests of 1"),
        (own("1", "1"), "pod limits of 1"),
    ] {
        let error = patch(&mut objects, "resize", spec).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    // The node is full, and its agent would defer this.
    patch(&mut objects, "resize", own("2", "3")).await.unwrap();
    let quota = objects.get("resourcequotas", "n1").await.unwrap();
    assert_eq!(quota["status"]["used"]["limits.cpu"], "6");
    test.stop().await;
}
