//! Tests of when `port-forward` ends.
use harness::test_server::{TestServer, sampan};
use std::{
    io::{BufRead, BufReader, ErrorKind, Read},
    net::TcpStream,
    process::Stdio,
};

const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: p}\nspec: {containers: [{name: a, image: a}]}\n";

const READER: &str = "apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader}
rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: reader}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: bob}]
";

#[test]
fn a_user_without_the_right_is_refused_at_once() {
    let stage = TestServer::new();
    stage.feed("create -f -", POD);
    stage.feed("create -f -", READER);

    let refused = stage.refused("--as bob port-forward p :80");
    assert!(refused.contains("portforward"), "{refused}");
}

#[test]
fn a_connection_to_a_deleted_pod_is_reset_and_ends_the_command() {
    let stage = TestServer::new();
    stage.feed("create -f -", POD);
    let mut child = sampan(stage.dir.path())
        .args(["port-forward", "p", ":80", "--address", "127.0.0.1"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = lines.next().unwrap().unwrap();
    stage.ok("delete pod p --force --grace-period=0");

    let address = line.split(' ').nth(2).unwrap();
    let read = TcpStream::connect(address).and_then(|mut stream| stream.read(&mut [0]));
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionReset);
}
