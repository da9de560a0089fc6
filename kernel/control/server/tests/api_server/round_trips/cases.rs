//! Examples of explicit zeros, and of values that typed readers cannot read.
use super::{
    generate::{example, through_go, through_yaml},
    key_of, violation,
};
use crate::{
    custom_resources::{any, definition, widget},
    test_server::{TestServer, config_with, pod_on, written},
};
use sampan_api::{
    Operation, kinds,
    rpc::{self, PatchType},
};
use sampan_manifests::doc::Doc;
use serde_json::{Value, json};

pub fn of_kind(kind: &str, number: u64) -> Value {
    example(kinds::of_name(kind).unwrap(), number)
}

fn add_zeros(spec: &mut Value) {
    spec["hostNetwork"] = false.into();
    spec["automountServiceAccountToken"] = false.into();
    let limit = json!({"name": "B", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}});
    spec["containers"][0]["env"] = json!([{"name": "A", "value": ""}, limit]);
}

pub fn with_zeros(kind: &str, number: u64) -> Value {
    let mut workload = of_kind(kind, number);
    add_zeros(&mut workload["spec"]["template"]["spec"]);
    workload
}

#[tokio::test]
async fn only_pointers_keep_their_zero_and_an_applied_zero_has_its_effect() {
    let server = TestServer::start().await;
    let (mut client, manifest) = (server.objects(), with_zeros("Deployment", 1));
    let spec = |response| written(&response)["spec"]["template"]["spec"].take();
    let created = spec(client.apply_as("one", &manifest).await.unwrap());
    assert_eq!(
        (created.get("hostNetwork"), &created["automountServiceAccountToken"]),
        (None, &json!(false))
    );
    assert_eq!(spec(client.apply_as("other", &manifest).await.unwrap()), created);
    let on_host = json!({"spec": {"template": {"spec": {"hostNetwork": true}}}});
    client
        .patch("deployments.apps", "o1", PatchType::Merge, on_host)
        .await
        .unwrap();
    let conflict = client.apply_as("one", &manifest).await.unwrap_err();
    assert_eq!(conflict.causes[0].field, ".spec.template.spec.hostNetwork");
    assert_eq!(spec(client.apply(manifest).await.unwrap()), created);
}

#[tokio::test]
async fn a_template_with_stored_zeros_stays_while_other_fields_change() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    for kind in ["Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job"] {
        let manifest = with_zeros(kind, 1);
        client.store(&manifest).await.unwrap();
        let stored = client.read(&key_of(&manifest)).await;
        assert_eq!(stored["spec"]["template"]["spec"]["hostNetwork"], false);
        assert_eq!(
            written(&client.apply(manifest.clone()).await.unwrap())["spec"],
            stored["spec"]
        );
        let applied = written(&client.apply_as("test", &manifest).await.unwrap());
        assert_eq!(applied["spec"], stored["spec"]);
        let mut next = through_go(&applied);
        next["spec"][if kind == "Job" {
            "parallelism"
        } else {
            "minReadySeconds"
        }] = 2.into();
        let changed = written(&client.replace(next).await.unwrap());
        assert_eq!(changed["spec"]["template"], stored["spec"]["template"]);
        assert_eq!(changed["metadata"]["generation"], 2);
    }
    let mut bound = pod_on("p", "n");
    add_zeros(&mut bound["spec"]);
    client.store(&bound).await.unwrap();
    let mut next = through_go(&client.read(&key_of(&bound)).await);
    next["spec"]["containers"][0]["image"] = "other".into();
    let mut next = written(&client.replace(next).await.unwrap());
    next["spec"]["automountServiceAccountToken"].take();
    assert_eq!(
        client.replace(next).await.unwrap_err().causes[0].field,
        "spec.automountServiceAccountToken"
    );
}

#[tokio::test]
async fn a_rollback_returns_to_the_revision_with_stored_zeros() {
    for plugin in ["deployment", "statefulset", "daemonset"] {
        let server = TestServer::start_as(|dir| config_with(plugin, dir)).await;
        let (mut client, manifest) = (server.objects(), with_zeros(plugin, 1));
        client.store(&manifest).await.unwrap();
        let resource = key_of(&manifest).resource;
        let first = client
            .until(&resource, "o1", |one| one["status"]["observedGeneration"] == 1)
            .await;
        let mut set = async |from: &Value| {
            let patch = json!([{"op": "replace", "path": "/spec/template", "value": from["spec"]["template"]}]);
            written(&client.patch(&resource, "o1", PatchType::Json, patch).await.unwrap())["spec"].take()
        };
        assert_ne!(set(&of_kind(plugin, 1)).await, first["spec"]);
        assert_eq!(set(&through_go(&first)).await, first["spec"]);
    }
}

#[tokio::test]
async fn an_object_that_is_older_than_a_rule_is_written_back() {
    let server = TestServer::start().await;
    let (mut client, mut old) = (server.objects(), pod_on("p", ""));
    old["spec"]["tolerations"] = json!([{"key": "a", "operator": "Exists", "value": "b"}]);
    client.create(old.clone()).await.unwrap_err();
    client.store(&old).await.unwrap();
    assert_eq!(
        client.write_back(kinds::of_name("pod").unwrap(), &key_of(&old)).await,
        [""; 0]
    );
    old["spec"]["resourceClaims"] = json!([{"name": "gpu"}]);
    client.replace(old).await.unwrap_err();
}

#[tokio::test]
async fn a_typed_client_keeps_the_fields_of_a_status_that_it_does_not_know() {
    let server = TestServer::start().await;
    let (mut client, mut job) = (server.objects(), of_kind("CronJob", 1));
    client.create(job.clone()).await.unwrap();
    job["status"] = json!({"observedSchedule": {"schedule": "@yearly"}});
    let mut next = through_go(&written(&client.put(&job, "status", false).await.unwrap()));
    next["status"]["lastScheduleTime"] = "2026-03-01 13:00:00+01".into();
    job["status"]["lastScheduleTime"] = "2026-03-01T12:00:00Z".into();
    assert_eq!(
        written(&client.put(&next, "status", false).await.unwrap())["status"],
        job["status"]
    );
}

#[tokio::test]
async fn the_shown_digest_of_the_scheduler_is_not_written_back() {
    let server = TestServer::start().await;
    let (mut client, mut bound) = (server.objects(), pod_on("p", "n"));
    client.create(bound.clone()).await.unwrap();
    bound["status"]["conditions"] =
        json!([{"type": "PodScheduled", "status": "True", "message": "scheduled by sha256:a"}]);
    let stored = written(&client.put(&bound, "status", false).await.unwrap());
    let shown = Doc::new(stored.clone()).unwrap().with_policy_annotation().value;
    assert_eq!(
        shown["metadata"]["annotations"],
        json!({"sampan.dev/scheduled-by": "sha256:a"})
    );
    for part in ["", "status"] {
        assert_eq!(violation(part, &stored, client.put(&shown, part, false).await), None);
    }
}

#[tokio::test]
async fn values_that_typed_readers_cannot_read_are_refused() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let statuses = [
        ("Pod", json!({"resize": 1}), "status.resize"),
        ("Node", json!({"volumesAttached": ["a"]}), "status.volumesAttached[0]"),
        (
            "PersistentVolumeClaim",
            json!({"capacity": {"storage": "much"}}),
            "status.capacity.storage",
        ),
        (
            "Service",
            json!({"conditions": [{"status": true}]}),
            "status.conditions[0].status",
        ),
    ];
    for (kind, status, field) in statuses {
        let mut object = of_kind(kind, 1);
        client.create(object.clone()).await.unwrap();
        object["status"] = status;
        assert_eq!(
            client.put(&object, "status", false).await.unwrap_err().causes[0].field,
            field
        );
        let planned = client.plan(key_of(&object), Operation::MergeStatus(object)).await;
        assert_eq!(planned.unwrap_err().causes[0].field, field);
    }
    let mut claims = pod_on("p", "");
    claims["spec"]["resourceClaims"] = json!({});
    assert_eq!(
        client.create(claims).await.unwrap_err().causes[0].field,
        "spec.resourceClaims"
    );
    let mut budget = of_kind("PodDisruptionBudget", 1);
    budget["spec"]["selector"] =
        json!({"matchLabels": {"a": null}, "matchExpressions": [{"key": "b", "operator": "Is"}]});
    assert_eq!(
        client.create(budget).await.unwrap_err().causes[0].field,
        "spec.selector"
    );
}

#[tokio::test]
async fn a_repeated_apply_of_an_empty_address_writes_nothing() {
    let server = TestServer::start().await;
    let (mut client, mut service) = (server.objects(), of_kind("Service", 1));
    service["spec"]["clusterIP"] = "".into();
    let mut earlier = written(&client.apply_as("test", &service).await.unwrap());
    earlier["metadata"]["managedFields"][0]["time"] = "2026-03-01T12:00:00Z".into();
    let stored = written(&client.replace(earlier).await.unwrap());
    assert_eq!(
        violation("apply", &stored, client.apply_as("test", &service).await),
        None
    );
}

#[tokio::test]
async fn a_custom_object_keeps_the_numbers_that_go_spells_differently() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    client.create(definition("Widget", any())).await.unwrap();
    let spec =
        json!({"floats": [1.0, 1e3, 0.5, 1e30], "large": u64::MAX, "exact": i64::MAX, "empty": [{}, [], null, ""]});
    let stored = written(&client.create(widget("a", spec)).await.unwrap());
    let mut by_go = stored.clone();
    by_go["spec"]["floats"] = json!([1, 1000, 0.5, 1e30]);
    by_go["spec"]["large"] = 2_f64.powi(64).into();
    for (how, next) in [("YAML", through_yaml(&stored)), ("Go", by_go.clone())] {
        assert_eq!(violation(how, &stored, client.replace(next).await), None);
    }
    by_go["spec"]["exact"] = (i64::MAX - 1).into();
    assert_eq!(
        written(&client.replace(by_go).await.unwrap())["metadata"]["generation"],
        2
    );
}

#[tokio::test]
async fn a_custom_object_keeps_each_digit_of_its_floats() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    client.create(definition("Widget", any())).await.unwrap();
    let spec = json!({"floats": Vec::from_iter((1..300).map(|number| 1000.0 / (f64::from(number) + 0.1)))});
    let stored = written(&client.create(widget("a", spec.clone())).await.unwrap());
    assert_eq!(stored["spec"], spec);
    assert_eq!(violation("JSON", &stored, client.replace(stored.clone()).await), None);
}

#[tokio::test]
async fn a_patch_with_the_empty_status_that_is_shown_writes_nothing() {
    let server = TestServer::start().await;
    let (mut client, job) = (server.objects(), of_kind("CronJob", 1));
    let stored = written(&client.create(job.clone()).await.unwrap());
    let request = rpc::PatchRequest {
        key: Some((&key_of(&job)).into()),
        patch: json!({"status": {}}).to_string().into(),
        subresource: "status".to_owned(),
        ..Default::default()
    };
    let patched = client.0.patch(request).await.unwrap().into_inner();
    assert_eq!(violation("patch", &stored, Ok(patched)), None);
}
