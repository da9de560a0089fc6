//! Tests of `up` and `join`: shutdown, restart, and refused starts.
use harness::test_server::{TestServer, sampan, up};
use std::{
    io::{BufRead, BufReader},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Stdio,
};

#[test]
fn a_restarted_cluster_has_its_objects() {
    let mut stage = TestServer::new();
    stage.ok("create configmap kept --from-literal=a=1");
    let mode = |path: &str| {
        std::fs::metadata(stage.dir.path().join(path))
            .unwrap()
            .permissions()
            .mode()
            & 0o777
    };
    assert_eq!((mode("config"), mode("data")), (0o600, 0o700));
    assert_eq!(stage.stop(), 0);
    let refused = stage.refused("get cm --request-timeout=2s");
    assert!(
        refused.contains("was refused") && refused.contains("sampan up"),
        "{refused}"
    );
    stage.again();
    assert_eq!(
        stage.ok("get cm --field-selector metadata.name!=kube-root-ca.crt -o name"),
        "configmap/kept\n"
    );
}

#[test]
fn a_protection_holds_until_a_flag_ends_it() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("audit.log");
    let flags = [
        "--no-agent",
        "--snapshot-every=1h",
        "--audit-log",
        log.to_str().unwrap(),
    ];
    let mut stage = TestServer::with(dir, &flags);

    for (flags, is_protected) in [
        ("", true),
        ("--unset=audit-log --snapshot-every=off", false),
        ("", false),
    ] {
        stage.kill();
        let _ = std::fs::remove_file(&log);
        stage.args = flags.split_whitespace().map(str::to_owned).collect();
        stage.again();

        let status = stage.ok("status");
        let backup = if is_protected {
            "every 60m"
        } else {
            "no server takes snapshots"
        };
        assert!(status.contains(backup), "{flags}: {status}");
        assert_eq!(log.exists(), is_protected, "{flags}");
        assert_eq!(stage.ok("get nodes -o name"), "");
    }
}

/// Starts a cluster with these flags, kills it, and returns the message that it was ready.
fn ready_message(dir: &Path, flags: &[&str]) -> String {
    let mut command = sampan(dir);
    command.args(["up", "--no-agent", "--data-dir"]).arg(dir.join("data"));
    let mut up = command.args(flags).stdout(Stdio::piped()).spawn().unwrap();
    let first = BufReader::new(up.stdout.take().unwrap()).lines().next();
    up.kill().unwrap();
    up.wait().unwrap();
    first.expect("it prints that it is ready").unwrap()
}

#[test]
fn a_start_without_flags_uses_those_of_the_last_start() {
    let dir = tempfile::tempdir().unwrap();
    let free = || test_support::ports::reserve().unwrap().to_string();
    let (first, second) = (free(), free());
    let (first, second) = (first.as_str(), second.as_str());
    for (flags, expected) in [
        (vec!["--listen", first, "--cluster-name", "lab"], first),
        (vec![], first),
        (vec!["--listen", second], second),
        (vec![], second),
    ] {
        let message = ready_message(dir.path(), &flags);
        let expected = format!("cluster \"lab\" is ready on https://{expected} ");
        assert!(message.contains(&expected), "{flags:?}: {message}");
    }
}

#[test]
fn a_warning_to_a_closed_pipe_does_not_end_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = up(dir.path())
        .arg("--force-new-cluster")
        .stderr(writer)
        .output()
        .unwrap();
    // It fails after the warning, because there is no cluster yet.
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn a_second_cluster_in_the_same_directory_is_refused() {
    let stage = TestServer::new();
    let second = up(stage.dir.path()).output().unwrap();
    assert_eq!(second.status.code(), Some(1), "{second:?}");
    let words = String::from_utf8(second.stderr).unwrap();
    assert!(words.starts_with("error: the control plane cannot start: "), "{words}");
    assert_eq!(
        stage.ok("get cm --field-selector metadata.name!=kube-root-ca.crt -o name"),
        ""
    );
}

#[test]
fn a_port_in_use_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let mut command = sampan(dir.path());
    command
        .args(["up", "--no-agent", "--listen", &address, "--data-dir"])
        .arg(dir.path().join("data"));
    let output = command.output().unwrap();
    let words = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{words}");
    assert!(words.contains(&address) && words.contains("--listen"), "{words}");
}

#[test]
fn a_machine_joins_as_a_node() {
    let stage = TestServer::new();
    let token = stage.ok("token create");
    let server = stage.ok("status -o jsonpath={.server}");
    let dir = tempfile::tempdir().unwrap();
    let mut node = sampan(dir.path())
        .args(["join", server.trim_start_matches("https://"), "--token", token.trim()])
        .args(["--rootless", "--name", "joined", "--data-dir"])
        .arg(dir.path().join("data"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
    let output: Vec<String> = lines.by_ref().take(2).map_while(Result::ok).collect();
    let runs = node.try_wait().unwrap().is_none();
    let _ = node.kill();
    node.wait().unwrap();
    assert!(
        output.len() == 2 && output[0].contains("as node \"joined\""),
        "{output:?}"
    );
    assert!(output[1].contains("is ready on") && runs, "{output:?}");
    let node = stage.ok("get node joined --no-headers");
    assert_eq!(
        node.split_whitespace().nth(2),
        Some("<none>"),
        "it is not a server: {node}"
    );
    assert!(node.contains("Ready"), "{node}");
}
