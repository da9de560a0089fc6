//! An operator on kopf and the Python client, with a custom kind, finalizers and leader election.
use crate::kubernetes_api::{
    clients::{Clients, Process},
    helm::DEFINITION,
};
use harness::{test_server::TestServer, tools::find};
use std::{net::TcpListener, process::Command};

#[test]
fn an_operator_outlives_its_server_and_its_leader() {
    let Some(kopf) = find("kopf") else { return };
    let python = kopf.with_file_name("python");
    let address = TcpListener::bind("127.0.0.61:0").unwrap().local_addr().unwrap();
    let flags = ["--no-agent", "--kube-api", &address.to_string()];
    let mut server = TestServer::with(tempfile::tempdir().unwrap(), &flags);
    let Some(kubectl) = Clients::of(&server) else { return };
    kubectl.ok_with("apply -f -", DEFINITION);
    let script = server.file("shelves.py", include_str!("operator.py"));
    let start = |name: &str| {
        let mut command = Command::new(&python);
        command
            .args([&script, name])
            .env("KUBECONFIG", kubectl.dir.join("kubeconfig"));
        Process(command.spawn().unwrap())
    };
    let handler_of_new = |name: &str| {
        let shelf =
            format!("{{apiVersion: example.com/v1, kind: Shelf, metadata: {{name: {name}}}, spec: {{label: l}}}}");
        kubectl.ok_with("create -f -", &format!("---\n{shelf}"));
        kubectl.until(&format!("get shelf {name} -o jsonpath={{.status.create.by}}"), |by| {
            !by.is_empty()
        })
    };
    let first = start("first");
    assert_eq!(handler_of_new("a"), "first");
    server.kill();
    server.again();
    assert_eq!(handler_of_new("b"), "first");

    drop(first);
    kubectl.ok("delete shelf a --wait=false");
    assert!(
        kubectl
            .ok("get shelf a -o jsonpath={.metadata.finalizers}")
            .contains("kopf")
    );
    let _second = start("second");
    assert_eq!(handler_of_new("c"), "second");
    let maps = "get configmaps a a-deleted b --ignore-not-found -o name";
    kubectl.until(maps, |names| names == "configmap/a-deleted\nconfigmap/b\n");
}
