//! Tests of a node's life without root: its port, its deletion, a server at a new address, and a second join.
use harness::test_server::{TIMEOUT, TestServer, sampan};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, File},
    net::{Ipv4Addr, TcpListener},
    os::unix::net::UnixDatagram,
    path::PathBuf,
    process::Child,
};

/// A machine with a data directory. Its process ends with the test.
pub struct Machine {
    pub dir: tempfile::TempDir,
    process: Option<Child>,
}

impl Machine {
    pub fn new() -> Self {
        Machine {
            dir: tempfile::tempdir().unwrap(),
            process: None,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("data").join(name)
    }

    fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).unwrap()
    }

    /// Kills the machine's process, and starts another.
    pub fn spawn(&mut self, args: &str) {
        self.kill();
        let output = File::create(self.dir.path().join("output")).unwrap();
        let mut command = sampan(self.dir.path());
        command.args(args.split_whitespace()).arg("--rootless");
        command.arg("--data-dir").arg(self.path(""));
        let notify = self.dir.path().join("notify");
        command.envs(notify.exists().then_some(("NOTIFY_SOCKET", notify)));
        command.stdout(output.try_clone().unwrap()).stderr(output);
        self.process = Some(command.spawn().unwrap());
    }

    /// As [`Machine::spawn`], and waits until the process is ready.
    #[track_caller]
    pub fn start(&mut self, args: &str) -> String {
        self.spawn(args);
        self.until("is ready on")
    }

    /// Waits until the process has printed a text, and returns its output.
    #[track_caller]
    pub fn until(&mut self, text: &str) -> String {
        test_support::until!(self.process.as_mut().unwrap().try_wait().unwrap().is_some() || self.output().contains(text),
            within TIMEOUT, every 20 ms, "no \"{text}\": {}", self.output());
        let output = self.output();
        assert!(output.contains(text), "no \"{text}\": {output}");
        output
    }

    /// Runs a command beside the machine's process, and checks that it fails for a reason and keeps the machine's identity.
    #[track_caller]
    pub fn refuses(&self, args: &str, reason: &str) {
        let identity = || ["enrolled.json", "node.pem", "server/ca.key"].map(|name| fs::read(self.path(name)).ok());
        let before = identity();
        let mut second = Machine::new();
        std::os::unix::fs::symlink(self.path(""), second.dir.path().join("data")).unwrap();
        second.spawn(args);
        second.until(reason);
        let status = second.process.take().unwrap().wait().unwrap();
        assert_eq!(status.code(), Some(1), "{}", second.output());
        assert!(identity() == before, "{args} has changed the identity");
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.process.as_ref().unwrap()), signal).unwrap();
    }

    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Returns the directory into which a second join has moved the earlier membership.
    fn aside(&self) -> PathBuf {
        let mut all = fs::read_dir(self.path("")).unwrap().flatten();
        let found = all.find(|entry| entry.file_name().to_string_lossy().starts_with("before-rejoin-"));
        found.unwrap().path()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
    }
}

fn address(cluster: &TestServer) -> String {
    let all = cluster.ok("status -o jsonpath={.server}").replace("https://", "");
    all.split(',').next().unwrap().to_owned()
}

pub fn join(cluster: &TestServer, role: &str) -> String {
    let token = cluster.ok(&format!("token create --role {role}"));
    format!("join {} --token {} --role {role}", address(cluster), token.trim())
}

/// Restores a new cluster from a snapshot of another.
fn restored(from: &TestServer) -> TestServer {
    let dir = tempfile::tempdir().unwrap();
    let home = dir.path().display();
    from.ok(&format!("snapshot save {home}/b.snap"));
    from.ok(&format!(
        "snapshot restore {home}/b.snap --data-dir {home}/data --name new"
    ));
    TestServer::with(dir, &["--no-agent"])
}

#[test]
fn the_agent_keeps_its_port_over_restarts() {
    let cluster = TestServer::new();
    // A loopback address of this process alone.
    let ip = Ipv4Addr::from(0x7f80_0000 | std::process::id());
    let query = |node| format!("get node {node} -o jsonpath={{.status.daemonEndpoints.kubeletEndpoint.Port}}");
    let (mut first, mut second) = (Machine::new(), Machine::new());
    let output = first.start(&format!("{} --name n1 --advertise {ip}", join(&cluster, "node")));
    assert_eq!(cluster.ok(&query("n1")), "10250");
    assert!(!output.contains("--agent-port"), "{output}");

    let output = second.start(&format!("{} --name n2 --advertise {ip}", join(&cluster, "node")));
    let other = cluster.ok(&query("n2"));
    let warning = format!("listens on port {other}/TCP, also at later starts, because port 10250 was in use");
    assert!(output.contains(&warning), "{output}");
    second.kill();
    second.refuses("up --agent-port 10250", "Choose another port with --agent-port");
    first.kill();
    let output = second.start("up");
    assert!(output.contains(&warning), "{output}");
    cluster.until("image ls --node n2", |_| true);

    let given = TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap().port();
    first.start(&format!("up --agent-port {given}"));
    cluster.until(&query("n1"), |port| port == given.to_string());
    first.start("up");
    assert!(TcpListener::bind((ip, given)).is_err(), "the flag is saved");
}

#[test]
fn a_deleted_node_stays_away_until_it_joins_again() {
    let cluster = TestServer::new();
    let mut node = Machine::new();
    node.start(&format!("{} --name n1", join(&cluster, "node")));
    cluster.ok("delete node n1");
    let output = node.until("node \"n1\" was deleted");
    assert!(output.contains("--rejoin"), "{output}");
    // The node reports to systemd once it has decided whether to warn.
    let systemd = UnixDatagram::bind(node.dir.path().join("notify")).unwrap();
    systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
    node.spawn("up");
    systemd.recv(&mut [0; 64]).unwrap();
    let output = node.until("node \"n1\" was deleted");
    assert!(!output.contains("no server answers"), "{output}");
    assert_eq!(cluster.ok("get nodes -o name"), "");
    assert!(cluster.refused("token create --node n1").contains("omit --node"));

    node.start(&format!("{} --rejoin", join(&cluster, "node")));
    cluster.ok("image ls --node n1");
    let output = node.start("up --name mistyped");
    assert!(output.contains("keeps its name \"n1\""), "{output}");
    assert_eq!(cluster.ok("get nodes -o name"), "node/n1\n");

    // The agent misses the deletion, and another machine has its name.
    node.signal(Signal::STOP);
    cluster.ok("delete node n1");
    let mut successor = Machine::new();
    successor.start(&format!("{} --name n1", join(&cluster, "node")));
    let endpoints = || cluster.ok("get node n1 -o jsonpath={.status.daemonEndpoints}");
    let before = endpoints();
    node.signal(Signal::CONT);
    node.until("node \"n1\" was deleted");
    assert_eq!(endpoints(), before);
}

#[test]
fn a_stopped_server_and_its_node_both_log_the_delay() {
    let flags = ["--no-agent", "--node-monitor-grace-period", "4"];
    let (mut cluster, mut node) = (TestServer::with(tempfile::tempdir().unwrap(), &flags), Machine::new());
    let log = cluster.dir.path().join("output");
    cluster.stop();
    cluster.again_with(|up| up.stderr(File::create(&log).unwrap()));
    node.start(&format!("{} --name n1", join(&cluster, "node")));
    // The server's check of the nodes creates the Lease.
    cluster.until("get leases -n kube-node-lease", |leases| leases.contains("n1"));

    let server = Pid::from_raw(cluster.pid().cast_signed()).unwrap();
    let warnings = || node.output().matches("a heartbeat has had no answer").count();
    kill_process(server, Signal::STOP).unwrap();
    let before = warnings();
    test_support::until!(warnings() > before, within TIMEOUT, every 20 ms, "{}", node.output());
    kill_process(server, Signal::CONT).unwrap();
    let output = || fs::read_to_string(&log).unwrap();
    test_support::until!(output().contains("silent nodes stay ready longer"), within TIMEOUT, every 20 ms, "{}", output());
}

#[test]
fn a_node_that_has_missed_a_rotation_is_told_how_to_return() {
    let (cluster, mut node) = (TestServer::new(), Machine::new());
    node.start(&format!("{} --name n1", join(&cluster, "node")));
    node.kill();
    cluster.ok("certificate rotate-authority --token-grace 0s --without node/n1,users");
    node.spawn("up");
    node.until("has missed a rotation");
    let token = cluster.ok("token create --node n1");
    node.start(&format!("join {} --token {token} --rejoin", address(&cluster)));
}

#[test]
fn a_server_outlives_the_deletion_of_its_node() {
    let mut server = Machine::new();
    server.start("up --listen 127.0.0.1:0 --name s1");
    let home = server.dir.path().to_owned();
    let run = |args: &str| {
        let output = sampan(&home).args(args.split_whitespace()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    run("delete node s1");
    server.until("registers the node again, unless it has --no-agent");
    assert_eq!(run("get nodes -o name"), "");
    server.refuses("up --server 127.0.0.1:1", "--listen or --advertise");
    let output = server.start("up --name mistyped");
    assert!(output.contains("keeps its name \"s1\""), "{output}");
    assert_eq!(run("get nodes -o name"), "node/s1\n");

    let output = server.until("sets up kubectl");
    let (_, rest) = output.split_once("the Kubernetes API is on https://").unwrap();
    let (kube_api, _) = rest.split_once(": ").unwrap();
    let mut node = Machine::new();
    node.spawn(&format!("join {kube_api} --name n1 --token {}", run("token create")));
    node.until("Kubernetes API: join at that of the server's --listen");
}

#[test]
fn a_node_is_given_the_new_address_of_its_server() {
    let (mut cluster, foreign) = (TestServer::new(), TestServer::new());
    let mut node = Machine::new();
    node.start(&format!("{} --name n1", join(&cluster, "node")));
    node.kill();
    let old = address(&cluster);
    // Each start has another port.
    while address(&cluster) == old {
        cluster.stop();
        cluster.again();
    }
    let new = address(&cluster);
    node.spawn("up");
    let output = node.until("`sampan up --server HOST:PORT`");
    assert!(output.contains(&old) && !output.contains("is ready on"), "{output}");
    node.kill();

    node.refuses(&format!("up -s {}", address(&foreign)), "belongs to another cluster");
    node.refuses(
        &format!("up -s {}", test_support::ports::reserve().unwrap()),
        "keeps its addresses",
    );
    node.refuses(&format!("{} -s {new}", join(&cluster, "node")), "cannot be used");
    node.refuses(&join(&cluster, "node"), "`sampan up --server HOST:PORT`");
    for args in [format!("up -s https://{new}"), "up".to_owned()] {
        let output = node.start(&args);
        assert!(output.contains(&format!("is ready on {new} ")), "{output}");
        cluster.until("image ls --node n1", |_| true);
    }

    // A service that has the flag starts its node also while the server is down.
    cluster.stop();
    node.spawn(&format!("up -s {new}"));
    node.until("The node keeps its pods running");
}

#[test]
fn a_node_joins_a_restored_cluster_only_when_asked_and_after_the_old_one_has_ended() {
    let mut old = TestServer::new();
    let mut node = Machine::new();
    node.start(&format!("{} --name n1", join(&old, "node")));
    old.ok("label node n1 zone=a");
    let new = restored(&old);
    let rejoin = format!("{} --rejoin", join(&new, "node"));
    let empty = Machine::new();
    fs::create_dir(empty.path("")).unwrap();
    empty.refuses(&rejoin, "has no earlier server or node");
    node.refuses(&rejoin, "stop it first");
    node.kill();
    node.refuses(&join(&new, "node"), "add --rejoin");
    node.refuses(&rejoin, "is still node \"n1\" of the cluster that runs at");
    old.stop();
    node.refuses(&rejoin, "`sampan delete node n1`");

    let (start, _) = rejoin.split_once("--token").unwrap();
    let rejoin = format!("{start}--token {} --rejoin", new.ok("token create --node n1").trim());
    node.refuses(&format!("{rejoin} --name n2"), "is for the node \"n1\"");
    let identity = fs::read(node.path("node.pem")).unwrap();
    let output = node.start(&rejoin);
    assert!(output.contains("as node \"n1\""), "it keeps its name: {output}");
    new.until("image ls --node n1", |_| true);
    assert_eq!(new.ok("get nodes -l zone=a -o name"), "node/n1\n");
    assert!(fs::read(node.aside().join("node.pem")).unwrap() == identity);

    fs::create_dir_all(node.path("node/volumes/later")).unwrap();
    fs::write(
        node.path("node/volumes/later/layout.json"),
        r#"{"backing": "directory", "bytes": 1}"#,
    )
    .unwrap();
    let listed = new.run("volume ls");
    assert!(
        listed.err.contains("node/volumes/later, but no PersistentVolume"),
        "{listed:?}"
    );
}

#[test]
fn a_server_that_joins_again_keeps_its_earlier_state_aside() {
    let mut server = Machine::new();
    server.start("up --listen 127.0.0.1:0 --name s1");
    let new = TestServer::new();
    let listen = test_support::ports::reserve().unwrap();
    let as_server = format!("{} --listen {listen} --name s1", join(&new, "server"));
    server.refuses(&format!("{as_server} --rejoin"), "stop it first");
    server.kill();
    server.refuses(&as_server, "already has a cluster of its own");
    server.refuses(&format!("{} --rejoin", join(&new, "node")), "has the state of a server");
    let wrong_token = join(&new, "node").replace("--role node", "--role server");
    server.refuses(
        &format!("{wrong_token} --listen {listen} --rejoin"),
        "is for joining as node",
    );

    let key = fs::read(server.path("server/ca.key")).unwrap();
    server.start(&format!("{as_server} --rejoin"));
    assert_eq!(new.ok("get nodes -o name"), "node/s1\n");
    assert!(fs::read(server.aside().join("server/ca.key")).unwrap() == key);
}
