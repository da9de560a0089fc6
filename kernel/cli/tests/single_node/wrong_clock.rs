//! Tests of a machine that starts with a wrong clock, which is then corrected.
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use harness::{
    cluster::{Cluster, is_root},
    test_server::{TIMEOUT, TestServer, up},
    tools::{find, have},
};
use jiff::Timestamp;
use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    process::{Child, Stdio},
};

/// Debian's `libfaketime`, which changes the time that a process sees.
const FAKETIME: &str = "libfaketimeMT.so.1";

const CRON_JOB: &str = r#"
apiVersion: batch/v1
kind: CronJob
metadata: {name: tick}
spec:
  schedule: "@every 2s"
  concurrencyPolicy: Forbid
  jobTemplate: {spec: {suspend: true, template: {spec: {restartPolicy: Never, containers: [{name: c, image: "busybox:1"}]}}}}
"#;

/// The wall clock of the processes that get its variables.
struct Clock {
    file: PathBuf,
    library: PathBuf,
}

impl Clock {
    fn new(dir: &Path, offset: &str) -> Option<Self> {
        let library = find(FAKETIME)?;
        let clock = Clock {
            file: dir.join("clock"),
            library,
        };
        clock.set(offset);
        Some(clock)
    }

    fn set(&self, offset: &str) {
        let aside = self.file.with_extension("new");
        fs::write(&aside, offset).unwrap();
        fs::rename(aside, &self.file).unwrap();
    }

    fn variables(&self) -> Vec<(&'static str, String)> {
        let all = [
            ("LD_PRELOAD", self.library.to_str().unwrap()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.to_str().unwrap()),
            ("FAKETIME_CACHE_DURATION", "1"),
            ("DONT_FAKE_MONOTONIC", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ];
        all.map(|(name, value)| (name, value.to_owned())).into()
    }
}

/// Returns the whole hours by which a time is ahead of the right clock.
fn hours_ahead(time: Timestamp) -> i64 {
    (Timestamp::now().duration_until(time).as_secs_f64() / 3600.0).round() as i64
}

/// Waits until the token of the pod `web`, and the time of its condition `Ready`, are so many hours ahead.
fn until_pod_follows(cluster: &Cluster, hours: i64) {
    let issued = |token: &str| {
        let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
        Timestamp::from_second(serde_json::from_slice::<Value>(&claims).ok()?["nbf"].as_i64()?).ok()
    };
    let read = "exec web -- cat /var/run/secrets/kubernetes.io/serviceaccount/token";
    cluster.until(read, |token| issued(token).map(hours_ahead) == Some(hours));
    let ready = r#"get pod web -o jsonpath={.status.conditions[?(@.type=="Ready")].lastTransitionTime}"#;
    cluster.until(ready, |time| time.parse().ok().map(hours_ahead) == Some(hours));
}

#[test]
fn a_clock_that_was_wrong_leaves_no_harm() {
    let dir = tempfile::tempdir().unwrap();
    let Some(clock) = Clock::new(dir.path(), "+30d").filter(|_| is_root() && have(&["busybox"])) else {
        return;
    };
    let mut cluster = Cluster::start(dir, &[]);
    cluster.load_busybox("busybox:1");
    assert_eq!(cluster.stop(), 0);
    cluster.env = clock.variables();
    cluster.again();
    let spec = r#"{"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": "busybox:1", "args": ["sleep", "600"]}]}"#;
    let pod = format!(r#"{{"apiVersion": "v1", "kind": "Pod", "metadata": {{"name": "web"}}, "spec": {spec}}}"#);
    let env = clock.variables();
    let env = Vec::from_iter(env.iter().map(|(name, value)| (*name, value.as_str())));
    let apply = ["apply", "-f", &cluster.file("pod.json", &pod)];
    for args in [
        &apply[..],
        &["wait", "pod/web", "--for=condition=Ready", "--timeout=60s"],
    ] {
        let done = cluster.run_with(args, "", &env);
        assert_eq!(done.code, 0, "{done:?}");
    }

    // The certificates of the server, the node and the context are not valid yet by the right clock.
    clock.set("+0");
    cluster.until("status", |status| status.contains("time was set back by 30d"));
    let deployment = format!(
        r#"{{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {{"name": "settles"}}, "spec": {{"minReadySeconds": 1,
        "selector": {{"matchLabels": {{"a": "b"}}}}, "template": {{"metadata": {{"labels": {{"a": "b"}}}}, "spec": {spec}}}}}}}"#
    );
    for manifest in [CRON_JOB, &deployment] {
        assert_eq!(cluster.feed("apply -f -", manifest).code, 0);
    }
    let created = cluster.ok("get cronjob tick -o jsonpath={.metadata.creationTimestamp}");
    assert_eq!(hours_ahead(created.parse().unwrap()), 0);
    until_pod_follows(&cluster, 0);
    cluster.until("get jobs -o name", |jobs| jobs.contains("tick"));
    cluster.ok("rollout status deployment/settles --timeout=60s");

    clock.set("+3h");
    cluster.until("status", |status| status.contains("time jumped ahead by 3h"));
    until_pod_follows(&cluster, 3);
    cluster.finish();
}

/// A process that ends with the test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_server_waits_for_a_clock_that_is_behind() {
    let mut server = TestServer::new();
    let dir = server.dir.path().to_owned();
    let Some(clock) = Clock::new(&dir, "-30d") else { return };
    assert_eq!(server.stop(), 0);
    let systemd = UnixDatagram::bind(dir.join("notify")).unwrap();
    systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut command = up(&dir);
    command.envs(clock.variables()).env("NOTIFY_SOCKET", dir.join("notify"));
    let mut process = Process(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(process.0.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let first = lines.next().unwrap();
    assert!(
        first.contains("this machine's clock says") && !first.contains("authority"),
        "{first}"
    );
    let mut bytes = [0; 4096];
    let mut notification = || {
        let length = systemd.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    };
    for message in [notification(), notification()] {
        assert!(
            message.contains("EXTEND_TIMEOUT_USEC") && message.contains("clock"),
            "{message}"
        );
    }
    clock.set("+0");
    assert!((0..60).any(|_| notification().contains("READY=1")));
    server.ok("get namespaces");
}
