//! The work of a command does not grow with objects that it is not about.
use harness::test_server::{TIMEOUT, TestServer};

#[test]
fn the_status_of_a_rollout_without_new_pods_comes_without_a_wait() {
    let server = TestServer::new();
    server.ok("create deployment idle --image=a:1 --replicas=0");

    // A command that watches the pods for a second can never meet this limit.
    let status = "rollout status deploy/idle --timeout=900ms";
    test_support::until!(server.run(status).code == 0, within TIMEOUT, every 50 ms, "{status}");
}
