//! Tests of DaemonSets, StatefulSets and CronJobs on simulated nodes.
use crate::policies::control_plane;
use cluster::{ControlPlane, TIMEOUT};
use sampan_api::{Key, Operation, Plan, Selection, Write, plan::Deletion};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

fn template(image: &str) -> Value {
    json!({"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "c", "image": image}]}})
}

fn set(kind: &str) -> Value {
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "a", "namespace": "default"},
        "spec": {"selector": {"matchLabels": {"app": "a"}}, "template": template("1")}})
}

fn list(plane: &ControlPlane, resource: &str) -> Vec<Value> {
    let (state, selection) = (plane.server.replica().snapshot(), Selection::of(resource));
    state.list(&selection).map(|(_, object)| object.to_value()).collect()
}

async fn patch_spec(plane: &ControlPlane, key: &Key, spec: Value) {
    plane
        .commit(vec![Write::new(key.clone(), Operation::Merge(json!({"spec": spec})))])
        .await;
}

fn is_deleting(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// Starts and ends pods as nodes would, until there are `count` pods that all run an image. Returns the fewest running pods
/// and the most live ones that it saw.
async fn run_nodes(plane: &ControlPlane, image: &str, count: usize) -> (usize, usize) {
    let (started, mut fewest, mut most) = (Instant::now(), usize::MAX, 0);
    let runs = |pod: &Value| !is_deleting(pod) && pod["status"]["phase"] == "Running";
    let ready = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
    loop {
        let pods = list(plane, "pods");
        fewest = fewest.min(pods.iter().filter(|pod| runs(pod)).count());
        most = most.max(pods.iter().filter(|pod| !is_deleting(pod)).count());
        let done = pods
            .iter()
            .filter(|pod| runs(pod) && pod["spec"]["containers"][0]["image"] == image)
            .count();
        if done == count && pods.len() == count {
            return (fewest, most);
        }
        assert!(started.elapsed() < TIMEOUT, "{done} of {} pods run {image}", pods.len());
        let mut writes = Vec::new();
        for pod in pods
            .iter()
            .filter(|pod| !runs(pod) && pod["spec"]["nodeName"].is_string())
        {
            let operation = if is_deleting(pod) {
                Operation::Delete(Deletion {
                    final_: true,
                    ..Deletion::default()
                })
            } else {
                Operation::MergeStatus(ready.clone())
            };
            writes.push(Write::new(
                Key::new("pods", "default", pod["metadata"]["name"].as_str().unwrap()),
                operation,
            ));
        }
        if !writes.is_empty() {
            // A controller may have removed a pod meanwhile.
            let _ = plane.server.replica().commit_one(Plan { writes }).await;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daemon_set_rolls_over_100_nodes_within_its_limits() {
    let plane = control_plane().await;
    plane.node("cordoned", 10).await;
    patch_spec(
        &plane,
        &Key::new("nodes", "", "cordoned"),
        json!({"unschedulable": true}),
    )
    .await;
    plane.create(set("DaemonSet")).await;
    for number in 1..100 {
        plane.node(&format!("n{number}"), 10).await;
    }
    run_nodes(&plane, "1", 100).await;
    for (image, rolling, expected) in [
        ("2", json!({"maxUnavailable": "20%"}), (80, 100)),
        ("3", json!({"maxUnavailable": 0, "maxSurge": 25}), (100, 125)),
    ] {
        let spec = json!({"template": template(image), "updateStrategy": {"rollingUpdate": rolling}});
        patch_spec(&plane, &Key::new("daemonsets.apps", "default", "a"), spec).await;
        assert_eq!(run_nodes(&plane, image, 100).await, expected);
        assert_eq!(crate::policies::spread_over(&plane, "a-").len(), 100);
    }
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_of_a_stateful_set_leaves_a_lost_node_only_when_that_is_out_of_service() {
    let plane = control_plane().await;
    plane.node("lost", 10).await;
    plane.create(set("StatefulSet")).await;
    run_nodes(&plane, "1", 1).await;
    plane.node("other", 10).await;
    let node = Key::new("nodes", "", "lost");
    let silent = Operation::MergeStatus(json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}));
    let evict = Write::new(
        Key::new("pods", "default", "a-0"),
        Operation::Delete(Deletion::default()),
    );
    plane.commit(vec![Write::new(node.clone(), silent), evict]).await;
    patch_spec(
        &plane,
        &Key::new("statefulsets.apps", "default", "a"),
        json!({"replicas": 1}),
    )
    .await;
    let has_seen = |plane: &ControlPlane| list(plane, "statefulsets.apps")[0]["status"]["observedGeneration"] == 2;
    plane.until("the controller has seen the eviction", has_seen).await;
    assert_eq!(Vec::from_iter(crate::policies::spread_over(&plane, "a-")), ["lost"]);
    let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
    patch_spec(&plane, &node, json!({"taints": [taint]})).await;
    plane
        .until("the pod has moved", |plane| {
            crate::policies::spread_over(plane, "a-0").contains("other")
        })
        .await;
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_cron_jobs_that_missed_years_start_one_job_each() {
    let plane = control_plane().await;
    let mut job = json!({"suspend": true, "template": template("1")});
    job["template"]["spec"]["restartPolicy"] = json!("Never");
    let create = |number: usize| {
        let cron = json!({"apiVersion": "batch/v1", "kind": "CronJob",
            "metadata": {"name": format!("c{number}"), "namespace": "default"},
            "spec": {"schedule": "@yearly", "timeZone": "Europe/Berlin", "jobTemplate": {"spec": job}},
            "status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}});
        let cron = sampan_api::Object::from_value(&cron).unwrap();
        Write::new(cron.key().unwrap(), Operation::Create(cron))
    };
    plane.commit((0..1000).map(create).collect()).await;
    let jobs = |plane: &ControlPlane| plane.server.replica().snapshot().count(&Selection::of("jobs.batch"));
    plane.until("all Jobs exist", |plane| jobs(plane) >= 1000).await;
    let has_job = |cron: &Value| cron["status"]["active"].is_array();
    plane
        .until("all are active", |plane| {
            list(plane, "cronjobs.batch").iter().all(has_job)
        })
        .await;
    assert_eq!(jobs(&plane), 1000);
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_only_slices_show_does_not_write_the_endpoints_object() {
    let plane = control_plane().await;
    plane.node("n", 10).await;
    let metadata = |name: &str| json!({"name": name, "namespace": "default", "labels": {"app": "a"}});
    let spec = json!({"clusterIP": "None", "selector": {"app": "a"}, "ports": [{"port": 80}]});
    plane
        .create(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata("a"), "spec": spec}))
        .await;
    let ready = |status: &str| json!({"conditions": [{"type": "Ready", "status": status}]});
    for (name, address) in [("stays", "10.42.0.2"), ("goes", "10.42.0.3")] {
        let (mut spec, mut status) = (template("1")["spec"].take(), ready("True"));
        (spec["nodeName"], status["podIP"]) = (json!("n"), json!(address));
        plane
            .create(
                json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata(name), "spec": spec, "status": status}),
            )
            .await;
    }
    let (pod, mut versions) = (Key::new("pods", "default", "goes"), Vec::new());
    for (operation, serving) in [
        (Operation::Delete(Deletion::default()), true),
        (Operation::MergeStatus(json!({"status": ready("False")})), false),
    ] {
        plane.commit(vec![Write::new(pod.clone(), operation)]).await;
        let conditions = json!({"ready": false, "serving": serving, "terminating": true}).to_string();
        let shows = |plane: &ControlPlane| {
            json!(list(plane, "endpointslices.discovery.k8s.io"))
                .to_string()
                .contains(&conditions)
        };
        plane.until("the slice shows the change", shows).await;
        let endpoints = plane
            .server
            .replica()
            .snapshot()
            .get(&Key::new("endpoints", "default", "a"));
        versions.push(endpoints.unwrap().metadata.resource_version);
    }
    assert_eq!(versions[0], versions[1]);
    plane.server.shutdown().await;
}
