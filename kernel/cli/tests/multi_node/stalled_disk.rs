//! Test of a server whose disk hangs, and then fails.
use crate::multi_node::{
    fault_schedule::sync_faults,
    group::{Group, NODES, with_group},
    load::Load,
    nodes::until,
};
use harness::{network::ip, tools::have};
use std::{fs, path::Path};

/// Returns the status codes of the first server's `/readyz` and `/livez`.
fn health(group: &Group) -> [String; 2] {
    ["readyz", "livez"].map(|path| {
        let mut curl = group.network.command(0, Path::new("curl"));
        curl.args("-sk -m 10 --noproxy * -o /dev/null -w %{http_code}".split(' '));
        let done = curl.arg(format!("https://{}:6443/{path}", ip(0))).output().unwrap();
        String::from_utf8(done.stdout).unwrap()
    })
}

async fn until_failed(group: &Group, state: &str) {
    until(group, "the health checks fail", || health(group) == ["503", "500"]).await;
    until(group, state, || group.run(1, "member list").out.contains(state)).await;
}

#[test]
fn a_server_that_cannot_write_is_unhealthy_and_loses_its_nodes() {
    if !have(&["curl"]) {
        return;
    }
    with_group(None, async |group| {
        sync_faults::prepare(group, 0);
        group.stop(0).await;
        group.start(0).await;
        let token = group.ok(0, "token create --role node --single-use");
        group.join_as_node(NODES[0], &token, 0).await;
        // A node chooses its server at random.
        while group.servers_of(NODES[0]) != [0] {
            group.stop(NODES[0]).await;
            group.start_node(NODES[0]).await;
        }
        let load = Load::start(group).await;
        fs::write(sync_faults::fault_file(group, 0), "/log/ -1 0").unwrap();
        until_failed(group, "disk stalled").await;
        let has_moved = || group.servers_of(NODES[0]).iter().any(|server| *server != 0);
        until(group, "the node uses another server", has_moved).await;
        fs::remove_file(sync_faults::fault_file(group, 0)).unwrap();
        until(group, "the server recovers", || health(group) == ["200", "200"]).await;
        sync_faults::break_log(group, 0).await;
        until_failed(group, "log failed").await;
        group.kill(0);
        group.start(0).await;
        load.end(group).await;
    });
}
