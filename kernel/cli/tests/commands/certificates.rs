//! Tests of `certificate`: listing, renewing, and the errors when a certificate is not accepted.
use harness::test_server::{TIMEOUT, TestServer, sampan};
use sampan_auth::pki::Authority;
use sampan_server::{Lifetimes, enroll::node_file};
use sampan_session::contexts::Contexts;
use sampan_tls::{Certificate, files::write_pair};
use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::{Duration, Instant},
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn contexts(stage: &TestServer) -> PathBuf {
    stage.dir.path().join("config")
}

/// Opens the cluster's authority with another lifetime of certificates.
fn authority(stage: &TestServer, life: Duration) -> Authority {
    let lifetimes = Lifetimes {
        server: life,
        node: life,
        client: life,
    };
    let server = stage.dir.path().join("data/server");
    Authority::open(&server, "sampan").unwrap().with_lifetimes(lifetimes)
}

/// Replaces the context's certificate with one of that lifetime.
fn live(stage: &TestServer, life: Duration) {
    let pair = authority(stage, life).issue_admin().unwrap();
    let mut contexts = Contexts::load(&self::contexts(stage)).unwrap();
    contexts.replace_identity("sampan", &pair).unwrap();
    contexts.save(&self::contexts(stage)).unwrap();
}

fn own(stage: &TestServer) -> Certificate {
    let access = Contexts::load(&contexts(stage)).unwrap().access(None).unwrap();
    Certificate::of_pem(&access.cert_pem).unwrap()
}

#[test]
fn certificates_are_listed_shown_and_renewed() {
    let stage = TestServer::new();
    let list: Value = serde_json::from_str(&stage.ok("certificate list -o json")).unwrap();
    let roles: Vec<&Value> = list["certificates"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| &one["role"])
        .collect();
    assert_eq!(roles, ["authority", "server", "context"], "{list}");
    assert_eq!(list["certificates"][2]["subject"]["groups"][0], "system:masters");
    let text = stage.ok("certificate list");
    assert!(
        text.contains("RENEWS IN") && text.contains("by hand") && text.contains("never"),
        "{text}"
    );
    assert!(stage.ok("cert list -o wide").contains("servers.sampan"));

    let before = own(&stage);
    let page = stage.ok("certificate show");
    assert!(
        page.contains("User:") && page.contains(&before.fingerprint) && page.contains("ECDSA P-256"),
        "{page}"
    );
    assert_eq!(stage.ok("certificate show -o jsonpath={.serial}"), before.serial);

    let output = stage.ok("certificate renew");
    let after = own(&stage);
    assert!(
        output.contains("\"admin\" was renewed") && output.contains(&after.not_after.to_string()),
        "{output}"
    );
    assert_eq!((&after.user, &after.groups), (&before.user, &before.groups));
    assert_ne!(after.fingerprint, before.fingerprint);
    stage.ok("get namespaces");

    let name = list["certificates"][1]["name"].as_str().unwrap();
    let output = stage.ok(&format!("certificate renew server/{name}"));
    assert!(output.contains(&format!("server \"{name}\"")), "{output}");
    let now: Value = serde_json::from_str(&stage.ok("certificate list -o json")).unwrap();
    assert_ne!(now["certificates"][1]["serial"], list["certificates"][1]["serial"]);
    let error = stage.refused("certificate renew server/none");
    assert!(error.contains("no server \"none\"") && error.contains(name), "{error}");
    assert!(stage.refused("certificate renew node/none").contains("not found"));
}

#[test]
fn expiring_and_expired_certificates_are_reported() {
    let stage = TestServer::new();
    assert_eq!(stage.run("get namespaces").err, "");
    live(&stage, DAY * 29);
    let done = stage.run("get namespaces");
    assert_eq!((done.code, done.err.lines().count()), (0, 1), "{done:?}");
    assert!(done.err.contains("`sampan certificate renew`"), "{done:?}");
    stage.ok("certificate renew");
    assert_eq!(stage.run("get namespaces").err, "");

    live(&stage, Duration::ZERO);
    std::thread::sleep(Duration::from_millis(1100));
    let until = own(&stage).not_after.to_string();
    for command in ["get namespaces", "certificate renew"] {
        let error = stage.refused(command);
        for words in [
            "context \"sampan\"",
            "user \"admin\"",
            &until,
            "has expired",
            "renew --data-dir",
        ] {
            assert!(error.contains(words), "{words}: {error}");
        }
    }
    let data = stage.dir.path().join("data").display().to_string();
    stage.ok(&format!("certificate renew --data-dir {data}"));
    stage.ok("get namespaces");
}

#[test]
fn another_clusters_certificate_is_named() {
    let (stage, other) = (TestServer::new(), TestServer::new());
    let load = |stage: &TestServer| Contexts::load(&contexts(stage)).unwrap();
    let (mut own, foreign) = (load(&stage), load(&other).access(None).unwrap());
    let here = own.access(None).unwrap();
    // The context trusts this cluster, and has the client certificate of the other.
    let mut mixed = here.clone();
    (mixed.cert_pem, mixed.key_pem) = (foreign.cert_pem.clone(), foreign.key_pem.clone());
    own.put(&mixed);
    own.save(&contexts(&stage)).unwrap();
    let error = stage.refused("get namespaces");
    assert!(
        error.contains("does not accept the certificate") && error.contains("another cluster"),
        "{error}"
    );
    // The context's certificate is right, and the server is one of the other cluster.
    own.put(&here);
    own.save(&contexts(&stage)).unwrap();
    let error = stage.refused(&format!("get namespaces --server {}", foreign.server));
    assert!(
        error.contains("is not trusted") && error.contains("another authority"),
        "{error}"
    );
    assert!(
        error.contains("was not the one") || error.contains("is not the one"),
        "{error}"
    );
    let data = other.dir.path().join("data").display().to_string();
    let error = stage.refused(&format!("certificate renew --data-dir {data}"));
    assert!(error.contains("another cluster"), "{error}");
}

/// A node's process, which ends with the test.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Node {
    fn start(home: &Path, data: &Path, args: &str) -> Self {
        let mut command = sampan(home);
        command.args(args.split_whitespace()).arg("--data-dir").arg(data);
        command.args(["--rootless", "--name", "n1"]);
        Node(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
    }

    /// Reads output until it contains a text.
    fn until(stream: impl std::io::Read, wanted: &str) -> String {
        let (end, mut output) = (Instant::now() + TIMEOUT, String::new());
        for line in BufReader::new(stream).lines() {
            output.push_str(&line.unwrap());
            output.push('\n');
            if output.contains(wanted) {
                return output;
            }
            assert!(Instant::now() < end, "it does not print \"{wanted}\": {output}");
        }
        panic!("it ended without \"{wanted}\": {output}");
    }

    fn until_ready(&mut self) {
        Node::until(self.0.stdout.take().unwrap(), "is ready on");
    }
}

/// Returns the serial number of the node in the output of `certificate list`.
fn node_serial(text: &str) -> Value {
    let list: Value = serde_json::from_str(text).unwrap();
    let all = list["certificates"].as_array().unwrap();
    all.iter().find(|one| one["role"] == "node").unwrap()["serial"].clone()
}

#[test]
fn a_node_with_an_expired_certificate_can_join_again() {
    let stage = TestServer::new();
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let server = stage.ok("status -o jsonpath={.server}");
    let join_with = |command: &str| {
        let token = stage.ok(command);
        format!(
            "join {} --token {}",
            server.trim_start_matches("https://"),
            token.trim()
        )
    };
    let join = || join_with("token create");
    let mut node = Node::start(home.path(), &data, &join());
    node.until_ready();
    let listed = stage.until("certificate list -o json", |text| text.contains("system:node:n1"));
    let output = stage.ok("certificate renew node/n1");
    assert!(output.contains("node \"n1\""), "{output}");
    let renewed = stage.ok("certificate list -o json");
    assert_ne!(node_serial(&renewed), node_serial(&listed));
    let kept = Certificate::of_pem(&fs::read_to_string(node_file(&data)).unwrap()).unwrap();
    assert_eq!(
        node_serial(&renewed),
        kept.serial,
        "the node uses the certificate on its disk"
    );
    stage.ok("label node n1 zone=a");
    stage.ok("taint node n1 own=yes:NoSchedule");
    let other = home.path().join("other");
    let refuses = |data: &Path, line: &str, words: &str| {
        let mut machine = Node::start(home.path(), data, line);
        Node::until(machine.0.stderr.take().unwrap(), words);
    };
    refuses(
        &other,
        &join_with("token create --node n1"),
        "is running on another machine",
    );
    drop(node);
    refuses(&other, &join(), "is in the cluster already");
    // A node with a valid certificate refuses to join again.
    refuses(&data, &join(), "already belongs to node");

    let over = authority(&stage, Duration::ZERO).issue_node("n1", &[]).unwrap();
    write_pair(&node_file(&data), &over).unwrap();
    std::thread::sleep(Duration::from_millis(1100));
    let mut node = Node::start(home.path(), &data, "up");
    let until = Certificate::of_pem(&over.cert_pem).unwrap().not_after;
    let output = Node::until(node.0.stderr.take().unwrap(), "expired at");
    for words in ["node \"n1\"", &until.to_string(), "sampan token create", "sampan join"] {
        assert!(output.contains(words), "{words}: {output}");
    }
    drop(node);
    let mut node = Node::start(home.path(), &data, &join());
    node.until_ready();
    stage.until("get nodes", |text| text.contains("n1") && !text.contains("NotReady"));
    assert!(stage.ok("get nodes -l zone=a -o jsonpath={..taints}").contains("own"));
    drop(node);
    // The join has revoked the certificate that it was made with.
    write_pair(&node_file(&data), &over).unwrap();
    refuses(&data, &join(), "is in the cluster already");
}
