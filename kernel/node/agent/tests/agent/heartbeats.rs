//! Tests that a node's heartbeats and its registration do not depend on each other.
use crate::support::TestNode;
use sampan_agent::Agent;
use std::{sync::atomic::Ordering, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_do_not_wait_for_the_registration() {
    let mut bench = TestNode::prepare(true).await;
    let held = bench.plane.commits.clone().write_owned().await;
    let agent = Agent::start(bench.config.clone()).await.unwrap();
    test_support::until_async!(bench.plane.heartbeats.load(Ordering::Relaxed) >= 3,
        within TIMEOUT, every 20 ms, "the node sends no heartbeats");
    assert_eq!(bench.plane.get("nodes", "n1"), None);
    drop(held);
    tokio::time::timeout(TIMEOUT, agent.registered()).await.unwrap();
    bench.agent = Some(agent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_connection_does_not_write_the_node() {
    let mut bench = TestNode::prepare(true).await;
    bench.start_agent().await;
    // The first rounds may see writes that belong to the agent's start.
    for _ in 0..5 {
        bench.plane.pause();
        let (writes, heartbeats) = (
            bench.plane.node_writes(),
            bench.plane.heartbeats.load(Ordering::Relaxed),
        );
        bench.plane.resume().await;
        test_support::until_async!(bench.plane.heartbeats.load(Ordering::Relaxed) >= heartbeats + 3,
            within TIMEOUT, every 20 ms, "the node does not return");
        if bench.plane.node_writes() == writes {
            return;
        }
    }
    panic!("each new connection has written the node");
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_do_not_wait_for_their_answers() {
    let mut bench = TestNode::prepare(true).await;
    bench.start_agent().await;
    let count = || bench.plane.heartbeats.load(Ordering::Relaxed);
    test_support::until_async!(count() >= 2, within TIMEOUT, every 20 ms, "the node sends no heartbeats");
    bench.plane.withholds_answers.store(true, Ordering::Relaxed);
    // The hedged heartbeats of a node that waits would take minutes for these.
    let expected = count() + 12;
    test_support::until_async!(count() >= expected, within TIMEOUT, every 20 ms, "the node has fallen silent");
}
