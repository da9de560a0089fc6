//! Tests of servers that start with lost or damaged files.
use crate::commands::node_lifecycle::{Machine, join};
use harness::test_server::{TIMEOUT, TestServer, sampan};
use std::fs;

#[test]
fn a_server_that_has_lost_its_data_founds_no_cluster() {
    let (cluster, mut server) = (TestServer::new(), Machine::new());
    let listen = test_support::ports::reserve().unwrap();
    let up = format!("up --no-agent --listen {listen}");
    server.start(&format!(
        "{} --no-agent --listen {listen} --name s2 --learner",
        join(&cluster, "server")
    ));
    // It is recorded before the message that the server is ready.
    assert!(server.path("first-start").exists());
    server.kill();
    fs::rename(server.path(""), server.dir.path().join("away")).unwrap();
    server.spawn(&up);
    server.until("this machine is server \"s2\" of the cluster that runs at");
    cluster.ok("certificate revoke admin --force");
    test_support::until!(cluster.run("get ns").code == 1, within TIMEOUT, every 20 ms, "the revocation has no effect");
    server.spawn(&up);
    server.until("refuses the context's certificate");

    let mut founder = Machine::new();
    founder.start(&up);
    founder.kill();
    fs::remove_dir_all(founder.path("server")).unwrap();
    founder.spawn(&up);
    let output = founder.until("this machine belongs to a cluster");
    assert!(output.contains("`sampan member remove NAME`"), "{output}");
    fs::remove_file(founder.path("first-start")).unwrap();
    founder.start(&up);
}

#[test]
fn a_repaired_server_restores_its_id_and_refuses_a_changed_authority() {
    let (cluster, mut server) = (TestServer::new(), Machine::new());
    let listen = test_support::ports::reserve().unwrap();
    server.start(&format!(
        "{} --no-agent --listen {listen} --name s2 --learner",
        join(&cluster, "server")
    ));
    server.kill();
    fs::remove_dir_all(server.path("server/snap")).unwrap();
    assert!(server.start("up --no-agent").contains("repaired from server"));
    let (file, members) = (server.path("server/member-id"), server.path("server/members.json"));
    let id: u64 = fs::read_to_string(&file).unwrap().parse().unwrap();
    test_support::until!(fs::read_to_string(&members).unwrap().contains("\"own\""),
        within TIMEOUT, every 20 ms, "the id has no second copy");
    for changed in [Some((id ^ 1).to_string()), Some("x".to_owned()), None] {
        server.kill();
        changed
            .map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text))
            .unwrap();
        assert!(server.start("up --no-agent").contains("id was missing or damaged"));
        assert_eq!(fs::read_to_string(&file).unwrap(), id.to_string());
    }
    server.kill();
    let mut certificate = fs::read_to_string(server.path("server/ca.crt")).unwrap();
    // The serial number begins here.
    let at = certificate.find('\n').unwrap() + 26;
    certificate.replace_range(at..=at, if &certificate[at..=at] == "A" { "B" } else { "A" });
    fs::write(server.path("server/ca.crt"), certificate).unwrap();
    server.refuses(
        "up --no-agent",
        "ca.crt cannot be used (it has changed since it was signed)",
    );
}

#[test]
fn the_only_server_reports_a_lost_watermark_and_repeats_no_revision() {
    let mut server = Machine::new();
    let up = "up --no-agent --listen 127.0.0.1:0";
    let home = server.dir.path().to_owned();
    let create = |name: &str| -> u64 {
        assert!(
            sampan(&home)
                .args(["create", "namespace", name])
                .output()
                .unwrap()
                .status
                .success()
        );
        let args = ["get", "namespace", name, "-o", "jsonpath={.metadata.resourceVersion}"];
        let output = sampan(&home).args(args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().parse().unwrap()
    };
    assert!(!server.start(up).contains("watermark"));
    let mut used = create("first");
    test_support::until!(server.path("server/members.json").exists(), within TIMEOUT, every 20 ms, "no members are recorded");
    for name in ["changed", "removed"] {
        server.kill();
        let file = server.path("server/watermark");
        if name == "changed" {
            fs::write(file, [9; 40])
        } else {
            fs::remove_file(file)
        }
        .unwrap();
        assert!(server.start(up).contains("watermark is missing or damaged"));
        let revision = create(name);
        assert!(revision > used + 1_000_000_000, "{revision} after {used}");
        used = revision;
    }
    assert!(!server.start(up).contains("watermark"));
    assert!(
        sampan(&home)
            .args(["get", "namespace", "first"])
            .output()
            .unwrap()
            .status
            .success()
    );
}

#[test]
fn a_server_needs_its_rotated_key_file() {
    let mut server = Machine::new();
    let (home, up) = (server.dir.path().to_owned(), "up --no-agent --listen 127.0.0.1:0");
    let run = |line: &str| {
        let output = sampan(&home).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let with_key = format!("{up} --encryption-key-file {}/key", home.display());
    server.start(&with_key);
    let (before, rotated) = (run("secrets-encrypt status"), run("secrets-encrypt rotate-keys"));
    assert!(before.contains("Encrypted") && rotated != before, "{before}{rotated}");
    assert!(run("token rotate-key --grace 0s").contains("signs the tokens"));
    server.kill();
    server.refuses(&format!("{up} --unset encryption-key-file"), "--encryption-key-file");
    assert!(home.join("snapshot.key").exists() && !server.path("snapshot.key").exists());
    run(&format!("certificate renew --data-dir {}", server.path("").display()));
    server.start(up);
    assert_eq!(run("secrets-encrypt status"), rotated);
}
