//! Tests of RuntimeClasses, the ranges and addresses of Services, PodTemplates, and the kinds that are only stored.
use crate::test_server::{Client, TestServer, config_with, pod_on, written};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Write, dual_stack::ClusterRanges, rpc::PatchType,
    runtime_class::HANDLER_ANNOTATION,
};
use sampan_server::ServerConfig;
use serde_json::{Value, json};

fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"]) = (api_version.into(), kind.into());
    fields["metadata"] = json!({"name": name});
    fields
}

fn wrong_fields(error: ApiError) -> String {
    assert_eq!(error.reason, Reason::Invalid, "{error}");
    Vec::from_iter(error.causes.into_iter().map(|cause| cause.field)).join(" ")
}

fn pod_of_class(name: &str, more: &[(&str, Value)]) -> Value {
    let mut pod = pod_on(name, "");
    pod["spec"]["runtimeClassName"] = "small".into();
    for (field, value) in more {
        pod["spec"][*field] = value.clone();
    }
    pod
}

async fn commit(client: &mut Client, name: &str, operation: Operation) -> Result<(), ApiError> {
    let plan = Plan::from(Write::new(Key::new("pods", "default", name), operation));
    client.commit(vec![(&plan).into()], "").await?.remove(0).map(drop)
}

#[tokio::test]
async fn pods_get_what_their_runtime_class_has() {
    let test = TestServer::start().await;
    let mut client = test.objects();
    let planned = || Operation::Create(Object::from_value(&pod_of_class("planned", &[])).unwrap());
    for error in [
        client.create(pod_of_class("early", &[])).await.unwrap_err(),
        commit(&mut client, "planned", planned()).await.unwrap_err(),
    ] {
        assert_eq!(error.reason, Reason::Forbidden);
        assert!(error.message.contains("RuntimeClass \"small\" not found"), "{error}");
    }
    let toleration = json!({"key": "wasm", "operator": "Exists"});
    let fields = json!({"handler": "wasmtime", "overhead": {"podFixed": {"cpu": "0.1"}},
        "scheduling": {"nodeSelector": {"zone": "a"}, "tolerations": [toleration]}});
    let class = client
        .create(object("node.k8s.io/v1", "RuntimeClass", "small", fields))
        .await;
    assert!(class.unwrap().warnings.is_empty());
    for contradiction in [
        ("overhead", json!({"cpu": "1"})),
        ("nodeSelector", json!({"zone": "b"})),
    ] {
        let error = client
            .create(pod_of_class("wrong", &[contradiction]))
            .await
            .unwrap_err();
        assert_eq!(error.reason, Reason::Forbidden, "{error}");
    }
    let same = [("overhead", json!({"cpu": 0.1})), ("tolerations", json!([toleration]))];
    client.create(pod_of_class("direct", &same)).await.unwrap();
    commit(&mut client, "planned", planned()).await.unwrap();

    // The pods keep all that, whatever becomes of the class.
    client.delete("runtimeclasses", "small").await.unwrap();
    let other = json!({"metadata": {"annotations": {HANDLER_ANNOTATION: "runc"}}});
    client
        .patch("pods", "direct", PatchType::Merge, other.clone())
        .await
        .unwrap();
    commit(&mut client, "planned", Operation::Merge(other)).await.unwrap();
    for name in ["direct", "planned"] {
        let pod = client.get("pods", name).await.unwrap();
        assert_eq!(pod["metadata"]["annotations"][HANDLER_ANNOTATION], "wasmtime");
        assert_eq!(pod["spec"]["overhead"], json!({"cpu": "100m"}));
        assert_eq!(pod["spec"]["nodeSelector"], json!({"zone": "a"}));
        assert_eq!(pod["spec"]["tolerations"], json!([toleration]));
    }
    for field in ["runtimeClassName", "overhead"] {
        let error = client
            .patch("pods", "direct", PatchType::Merge, json!({"spec": {field: null}}))
            .await;
        // Without its class, the pod would have an overhead of its own.
        assert_eq!(wrong_fields(error.unwrap_err()), "spec.overhead", "{field}");
    }
    test.stop().await;
}

#[tokio::test]
async fn dormant_pods_and_their_templates_are_refused_by_field() {
    let test = TestServer::start().await;
    let mut client = test.objects();
    let class = ("runtimeClassName", json!("wasm-dormant"));
    client
        .create(pod_of_class("plain", std::slice::from_ref(&class)))
        .await
        .unwrap();
    let limit = json!({"metadata": {"annotations": {"kubernetes.io/egress-bandwidth": "1M"}}});
    let limited = client.patch("pods", "plain", PatchType::Merge, limit).await;
    assert!(wrong_fields(limited.unwrap_err()).contains("egress-bandwidth"));

    let containers = json!([{"name": "a", "image": "a", "ports": [{"containerPort": 53, "protocol": "UDP"}]},
        {"name": "b", "image": "b"}]);
    let crowded = pod_of_class(
        "crowded",
        &[class, ("containers", containers), ("hostPID", json!(true))],
    );
    let mut awake = pod_on("awake", "");
    awake["metadata"]["annotations"] = json!({"wasm.sampan.dev/idle-seconds": "5"});
    for (pod, fields) in [
        (crowded, "spec.containers[1] spec.hostPID spec.containers[0].ports[0]"),
        (awake, "metadata.annotations[wasm.sampan.dev/idle-seconds]"),
    ] {
        let template = json!({"template": {"metadata": pod["metadata"], "spec": pod["spec"]}});
        let of_template = client.create(object("v1", "PodTemplate", "t", template)).await;
        assert_eq!(wrong_fields(of_template.unwrap_err()).replace("template.", ""), fields);
        assert_eq!(wrong_fields(client.create(pod).await.unwrap_err()), fields);
    }
    test.stop().await;
}

#[tokio::test]
async fn the_ranges_and_addresses_of_services_are_the_real_ones() {
    let ranges = ClusterRanges::read("10.8.0.0/16,fd00:8::/56", "10.9.0.0/20,fd00:9::/112").unwrap();
    let test = TestServer::start_as(|dir| ServerConfig {
        ranges: Some(ranges),
        ..config_with("service-addresses", dir)
    })
    .await;
    let mut client = test.objects();
    let default = client.get("servicecidrs", "kubernetes").await.unwrap();
    assert_eq!(default["spec"]["cidrs"], json!(["10.9.0.0/20", "fd00:9::/112"]));
    assert_eq!(
        client.get("ip", "10.9.0.1").await.unwrap()["spec"]["parentRef"]["name"],
        "kubernetes"
    );

    let network =
        |kind: &str, name: &str, spec: Value| object("networking.k8s.io/v1", kind, name, json!({"spec": spec}));
    let cidr = |range: &str| network("ServiceCIDR", "more", json!({"cidrs": [range]}));
    let address = |name: &str| {
        network(
            "IPAddress",
            name,
            json!({"parentRef": {"resource": "things", "name": "a"}}),
        )
    };
    for (wrong, field) in [
        (cidr("10.8.3.0/24"), "spec.cidrs"),
        (cidr("10.9.0.1/24"), "spec.cidrs[0]"),
        (address("10.9.0.7"), "metadata.name"),
        (address("FE80::1"), "metadata.name"),
    ] {
        assert_eq!(wrong_fields(client.create(wrong).await.unwrap_err()), field);
    }
    client.create(cidr("10.9.1.0/24")).await.unwrap();
    client.create(address("fe80::1")).await.unwrap();
    let spec = json!({"ports": [{"port": 80}], "ipFamilyPolicy": "RequireDualStack", "clusterIP": "10.9.0.7",
        "clusterIPs": ["10.9.0.7", "fd00:9::7"]});
    client
        .create(object("v1", "Service", "web", json!({"spec": spec})))
        .await
        .unwrap();
    for name in ["10.9.0.7", "fd00:9::7"] {
        client
            .until("ip", name, |ip| ip["spec"]["parentRef"]["name"] == "web")
            .await;
    }
    client.delete("services", "web").await.unwrap();
    client.delete("servicecidrs", "kubernetes").await.unwrap();
    for name in ["more", "kubernetes"] {
        client
            .until("servicecidrs", name, |cidr| {
                cidr["status"]["conditions"][0]["status"] == "True"
            })
            .await;
    }
    // The turn that has restored the default has seen the Service's deletion.
    assert_eq!(
        client.get("ip", "fd00:9::7").await.unwrap_err().reason,
        Reason::NotFound
    );
    client.get("ip", "fe80::1").await.unwrap();
    test.stop().await;
}

#[tokio::test]
async fn a_further_range_gives_addresses_and_stays_while_one_is_used() {
    let test = TestServer::start_as(|dir| config_with("service-addresses", dir)).await;
    let mut client = test.objects();
    let cidr = |range: &str| {
        object(
            "networking.k8s.io/v1",
            "ServiceCIDR",
            "more",
            json!({"spec": {"cidrs": [range]}}),
        )
    };
    let service = |name: &str, address: &str| {
        object(
            "v1",
            "Service",
            name,
            json!({"spec": {"ports": [{"port": 80}], "clusterIP": address}}),
        )
    };
    client.create(cidr("203.0.113.0/24")).await.unwrap();
    client.create(service("web", "203.0.113.10")).await.unwrap();
    client
        .until("ip", "203.0.113.10", |ip| ip["spec"]["parentRef"]["name"] == "web")
        .await;
    client.delete("servicecidrs", "more").await.unwrap();
    client
        .until("servicecidrs", "more", |cidr| {
            cidr["status"]["conditions"][0]["reason"] == "Terminating"
        })
        .await;
    let refused = client.create(service("late", "203.0.113.11")).await.unwrap_err();
    assert_eq!(wrong_fields(refused), "spec.clusterIP");
    let ports = json!({"spec": {"ports": [{"port": 81}]}});
    client.patch("services", "web", PatchType::Merge, ports).await.unwrap();
    client.delete("services", "web").await.unwrap();
    for (resource, name) in [("servicecidrs", "more"), ("ip", "203.0.113.10")] {
        test_support::until_async!(let found = client.get(resource, name).await; found.is_err(),
            within std::time::Duration::from_secs(90), every 20 ms, "{found:?} stays")
        .unwrap_err();
    }
    test.stop().await;
}

/// Returns valid objects, each with a merge patch that is refused, and the wrong fields of that.
fn checked_objects() -> Vec<(Value, Value, &'static str)> {
    let storage = |kind: &str, fields: Value| object("storage.k8s.io/v1", kind, "a", fields);
    let resource = |kind: &str, spec: Value| object("resource.k8s.io/v1", kind, "a", json!({"spec": spec}));
    let claim = json!({"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}});
    let attachment = json!({"attacher": "a.example", "nodeName": "n", "source": {"persistentVolumeName": "v"}});
    let slice = json!({"driver": "a.example", "allNodes": true, "pool": {"name": "p", "resourceSliceCount": 1}});
    let spec = |spec: Value| json!({"spec": spec});
    vec![
        (
            storage("CSIDriver", json!({})),
            spec(json!({"attachRequired": false})),
            "spec.attachRequired",
        ),
        (
            storage("CSINode", spec(json!({}))),
            spec(json!({"drivers": [{"name": "a"}]})),
            "spec.drivers[0].nodeID",
        ),
        (
            storage("CSIStorageCapacity", json!({"storageClassName": "a"})),
            json!({"capacity": "-1"}),
            "capacity",
        ),
        (
            storage("VolumeAttachment", spec(attachment)),
            spec(json!({"nodeName": "m"})),
            "spec",
        ),
        (
            resource("DeviceClass", json!({})),
            spec(json!({"selectors": [{}]})),
            "spec.selectors[0].cel.expression",
        ),
        (
            resource("ResourceClaim", claim.clone()),
            spec(json!({"devices": null})),
            "spec",
        ),
        (
            resource("ResourceClaimTemplate", spec(claim)),
            spec(json!({"spec": null})),
            "spec",
        ),
        (resource("ResourceSlice", slice), spec(json!({"nodeName": "n"})), "spec"),
        (
            object("node.k8s.io/v1", "RuntimeClass", "a", json!({"handler": "kata"})),
            json!({"handler": "runc"}),
            "handler",
        ),
    ]
}

#[tokio::test]
async fn objects_are_checked_and_those_without_effect_get_a_warning() {
    let test = TestServer::start().await;
    let mut client = test.objects();
    for (manifest, patch, field) in checked_objects() {
        let kind = manifest["kind"].as_str().unwrap().to_owned();
        let created = client.create(manifest).await.unwrap();
        let labelled = json!({"metadata": {"labels": {"a": "b"}}});
        let patched = client.patch(&kind, "a", PatchType::Merge, labelled).await.unwrap();
        for warnings in [created.warnings, patched.warnings] {
            let has_effect = kind.starts_with("CSI") || kind == "VolumeAttachment";
            assert!(
                warnings.len() == usize::from(!has_effect) && warnings.iter().all(|one| one.contains(&kind)),
                "{kind}: {warnings:?}"
            );
        }
        let error = client.patch(&kind, "a", PatchType::Merge, patch).await.unwrap_err();
        assert_eq!(wrong_fields(error), field, "{kind}");
    }
    let claim = client.get("resourceclaims", "a").await.unwrap();
    assert_eq!(claim["spec"]["devices"]["requests"][0]["exactly"]["count"], 1);

    let mut spec = pod_on("a", "")["spec"].take();
    spec["volumes"] = json!([{"name": "v", "csi": {"driver": "a.example"}}]);
    let template = object("v1", "PodTemplate", "a", json!({"template": {"spec": spec}}));
    let created = client.create(template).await.unwrap();
    assert_eq!(written(&created)["template"]["spec"]["restartPolicy"], "Always");
    assert!(created.warnings.is_empty(), "{:?}", created.warnings);
    let empty = client.create(object("v1", "PodTemplate", "b", json!({}))).await;
    assert_eq!(wrong_fields(empty.unwrap_err()), "template.spec.containers");
    test.stop().await;
}

#[tokio::test]
async fn a_claim_has_its_data_source_in_both_fields() {
    let test = TestServer::start().await;
    let mut client = test.objects();
    let source = json!({"apiGroup": "example.com", "kind": "Backup", "name": "noon"});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
        "storageClassName": "local", "dataSourceRef": source});
    let claim = object("v1", "PersistentVolumeClaim", "data", json!({"spec": spec}));
    for response in [client.create(claim.clone()).await, client.replace(claim).await] {
        assert_eq!(written(&response.unwrap())["spec"]["dataSource"], source);
    }
    test.stop().await;
}
