//! Tests of objects beyond the limits of the scheduler's contract.
use crate::policies::{
    control_plane,
    rules::{create_pod, events, scheduling_message},
    until_decides,
};
use cluster::ControlPlane;
use futures::future::join_all;
use sampan_api::{Key, Operation, Write};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn each_of_many_labels_of_a_node_counts_and_other_limits_are_named() {
    let plane = control_plane().await;
    plane.node("n", 500).await;
    until_decides(&plane, "scheduler").await;
    let keys = Vec::from_iter((100..250).map(|number| format!("feature-{number}")));
    let selecting = keys
        .iter()
        .map(|key| create_pod(&plane, key, json!({}), json!({"nodeSelector": {key: "true"}})));
    join_all(selecting).await;
    let labels: Value = keys.iter().map(|key| (key, "true")).collect();
    let labelling = Operation::Merge(json!({"metadata": {"labels": labels}}));
    plane
        .commit(vec![Write::new(Key::new("nodes", "", "n"), labelling)])
        .await;
    plane.until_bound("feature").await;

    for key in ["feature-170", "feature-249"] {
        let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": "DoesNotExist"}]}]});
        let spec = json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}});
        let name = format!("without-{key}");
        create_pod(&plane, &name, json!({}), spec).await;
        let is_refused = |plane: &ControlPlane| scheduling_message(plane, &name).contains("didn't match");
        plane.until("the label keeps the pod away", is_refused).await;
    }

    let constraint = |key| json!({"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "DoNotSchedule"});
    let constraints = Vec::from_iter(keys[..17].iter().map(constraint));
    let spec = json!({"nodeName": "n", "topologySpreadConstraints": constraints});
    create_pod(&plane, "bound", json!({}), spec).await;
    large_pods_are_placed_by_all_their_labels(&plane, &keys).await;
    let group = json!({"scheduling.x-k8s.io/pod-group": "g", "scheduling.x-k8s.io/min-member": "5000"});
    create_pod(&plane, "member", group, json!({})).await;
    for (name, reason) in [("bound", "SchedulerLimit"), ("member", "FailedScheduling")] {
        let is_named = |plane: &ControlPlane| events(plane, name, reason).concat().contains("the limit is");
        plane.until("the limit is named", is_named).await;
    }
    plane.server.shutdown().await;
}

async fn large_pods_are_placed_by_all_their_labels(plane: &ControlPlane, keys: &[String]) {
    let each = |item: fn(&String, usize) -> Value| Value::from_iter(keys.iter().zip(1..).map(|(key, n)| item(key, n)));
    let values = [keys, &["true".to_owned()]].concat();
    let terms = json!([{"matchExpressions": [{"key": keys[0], "operator": "In", "values": values}]}]);
    let spec = json!({
        "tolerations": each(|key, _| json!({"key": key, "operator": "Exists"})),
        "containers": each(|key, n| json!({"name": key, "image": key, "ports": [{"containerPort": n, "hostPort": n}]})),
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}});
    create_pod(plane, "large", keys.iter().map(|key| (key, "true")).collect(), spec).await;
    plane.until_bound("large").await;

    let terms = json!([{"labelSelector": {"matchLabels": {"feature-249": "true"}}, "topologyKey": keys[0]}]);
    let spec = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}});
    create_pod(plane, "apart", json!({}), spec).await;
    let is_refused = |plane: &ControlPlane| scheduling_message(plane, "apart").contains("anti-affinity");
    plane.until("the last label keeps the pod away", is_refused).await;
}
