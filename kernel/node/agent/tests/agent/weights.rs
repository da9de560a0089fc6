//! Tests of the weights by which pods share the processors.
use crate::support::{SLEEP, TestNode, container};
use serde_json::{Value, json};
use std::{fs, path::PathBuf};

/// Returns the file with a pod's weight, and whether it is of version 2.
fn weight_file(bench: &TestNode, pod: &Value) -> (PathBuf, bool) {
    let name = format!("{}/{}", bench.config.cgroup, pod["metadata"]["uid"].as_str().unwrap());
    let v2 = PathBuf::from(format!("/sys/fs/cgroup/{name}/cpu.weight"));
    if v2.exists() {
        return (v2, true);
    }
    (format!("/sys/fs/cgroup/cpu/{name}/cpu.shares").into(), false)
}

fn has_weight(bench: &TestNode, pod: &Value, shares: &str, weight: &str) {
    let (file, v2) = weight_file(bench, pod);
    let found = fs::read_to_string(file).unwrap();
    assert_eq!(found.trim(), if v2 { weight } else { shares });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_has_the_weight_of_its_requests() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let asking = |name: &str, cpu: &str| {
        let mut container = container(name, SLEEP);
        container["resources"] = json!({"requests": {"cpu": cpu}});
        container
    };
    let asks = bench.create_pod(
        "asks",
        json!({"containers": [asking("a", "750m"), asking("b", "250m")]}),
    );
    let nothing = bench.create_script("nothing", "Always", SLEEP);
    for pod in ["asks", "nothing"] {
        bench.plane.until_phase(pod, "Running").await;
    }
    has_weight(&bench, &asks, "1024", "100");
    has_weight(&bench, &nothing, "2", "1");

    // A pod of an agent that set no weights.
    bench.agent.take().unwrap().shutdown(false).await;
    fs::write(weight_file(&bench, &nothing).0, "100").unwrap();
    bench.start_agent().await;
    // Adopted pods are reconciled before any new one.
    bench.create_script("later", "Never", "true");
    bench.plane.until_phase("later", "Succeeded").await;
    has_weight(&bench, &nothing, "2", "1");
    bench.finish().await;
}
