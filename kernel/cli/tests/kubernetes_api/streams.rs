//! Logs, exec, attach, port-forward and proxy through kubectl, with real containers.
mod kubelet;
mod metrics_reference;
mod proxy;
mod websockets;
mod withdrawal;

use crate::kubernetes_api::clients::{Clients, finish};
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    test_server::{Done, TIMEOUT},
    tools::{busybox, find, have},
};
use serde_json::json;
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpStream},
    os::unix::fs::symlink,
    process::{Child, Command, Stdio},
    sync::mpsc,
};

const IMAGE: &str = "--image=busybox:1 --image-pull-policy=Never";
const POD: &str = "/api/v1/namespaces/default/pods";

/// Serves files on 8080, the request's headers at /cgi-bin/env, and an echo on 7000. Only the pod itself reaches 8081.
const SERVERS: &str = r#"mkdir -p /tmp/www/cgi-bin /tmp/www/dir; cd /tmp/www; echo '<a href="/next">next</a>' > index.html
printf '#!/bin/sh\necho Content-Type: text/plain; echo; env; cat' > cgi-bin/env; busybox chmod +x cgi-bin/env
httpd -p 8080; httpd -p 127.0.0.1:8081; seq 3; exec busybox nc -ll -p 7000 -e cat"#;

/// A program that runs beside the test.
struct Running {
    child: Child,
    lines: mpsc::Receiver<String>,
}

impl Running {
    fn start(mut command: Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = mpsc::channel();
        let output = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        Running { child, lines }
    }

    /// Waits for a line with this text, and returns what follows the text.
    #[track_caller]
    fn after(&self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT).expect(text);
            if let Some((_, rest)) = line.split_once(text) {
                return rest.to_owned();
            }
        }
    }

    fn send(&mut self, line: &str) {
        writeln!(self.child.stdin.as_ref().unwrap(), "{line}").unwrap();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// kubectl, bound to one transport.
#[derive(Clone, Copy)]
struct Kubectl<'a> {
    clients: &'a Clients,
    websockets: bool,
}

impl Kubectl<'_> {
    fn program(self, name: &str) -> Command {
        let mut command = self.clients.command(name);
        for variable in ["KUBECTL_REMOTE_COMMAND_WEBSOCKETS", "KUBECTL_PORT_FORWARD_WEBSOCKETS"] {
            command.env(variable, self.websockets.to_string());
        }
        command
    }

    fn command(self, args: &str) -> Command {
        let mut command = self.program("kubectl");
        command.args(args.split(' '));
        command
    }

    fn script(self, args: &str, script: &str, stdin: &str) -> Done {
        finish(self.command(args).args(["--", "sh", "-c", script]), stdin.as_bytes())
    }
}

#[test]
fn kubectl_works_in_containers() {
    if !have(&["busybox", "script"]) || !is_root() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let Some(clients) = Clients::of(&cluster) else { return };
    let root = cluster.dir.path().join("busybox");
    busybox(&root);
    for tool in ["tar", "test", "ps", "stty", "tty"] {
        symlink("busybox", root.join("bin").join(tool)).unwrap();
    }
    cluster.load_busybox("busybox:1");
    cluster.ok("image load --demo");
    let container =
        |name, script| json!({"name": name, "image": "busybox:1", "command": ["sh", "-c", script], "stdin": true});
    let pod = |name, spec| json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec});
    let mut web = container("web", SERVERS);
    web["ports"] = json!([{"name": "http", "containerPort": 8080}]);
    web["livenessProbe"] = json!({"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 1000});
    let spec =
        json!({"initContainers": [container("init", "true")], "containers": [web], "terminationGracePeriodSeconds": 0});
    clients.post(POD, &pod("web", spec)).is(201);
    let twice = format!("test -e /state/ran || {{ echo first; echo > /state/ran; exit 1; }}; echo second; {SLEEP}");
    let mut twice = container("twice", &twice);
    twice["volumeMounts"] = json!([{"name": "state", "mountPath": "/state"}]);
    let spec = json!({"containers": [container("cat", "exec cat"), twice], "volumes": [{"name": "state", "emptyDir": {}}],
        "terminationGracePeriodSeconds": 0});
    clients.post(POD, &pod("two", spec)).is(201);
    clients.until("logs web -c web", |log| log == "1\n2\n3\n");
    clients.until("logs two -c twice", |log| log == "second\n");

    logs(&clients);
    for websockets in [true, false] {
        let kubectl = Kubectl {
            clients: &clients,
            websockets,
        };
        commands(kubectl);
        terminal(kubectl);
        attaching(kubectl);
        copying(kubectl);
        forwarding(kubectl);
    }
    new_containers(Kubectl {
        clients: &clients,
        websockets: true,
    });
    proxy::check(&clients);
    kubelet::check(&clients);
    websockets::check(&clients);
    withdrawal::check(&cluster, &clients);
    cluster.finish();
}

fn logs(clients: &Clients) {
    assert_eq!(clients.ok("logs web -c web --tail 2"), "2\n3\n");
    assert_eq!(clients.ok("logs web -c web --limit-bytes 3 -f"), "1\n2");
    assert_eq!(clients.ok("logs web -c web --since-time 2999-01-01T00:00:00Z"), "");
    assert!(
        clients
            .ok("logs web -c web --since-time 2001-01-01T00:00:00Z --timestamps")
            .ends_with("Z 3\n")
    );
    assert_eq!(clients.ok("logs two -c twice --previous"), "first\n");
    assert_eq!(clients.get(&format!("{POD}/web/log")).body, "1\n2\n3\n");
    assert_eq!(
        clients.get(&format!("{POD}/two/log")).message(400),
        "a container name must be specified for pod two, choose one of: [cat twice]"
    );
    assert!(
        clients
            .get(&format!("{POD}/web/log?tailLines=-1"))
            .message(422)
            .contains("tailLines")
    );
    assert_eq!(
        clients.get(&format!("{POD}/none/log")).message(404),
        "pods \"none\" not found"
    );
    assert!(
        clients
            .get(&format!("{POD}/web/exec?command=ls&stdout=1"))
            .message(400)
            .contains("Upgrade")
    );
}

/// More than the windows and queues on the way hold.
fn large_text() -> String {
    (0..400_000).map(|number| format!("{number}\n")).collect()
}

fn commands(kubectl: Kubectl<'_>) {
    let done = kubectl.script("exec -q web", "echo out; echo err >&2; exit 7", "");
    assert_eq!(
        (done.code, &*done.out, &*done.err),
        (7, "out\n", "err\ncommand terminated with exit code 7\n")
    );
    // kubectl falls back to SPDY in silence.
    let log = kubectl.script("exec -v=6 web", "true", "").err;
    let upgrade = log
        .lines()
        .find(|line| line.contains("101 Switching Protocols"))
        .unwrap_or_else(|| panic!("{log}"));
    assert_eq!(upgrade.contains("GET"), kubectl.websockets, "{upgrade}");
    let text = large_text();
    let done = kubectl.script("exec -qi web", "cat", &text);
    assert!(
        done.code == 0 && done.out == text,
        "{} bytes: {}",
        done.out.len(),
        done.err
    );
    let missing = finish(&mut kubectl.command("exec web -- nope"), b"");
    assert!(
        missing.code != 0 && missing.err.contains("no such program"),
        "{missing:?}"
    );

    let mut command = kubectl.command("exec -q web -- sh -c");
    command.arg("sleep 701 & echo started; wait");
    let running = Running::start(command);
    running.after("started");
    drop(running);
    kubectl
        .clients
        .until("exec web -- ps", |list| !list.contains("sleep 701"));
}

fn terminal(kubectl: Kubectl<'_>) {
    let inside = r#"until [ "$(stty size)" = "31 99" ]; do sleep 0.05; done; tty; read line; echo got $line; exit 4"#;
    let path = find("kubectl").unwrap();
    let outside = format!(
        "stty rows 31 cols 99; {} exec -qit web -- sh -c '{inside}'; echo ended with $?",
        path.display()
    );
    let mut command = kubectl.program("script");
    command.args(["--quiet", "--command", &outside, "/dev/null"]);
    let mut running = Running::start(command);
    running.after("/dev/pts/");
    running.send("keys");
    running.after("got keys");
    assert_eq!(running.after("ended with ").trim(), "4");
}

fn attaching(kubectl: Kubectl<'_>) {
    let follower = Running::start(kubectl.command("logs two -c cat -f"));
    let mut attached = Running::start(kubectl.command("attach -qi two -c cat"));
    let line = format!("over websockets: {}", kubectl.websockets);
    attached.send(&line);
    attached.after(&line);
    follower.after(&line);
    assert!(
        attached.child.wait().unwrap().success(),
        "the end of the input detaches"
    );
}

fn copying(kubectl: Kubectl<'_>) {
    let (dir, text) = (&kubectl.clients.dir, format!("{}{}", kubectl.websockets, large_text()));
    fs::write(dir.join("sent"), &text).unwrap();
    for args in ["cp sent web:/tmp/copy", "cp web:/tmp/copy received"] {
        let done = finish(&mut kubectl.command(args), b"");
        assert_eq!(done.code, 0, "{done:?}");
    }
    assert!(fs::read_to_string(dir.join("received")).unwrap() == text);
}

fn forwarding(kubectl: Kubectl<'_>) {
    let mut running = Running::start(kubectl.command("port-forward --address 127.0.0.1 web :7000 :8081 :9"));
    let [echo, local, closed] =
        [(); 3].map(|()| running.after("Forwarding from ").split(' ').next().unwrap().to_owned());
    let connect = |address: &str| {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    };
    let (mut idle, text) = (connect(&echo), large_text());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            let mut reads = connect(&echo);
            let (mut writes, text) = (reads.try_clone().unwrap(), &text);
            scope.spawn(move || {
                writes
                    .write_all(text.as_bytes())
                    .and_then(|()| writes.shutdown(Shutdown::Write))
                    .unwrap()
            });
            scope.spawn(move || assert!(std::io::read_to_string(&mut reads).unwrap() == *text));
        }
    });
    assert!(harness::cluster::get(&local).contains("href=\"/next\""));
    idle.write_all(b"x").unwrap();
    idle.read_exact(&mut [0]).unwrap();
    // As with Kubernetes, kubectl ends when it is told that a connection was refused.
    assert_eq!(connect(&closed).read(&mut [0]).unwrap_or_default(), 0);
    assert!(!running.child.wait().unwrap().success());
}

fn new_containers(kubectl: Kubectl<'_>) {
    let done = kubectl.script(
        &format!("run -qi --rm once {IMAGE} --restart=Never"),
        "cat; exit 3",
        "piped\n",
    );
    assert_eq!((done.code, &*done.out), (3, "piped\n"), "{done:?}");
    assert!(kubectl.clients.refused("get pod once", "").contains("NotFound"));
    let mut debugger =
        Running::start(kubectl.command(&format!("debug -qi web {IMAGE} --target=web --profile=baseline")));
    debugger.send("ps");
    debugger.after("nc -ll");
}
