//! Tests of `exec`, `attach`, `cp`, `run` and `debug`, all on one cluster.
mod client;
mod new_containers;

use client::Client;
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    test_server::{Done, TIMEOUT},
    tools::{busybox, have},
};
use rustix::process::Signal;
use serde_json::json;
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::{PermissionsExt, symlink},
    time::Duration,
};

/// Flags of a container with the test's image.
const IMAGE: &str = "--image=busybox:1 --image-pull-policy=Never";

/// Runs `sampan ARGS -- sh -c SCRIPT`.
fn script(cluster: &Cluster, args: &str, script: &str) -> Done {
    let args: Vec<_> = args.split(' ').chain(["--", "sh", "-c", script]).collect();
    cluster.run_with(&args, "", &[])
}

#[track_caller]
fn refused(cluster: &Cluster, args: &str, expected: &str) {
    let error = cluster.refused(args);
    assert!(error.contains(expected), "{args}: {error}");
}

fn auditing(cluster: &Cluster, log: &str) {
    assert_eq!(script(cluster, "exec web -c main", "echo marker&").code, 0);
    let uri = "/api/v1/namespaces/default/pods/web/exec?container=main&command=sh&command=-c&command=echo+marker%26";
    let text = test_support::until!(let text = fs::read_to_string(log).unwrap(); text.matches(uri).count() == 2,
        within Duration::from_secs(60), every 20 ms, "the command is missing: {text}");
    let lines = text.lines().filter(|line| line.contains(uri));
    let events = Vec::from_iter(lines.map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()));
    let stages = Vec::from_iter(events.iter().map(|event| json!([event["stage"], event["requestURI"]])));
    let expected = [
        ["ResponseStarted", uri],
        ["ResponseComplete", "/sampan.v1.Runtime/Exec"],
    ];
    assert_eq!(json!(stages), json!(expected));
}

#[test]
fn users_work_in_containers() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let audit_log = dir.path().join("audit.log").display().to_string();
    let mut cluster = Cluster::start(dir, &["--audit-log", &audit_log]);
    let root = cluster.dir.path().join("busybox");
    busybox(&root);
    for tool in ["tar", "test", "ps", "stty", "tty", "id"] {
        symlink("busybox", root.join("bin").join(tool)).unwrap();
    }
    cluster.load_busybox("busybox:1");
    let containers = json!([
        {"name": "main", "image": "busybox:1", "command": ["sh", "-c", SLEEP], "env": [{"name": "A", "value": "a"}]},
        {"name": "shell", "image": "busybox:1", "stdin": true, "tty": true, "securityContext": {"runAsUser": 7}},
        {"name": "cat", "image": "busybox:1", "command": ["cat"], "stdin": true},
    ]);
    let metadata = json!({"name": "web", "labels": {"app": "web"}});
    let spec = json!({"containers": containers, "terminationGracePeriodSeconds": 0});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
    assert_eq!(cluster.feed("apply -f -", &pod.to_string()).err, "");
    cluster.ok("wait pod/web --for=condition=Ready --timeout=60s");

    commands(&cluster);
    auditing(&cluster, &audit_log);
    signals(&cluster);
    terminals(&cluster);
    attaching(&cluster);
    copying(&cluster);
    interrupted_upload(&cluster);
    stalled_connections(&cluster);
    new_containers::run(&cluster);
    new_containers::ephemeral(&mut cluster);
    new_containers::copies_and_nodes(&cluster);
    new_containers::wasm(&cluster);
    cluster.finish();
}

fn commands(cluster: &Cluster) {
    let done = script(cluster, "exec web", "cat; echo $A; echo wrong >&2; exit 7");
    let err = "Defaulted container \"main\" out of: main, shell, cat\nwrong\ncommand terminated with exit code 7\n";
    assert_eq!((done.code, &*done.out, &*done.err), (7, "a\n", err));
    assert_eq!(script(cluster, "exec web", "kill -9 $$").code, 137);
    assert_eq!(
        cluster.feed("exec -i web -c shell -- cat /dev/stdin", "text").out,
        "text"
    );
    // A process in the background keeps the output open.
    assert_eq!(script(cluster, "exec web", "sleep 900 & echo left").out, "left\n");
    client::echoes(cluster, "exec -qi web -- cat");
    refused(cluster, "exec web -- nope", "no such program in PATH");
    refused(cluster, "exec web ls", "exec [POD] -- [COMMAND]");
    refused(cluster, "exec web -c nope -- ls", "it has main, shell, cat");
}

/// Signals and the end of the client arrive although the command reads none of its endless input.
fn signals(cluster: &Cluster) {
    let start = |script| Client::with_endless_input(cluster, &["exec", "-qi", "web", "--", "sh", "-c", script]);
    let mut client = start("trap 'exit 5' TERM; sleep 701 & echo ready; wait");
    client.expect("ready");
    let mut deaf = start("trap '' HUP; sleep 702 & echo ready; wait");
    deaf.expect("ready");
    cluster.until("exec web -- ps", |list| list.contains("sleep 702"));
    deaf.signal(Signal::KILL);
    client.signal(Signal::TERM);
    assert_eq!(client.exit_code(), 5);
    cluster.until("exec web -- ps", |list| !list.contains("sleep 70"));
}

/// Forwarded connections that nobody reads, in both directions, leave room for others on the connections to server and node.
fn stalled_connections(cluster: &Cluster) {
    let servers = "busybox nc -ll -p 7001 -e cat & until echo up | busybox nc 127.0.0.1 7001; do sleep 0.1; done; wait";
    let mut servers = Client::with_endless_input(cluster, &["exec", "-q", "web", "--", "sh", "-c", servers]);
    servers.expect("up");
    let reserved = test_support::ports::reserve().unwrap();
    let port = reserved.port();
    let mut forward = Client::on_terminal(cluster, &format!("port-forward --address 127.0.0.1 web {port}:7001"));
    forward.expect("Forwarding from");

    let connect = || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(b"x").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    };
    let _stalled = [(); 2].map(|()| {
        let mut stream = connect();
        stream.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
        let chunk = vec![0; 1 << 20];
        assert!(
            (0..256).any(|_| stream.write_all(&chunk).is_err()),
            "the way holds 256 MiB"
        );
        stream
    });
    connect();
    assert_eq!(cluster.feed("exec -qi web -- cat", "text").out, "text");
}

fn terminals(cluster: &Cluster) {
    let mut client = Client::on_terminal(cluster, "exec -it web -c shell -- sh");
    client.expect("$ ");
    client.send("echo $(tty) $TERM $(stty size) $(id -u) >$(tty)\n");
    client.expect("/dev/pts/1 xterm 24 80 7");
    client.send("while [ \"$(stty size)\" = '24 80' ]; do sleep 0.05; done; sh -c 'stty size; exec cat'\n");
    client.resize(50, 132);
    client.expect("50 132");
    client.send("\x03");
    client.expect("$ ");
    client.send("exit $?\n");
    assert_eq!(client.exit_code(), 130);
    assert!(client.has_line_editing(), "the terminal is still raw");
    assert!(cluster.run("exec -it web -- true").err.contains("Unable to use a TTY"));
}

fn attaching(cluster: &Cluster) {
    let mut client = Client::on_terminal(cluster, "attach -it web -c shell");
    client.send("CODE=9; stty size\n");
    client.expect("24 80");
    client.send("\x10\x11");
    client.expect("resume using 'sampan attach web -c shell");
    assert_eq!(client.exit_code(), 0);
    assert!(cluster.ok("logs web -c shell").contains("24 80"));
    let mut client = Client::on_terminal(cluster, "attach -it web -c shell");
    client.send("exit $CODE\n");
    assert_eq!(client.exit_code(), 9);

    // Without `stdinOnce` the input outlasts its clients.
    for line in ["one\n", "two\n"] {
        assert_eq!(cluster.feed("attach -i web -c cat", line).code, 0);
    }
    cluster.until("logs web -c cat", |log| log == "one\ntwo\n");
    refused(cluster, "attach -i web -c main", "set stdin: true");
}

fn copying(cluster: &Cluster) {
    let (home, long) = (cluster.dir.path(), "n".repeat(150));
    fs::create_dir_all(home.join("site/empty")).unwrap();
    let file = cluster.file(&format!("site/{long}"), "content");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o700)).unwrap();
    symlink("/etc", home.join("site/link")).unwrap();
    let at = home.display();
    cluster.ok(&format!("cp {at}/site web:/tmp"));
    cluster.ok(&format!("cp {file} default/web:tmp/site/-renamed --no-preserve"));
    let done = cluster.run(&format!("cp web:/tmp/site {at}/back"));
    assert!(
        done.code == 0 && done.err.contains("skipping \"site/link\""),
        "{done:?}"
    );
    assert!(home.join("back/empty").is_dir() && !home.join("back/link").exists());
    assert_eq!(
        home.join("back").join(long).metadata().unwrap().permissions().mode() & 0o777,
        0o700
    );
    cluster.ok(&format!("cp web:/tmp/site/-renamed {at}/single"));
    assert_eq!(fs::read_to_string(home.join("single")).unwrap(), "content");
    refused(cluster, &format!("cp web:/nope {at}/nope"), "No such file");
    refused(cluster, &format!("cp {file} web:/nope/file"), "No such file");
    assert!(!home.join("nope").exists());
    let named = "cannot copy /tmp/typo from container main of pod default/web";
    refused(cluster, &format!("cp web:/tmp/typo {at}/nope"), named);
}

/// Replaces the container's `tar` with one that never finishes, so that the signal cannot come too late.
fn interrupted_upload(cluster: &Cluster) {
    let stall = r"busybox rm /bin/tar && busybox printf '#!/bin/sh\necho unpacking; exec sleep 900\n' >/bin/tar && busybox chmod +x /bin/tar";
    assert_eq!(script(cluster, "exec web", stall).code, 0);

    let file = cluster.file("upload", "new");
    let mut client = Client::on_terminal(cluster, &format!("cp {file} web:/tmp/db"));
    client.expect("unpacking");
    client.signal(Signal::TERM);
    client.expect("the copy to /tmp/db in container main of pod default/web is incomplete: partial files");
    assert_eq!(client.exit_code(), 143);
}
