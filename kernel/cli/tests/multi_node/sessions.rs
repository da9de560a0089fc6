//! Test of `exec` through each server, and of what is left when the server or the agent of a session ends. The last
//! agent cannot be dialled.
use crate::multi_node::{
    group::{Group, NODES, SERVERS, with_group},
    nodes::{join_all, pods, until},
};
use harness::{leftovers, tools::have};
use std::{
    fs,
    io::Read,
    process::{Child, Stdio},
};

/// Starts a command through a server. The client's output is not read on, so all buffers on its way fill up.
fn stalled_session(group: &Group, server: usize) -> Child {
    let mut command = group.command(0, &format!("exec -s {} -i web -- cat", group.addresses[server]));
    let input = fs::File::open("/dev/zero").unwrap();
    let mut client = command.stdin(input).stdout(Stdio::piped()).spawn().unwrap();
    client.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    client
}

#[test]
fn a_session_works_through_any_server_and_ends_with_it() {
    if !have(&["busybox"]) {
        return;
    }
    with_group(None, async |group| {
        let node = NODES[0];
        let _wipe = join_all(group, &[node]).await;
        group.ok(0, "run web --image=busybox:1 --image-pull-policy=Never -- sleep 600");
        group.ok(0, "wait pod/web --for=condition=Ready --timeout=60s");
        let (data, pod) = (group.data(node), pods(group, 0, None));
        let held = || {
            let (shim, children) = leftovers::of_pods(&data, &pod).remove(0);
            (children, fs::read_dir(format!("/proc/{shim}/fd")).unwrap().count())
        };
        let before = held();

        let mut clients = Vec::from([1; 4].map(|server| stalled_session(group, server)));
        for address in &group.addresses[..SERVERS] {
            assert_eq!(group.ok(0, &format!("exec -s {address} web -- echo ahoy")), "ahoy");
        }
        assert_eq!(held().0.len(), 5);
        clients[0].kill().unwrap();
        until(group, "the command of a killed client ends", || held().0.len() == 4).await;
        group.kill(1);
        until(group, "the commands of a killed server end", || held() == before).await;

        clients.push(stalled_session(group, 2));
        group.kill(node);
        until(group, "the command of a killed agent ends", || held().0 == before.0).await;
        for client in clients {
            assert!(!client.wait_with_output().unwrap().status.success());
        }
        let port = group.ok(
            0,
            &format!("get node n{node} -o jsonpath={{.status.daemonEndpoints.kubeletEndpoint.Port}}"),
        );
        group.network.hide_port(node, port.parse().unwrap());
        group.start_node(node).await;
        // The node is connected to one of the two, so the other's request for a tunnel is relayed.
        for server in [0, 2] {
            let exec = format!("exec -s {} web -- true", group.addresses[server]);
            until(group, "the next agent runs commands", || {
                group.run(0, &exec).code == Some(0)
            })
            .await;
        }
        until(group, "the shim has its former descriptors", || held() == before).await;
    });
}
