//! Test of a restart of `sampan up`: pods that have ended keep their results, and the files of running ones follow
//! their ConfigMaps and Secrets.
use harness::{
    cluster::{Cluster, is_root},
    tools::have,
};

/// A ConfigMap and a Secret with the same word.
const WORDS: &str = "\
apiVersion: v1
kind: ConfigMap
metadata: {name: words}
data: {word: old}
---
apiVersion: v1
kind: Secret
metadata: {name: words}
stringData: {word: old}
---
";

/// A pod that prints both words again and again, one whose containers fail with a message, and a Job whose sidecar
/// fails when it is stopped.
const PODS: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: reads}
spec:
  containers:
  - name: c
    image: busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; while :; do echo $(cat /map/word /secret/word); sleep 0.2 & wait; done"]
    volumeMounts: [{name: map, mountPath: /map}, {name: secret, mountPath: /secret}]
  volumes: [{name: map, configMap: {name: words}}, {name: secret, secret: {secretName: words}}]
---
apiVersion: v1
kind: Pod
metadata: {name: fails}
spec:
  restartPolicy: Never
  containers:
  - name: by-file
    image: busybox:1
    securityContext: {runAsUser: 1000}
    command: [sh, -c, "echo the table is full > /dev/termination-log; exit 3"]
  - name: by-log
    image: busybox:1
    terminationMessagePolicy: FallbackToLogsOnError
    command: [sh, -c, "echo there is no table; exit 3"]
---
apiVersion: batch/v1
kind: Job
metadata: {name: helped}
spec:
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      initContainers:
      - name: helper
        image: busybox:1
        restartPolicy: Always
        command: [sh, -c, "trap 'exit 7' TERM; sleep 600 & wait"]
      containers:
      - name: work
        image: busybox:1
        command: ["true"]
"#;

/// Checks the results of the pods that have ended, as users see them.
fn have_their_results(cluster: &Cluster) {
    let messages = "get pod fails -o jsonpath={.status.containerStatuses[*].state.terminated.message}";
    cluster.until(messages, |output| output == "the table is full\n there is no table\n");
    let job = cluster.ok("get pods -l job-name=helped --no-headers");
    assert_eq!(job.split_whitespace().nth(2), Some("Completed"), "{job}");
}

#[test]
fn a_restart_keeps_results_and_updates_the_files_of_pods() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    let applied = cluster.feed("apply -f -", &format!("{WORDS}{PODS}"));
    assert_eq!(applied.code, 0, "{applied:?}");
    cluster.until("logs reads --tail=1", |log| log == "oldold\n");
    cluster.ok("wait --for=condition=complete job/helped --timeout=60s");
    have_their_results(&cluster);
    let page = cluster.ok("describe pod fails");
    assert!(page.contains("the table is full"), "{page}");

    let changed = cluster.feed("apply -f -", &WORDS.replace("old", "new"));
    assert_eq!(
        changed.out, "configmap/words configured\nsecret/words configured\n",
        "{changed:?}"
    );
    cluster.note();
    cluster.kill();
    cluster.again();
    // The new agent updates the files at once, and not when their interval has passed.
    cluster.until("logs reads --tail=1", |log| log == "newnew\n");
    have_their_results(&cluster);
    cluster.finish();
}
