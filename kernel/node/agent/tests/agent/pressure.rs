//! Tests of evictions for lack of memory and process ids. A threshold beyond the machine's capacity stands for the shortage.
use crate::support::{SLEEP, TestNode, container};
use serde_json::json;

async fn evicts_the_pod_that_uses_most(threshold: &str, condition: &str, script: &str) {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let greedy = bench.create_script("greedy", "Always", &format!("{script}; echo done; {SLEEP}"));
    bench.create_script("modest", "Always", SLEEP);
    bench.until_log(&greedy, "done").await;
    bench.plane.until_phase("modest", "Running").await;
    bench.agent.take().unwrap().shutdown(false).await;
    bench.config.pressure.thresholds = threshold.parse().unwrap();
    bench.start_agent().await;

    let evicted = bench.plane.until_phase("greedy", "Failed").await;
    assert_eq!(evicted["status"]["reason"], "Evicted");
    assert!(
        !evicted["status"]["message"].to_string().contains("using 0"),
        "{evicted}"
    );
    assert_eq!(bench.plane.get("pods", "modest").unwrap()["status"]["phase"], "Running");
    let node = bench.plane.get("nodes", "n1").unwrap();
    let mut conditions = node["status"]["conditions"].as_array().unwrap().iter();
    assert!(conditions.any(|found| found["type"] == condition && found["status"] == "True"));

    bench.create_script("new", "Always", SLEEP);
    bench.create_pod(
        "critical",
        json!({"priority": 2_000_000_000, "containers": [container("main", SLEEP)]}),
    );
    bench
        .plane
        .until("pods", "new", |pod| pod["status"].to_string().contains(condition))
        .await;
    bench.plane.until_phase("critical", "Running").await;
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn memory() {
    evicts_the_pod_that_uses_most("memory.available<1Pi", "MemoryPressure", "kept=$(busybox seq 1000000)").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_ids() {
    evicts_the_pod_that_uses_most(
        "pid.available<1G",
        "PIDPressure",
        "for i in 1 2 3 4 5; do sleep 600 & done",
    )
    .await;
}
