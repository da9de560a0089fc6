//! Backs up PostgreSQL under writes with restic, destroys the cluster with its disks, and restores it as the manual says.
use crate::single_node::database::{MANIFEST, address, psql, stored_rows};
use harness::{
    cluster::{Cluster, is_root},
    registry::{Registry, TOOLS, run},
    s3::S3,
    tools::have,
};
use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::Stdio,
};
use test_support::programs::command;

const S3_ADDRESS: &str = "192.0.2.10";
const KEY: &str = "0123456789abcdef0123456789abcdef";

struct Outside {
    registry: Registry,
    s3: S3,
    dir: tempfile::TempDir,
}

impl Outside {
    fn cluster(&self) -> Cluster {
        Cluster::start(
            tempfile::tempdir().unwrap(),
            &["--insecure-registry", &self.registry.host],
        )
    }

    fn flags(&self, key: &str, login: &str) -> String {
        let (endpoint, dir, registry) = (&self.s3.endpoint, self.dir.path().display(), &self.registry.host);
        format!("-r s3:{endpoint}/backups --key-file {dir}/{key} --env-file {dir}/{login} --image {registry}/restic:1")
    }

    /// Runs the machine's restic on the repository of the database, with the password of a namespace.
    fn restic(&self, namespace: &str, arguments: &str) -> std::process::Output {
        let line =
            format!("RESTIC_PASSWORD=$(echo {namespace}:{KEY} | sha256sum | cut -c1-64) restic --no-cache {arguments}");
        let mut shell = command("sh");
        shell.args(["-c", &line]).env(
            "RESTIC_REPOSITORY",
            format!("s3:{}/backups/default/data-db-0", self.s3.endpoint),
        );
        shell
            .envs([
                ("AWS_ACCESS_KEY_ID", "tester"),
                ("AWS_SECRET_ACCESS_KEY", "right"),
                ("NO_PROXY", "*"),
            ])
            .output()
            .unwrap()
    }
}

/// Returns the rows that were committed before the last backup began, and all that were committed.
fn back_up(cluster: &Cluster, outside: &Outside) -> (BTreeSet<String>, BTreeSet<String>) {
    let database = address(cluster);
    let schedule = |login: &str| {
        let line = format!(
            "volume backup schedule nightly --all --keep-last 2 {} --before",
            outside.flags("key", login)
        );
        let dump = "PGPASSWORD=$POSTGRES_PASSWORD pg_dumpall -h $POD_IP -U postgres -f $PGDATA/dump.sql";
        cluster.run_with(&Vec::from_iter(line.split(' ').chain([dump])), "", &[])
    };
    let refused = schedule("wrong.env");
    assert!(refused.code == 1 && refused.out.contains("signature"), "{refused:?}");
    let status = cluster.run("status");
    assert!(status.out.contains("BackupFailed"), "{status:?}");
    let first = schedule("s3.env");
    assert_eq!(first.code, 0, "{first:?}");
    let status = cluster.run("status").out;
    assert!(
        !status.contains("BackupFailed") && !status.contains("BackupOverdue"),
        "{status}"
    );
    cluster.ok("volume backup now nightly");

    let inserts = cluster.file(
        "inserts.sql",
        &"insert into rows default values returning id;\n".repeat(500_000),
    );
    let mut writer = psql(&database)
        .args(["-f", &inserts])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut rows = BufReader::new(writer.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let before = BTreeSet::from_iter(rows.by_ref().take(500));
    let later = std::thread::spawn(move || Vec::from_iter(rows));
    cluster.ok("volume backup now nightly");
    assert!(
        writer.try_wait().unwrap().is_none(),
        "the writes have ended before the backup"
    );
    writer.kill().and_then(|()| writer.wait()).unwrap();
    later.join().unwrap();
    assert_eq!(cluster.ok("volume backup ls data-db-0").lines().count(), 3);
    assert!(cluster.ok("volume ls").contains("BACKUP"));
    assert!(
        cluster
            .refused("volume restore data-db-0")
            .contains("the claim data-db-0 exists")
    );
    (before, stored_rows(cluster))
}

#[test]
fn postgres_is_restored_after_the_loss_of_all_disks() {
    if !is_root() || !have(&TOOLS) || !have(&["pg_createcluster", "mkfs.xfs", "restic", "weed", "curl", "ip"]) {
        return;
    }
    if !Path::new("/dev/loop-control").exists() {
        return test_support::skip!("needs loop devices");
    }
    let registry = Registry::start();
    run("ip", &["address", "add", S3_ADDRESS, "dev", "lo"]);
    let outside = Outside {
        registry,
        s3: S3::start(S3_ADDRESS),
        dir: tempfile::tempdir().unwrap(),
    };
    outside.registry.push_postgres();
    outside.registry.push_restic();
    let login = |secret: &str| format!("AWS_ACCESS_KEY_ID=tester\r\nAWS_SECRET_ACCESS_KEY={secret}\r\n");
    for (name, text) in [
        ("key", KEY.to_owned()),
        ("other", KEY.repeat(2)),
        ("s3.env", login("right")),
        ("wrong.env", login("wrong")),
    ] {
        fs::write(outside.dir.path().join(name), text).unwrap();
    }
    let manifest = MANIFEST.replace("REGISTRY", &outside.registry.host);
    let lost = outside.cluster();
    assert_eq!(lost.feed("apply -f -", &manifest).code, 0);
    outside.s3.create_bucket("backups");
    let (before, all) = back_up(&lost, &outside);
    let data = lost.data();
    lost.finish();
    assert!(!data.exists());

    let cluster = outside.cluster();
    assert_eq!(
        cluster.feed("apply -f -", manifest.split("---").next().unwrap()).code,
        0
    );
    let refused = cluster.refused(&format!(
        "volume restore data-db-0 {}",
        outside.flags("other", "s3.env")
    ));
    assert!(refused.contains("another key"), "{refused}");
    cluster.ok(&format!("volume restore data-db-0 {}", outside.flags("key", "s3.env")));
    assert_eq!(cluster.feed("apply -f -", &manifest).code, 0);
    let restored = stored_rows(&cluster);
    println!(
        "{} rows before the backup, {} restored, {} at the loss",
        before.len(),
        restored.len(),
        all.len()
    );
    assert!(restored.is_superset(&before) && restored.is_subset(&all));

    let dump = outside.restic("default", "dump latest /dump.sql");
    let text = String::from_utf8_lossy(&dump.stdout);
    assert!(
        before.iter().all(|row| text.contains(row)),
        "{}",
        String::from_utf8_lossy(&dump.stderr)
    );
    assert!(String::from_utf8_lossy(&outside.restic("other", "snapshots").stderr).contains("wrong password"));
    cluster.finish();
}
