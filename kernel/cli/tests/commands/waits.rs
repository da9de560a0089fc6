//! Commands that wait say why they still do, on stderr and in their errors.
use super::draining::{create_running_pod, node};
use harness::test_server::{TIMEOUT, TestServer, sampan};
use std::{fs, process::Stdio};

/// Checks that a command fails, and that its error has each text.
#[track_caller]
fn times_out(server: &TestServer, args: &str, texts: &[&str]) {
    let has_all = |err: &str| {
        let error = err.split_once("timed out").unwrap_or_default().1;
        texts.iter().all(|text| error.contains(text))
    };
    test_support::until!(let err = server.refused(args); has_all(&err), within TIMEOUT, every 50 ms, "{args}: {err}");
}

#[test]
fn a_user_of_one_namespace_learns_why_a_pod_does_not_start() {
    let server = TestServer::new();
    server.ok("create role viewer --verb=get,list,watch --resource=pods,deployments,events");
    server.ok("create rolebinding anna --role=viewer --user=anna");
    server.ok("create deployment web --image=a:1");
    server.ok("create deployment other --image=a:1");

    let cause = "Problem: Deployment default/web: Unavailable: 0 of 1 pods are ready; Unschedulable";
    let wait = "wait deploy/web --for=condition=Available --as=anna";
    times_out(&server, &format!("{wait} --timeout=10ms"), &[cause]);
    times_out(&server, "rollout status deploy/web --timeout=10ms", &[cause]);
    let exec = "exec deploy/web --pod-running-timeout=10ms -- true";
    times_out(&server, exec, &["Problem: Pod default/web-", "Unschedulable"]);

    let path = server.dir.path().join("stderr");
    let mut command = sampan(server.dir.path());
    command.args(wait.split(' ')).arg("--timeout=5m").stdout(Stdio::piped());
    let waiting = command.stderr(fs::File::create(&path).unwrap()).spawn().unwrap();
    let printed = || fs::read_to_string(&path).unwrap();
    test_support::until!(printed().contains(cause), within TIMEOUT, every 50 ms, "{}", printed());

    server.ok("scale deploy/web --replicas=0");
    let done = waiting.wait_with_output().unwrap();
    assert_eq!(done.stdout, b"deployment.apps/web condition met\n");
    assert!(!printed().contains("other"), "{}", printed());
}

#[test]
fn a_deletion_names_what_holds_its_object() {
    let server = TestServer::new();
    let objects = "{apiVersion: v1, kind: ConfigMap, metadata: {name: held, finalizers: [example.com/keep]}}\n---\n\
        {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, \
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}";
    server.ok(&format!("apply -f {}", server.file("held.yaml", objects)));
    times_out(
        &server,
        "delete cm/held --timeout=10ms",
        &["waits for example.com/keep"],
    );
    let bound = "wait pvc/data --for=jsonpath={.status.phase}=Bound --timeout=0";
    times_out(&server, bound, &["once a pod uses it"]);

    // No agent ends the pods of this node.
    server.feed("create -f -", "{apiVersion: v1, kind: Node, metadata: {name: dead}}");
    let spec = r#"{"spec":{"nodeName":"dead","volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"data"}}]}}"#;
    server.ok(&format!("run user --image=a:1 --overrides={spec}"));
    times_out(&server, "delete pvc/data --timeout=10ms", &["the pod user uses it"]);
    let texts = ["Pod default/user: Terminating", "Node dead: NotReady"];
    times_out(&server, "delete pod/user --timeout=10ms", &texts);
}

#[test]
fn a_drain_names_the_pod_that_stays() {
    let server = TestServer::new();
    node(&server, "n1");
    create_running_pod(&server, "a", "n1");
    server.ok(r#"patch pod a -p {"metadata":{"finalizers":["example.com/keep"]}}"#);
    let cause = "Pod default/a: Terminating: its deletion waits for example.com/keep";
    times_out(&server, "drain n1 --force --timeout=500ms", &[cause]);
}
