//! Test of a node whose object is deleted while its agent runs.
use crate::support::{SLEEP, TestNode};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_node_stops_its_pods_and_registers_only_at_its_next_start() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    bench.create_script("web", "Always", SLEEP);
    bench.plane.until_phase("web", "Running").await;
    // This control plane does not delete the pods of a deleted node.
    bench.plane.delete("nodes", "n1", 0);
    bench.until_clean().await;
    assert_eq!(bench.plane.get("nodes", "n1"), None);

    bench.plane.delete("pods", "web", 0);
    drop(bench.agent.take());
    bench.start_agent().await;
    assert!(bench.plane.get("nodes", "n1").is_some());
    bench.finish().await;
}
