//! Tests of manifests as users have them: several documents in a file, written by hand and on different systems.
use harness::{
    cluster::{Cluster, get, is_root},
    tools::have,
};
use serde_json::{Value, json};

const GUESTBOOK: &str = include_str!("../fixtures/guestbook.yaml");

/// The objects of the guestbook in the order of its documents.
const OBJECTS: [&str; 8] = [
    "namespace/guestbook",
    "configmap/guestbook",
    "secret/guestbook",
    "deployment.apps/redis-leader",
    "service/redis-leader",
    "deployment.apps/frontend",
    "service/frontend",
    "job.batch/migrate",
];

fn outcome(word: &str) -> String {
    OBJECTS.iter().map(|object| format!("{object} {word}\n")).collect()
}

#[test]
fn manifests_with_other_line_endings_bom_or_empty_documents_are_unchanged() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1.36");
    let strict = cluster.feed("apply -f - --dry-run=server", GUESTBOOK);
    assert!(
        strict.code == 1 && strict.err.contains("unknown field \"spec.sessionAfinity\""),
        "{strict:?}"
    );
    let applied = cluster.feed("apply -f - --validate=warn", GUESTBOOK);
    assert_eq!((applied.out, applied.code), (outcome("created"), 0), "{}", applied.err);
    assert_eq!(
        applied.err,
        "Warning: STDIN:117:25: unknown field \"spec.template.spec.containers[0].imagePullPolcy\"\n\
         Warning: STDIN:140:19: unknown field \"spec.sessionAfinity\"\n"
    );
    for name in ["redis-leader", "frontend"] {
        cluster.ok(&format!("rollout status deployment/{name} -n guestbook --timeout=60s"));
    }
    cluster.ok("wait --for=condition=complete job/migrate -n guestbook --timeout=60s");
    assert_eq!(
        cluster.ok("logs job/migrate -n guestbook"),
        "migrating as admin to version 42\n"
    );

    // The same text from other systems describes the same objects.
    let windows = GUESTBOOK.replace('\n', "\r\n");
    let marked = format!("\u{feff}{GUESTBOOK}");
    let framed = format!("---\n---\n# nothing\n---\n{GUESTBOOK}\n...\n---\n");
    for (hand, text) in [("CRLF", windows), ("BOM", marked), ("empty documents", framed)] {
        let again = cluster.feed("apply -f - --validate=warn", &text);
        assert_eq!(
            (again.out, again.code),
            (outcome("unchanged"), 0),
            "{hand}: {}",
            again.err
        );
    }

    // Anchors, aliases and merge keys are resolved.
    let frontend = cluster.list("deployment frontend -n guestbook").remove(0);
    let labels = json!({"app": "guestbook", "tier": "frontend"});
    assert_eq!(frontend["spec"]["selector"]["matchLabels"], labels);
    assert_eq!(frontend["spec"]["template"]["metadata"]["labels"], labels);
    let resources = &frontend["spec"]["template"]["spec"]["containers"][0]["resources"];
    assert_eq!(resources["requests"], json!({"cpu": "50m", "memory": "16Mi"}));
    assert_eq!(resources["limits"], json!({"cpu": "50m", "memory": "32Mi"}));
    for pod in cluster.list("pods -n guestbook -l tier=frontend") {
        let answer = get(&format!("{}:80", pod["status"]["podIP"].as_str().unwrap()));
        assert!(
            answer.contains("line one\nline two\n"),
            "the config map is mounted as a file: {answer}"
        );
        assert_eq!(pod["status"]["qosClass"], "Burstable");
    }
    let ports = cluster.ok("get service frontend -n guestbook -o jsonpath={.spec.ports[*].port}");
    assert_eq!(ports, "80 443");
    cluster.note();
    as_used(&cluster);
    as_a_list(&cluster);
    as_printed(&cluster);
    let nodes = cluster.ok("get nodes --no-headers");
    assert_eq!(nodes.split_whitespace().nth(2), Some("control-plane"), "{nodes}");
    cluster.ok("delete namespace guestbook");
    cluster.until("get all -A -o name", |left| {
        left == "service/kubernetes\nservice/kube-dns\n"
    });
    cluster.finish();
}

/// `top` has figures of the node and of each running container.
fn as_used(cluster: &Cluster) {
    let pods = cluster.ok("top pods -n guestbook --containers --no-headers");
    assert!(pods.contains("frontend-") && !pods.contains("migrate-"), "{pods}");
    for line in pods.lines() {
        let cells: Vec<&str> = line.split_whitespace().collect();
        let [_, _, cpu, memory] = cells[..] else {
            panic!("{pods}")
        };
        assert!(cpu.ends_with('m') && memory.ends_with("Mi"), "{pods}");
    }
    let node = cluster.ok("top node n1 --no-headers");
    assert!(node.starts_with("n1 ") && !node.contains("<unknown>"), "{node}");
}

/// Objects that the cluster writes have no unknown fields, so users can edit and replace them.
fn as_printed(cluster: &Cluster) {
    let kinds = [
        "nodes",
        "pods",
        "services",
        "endpointslices",
        "jobs",
        "replicasets",
        "namespaces",
        "events",
    ];
    // The guestbook's own misspelled fields, which were accepted with a warning.
    let odd = ["imagePullPolcy", "sessionAfinity"];
    for kind in kinds {
        let printed = cluster.ok(&format!("get {kind} -A -o json"));
        let again = cluster.feed("replace -f - --dry-run=server", &printed);
        let mut lines = again.err.lines().filter(|line| line.contains("unknown field"));
        assert!(
            lines.all(|line| odd.iter().any(|odd| line.contains(odd))),
            "{kind}: {again:?}"
        );
        assert!(!again.out.is_empty() || !again.err.is_empty(), "{kind}");
    }
}

/// Lists as `get -o json` and other tools print them can be applied.
fn as_a_list(cluster: &Cluster) {
    let map =
        |name: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "1"}});
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [map("one"), map("two")]});
    let applied = cluster.feed("apply -f -", &list.to_string());
    assert_eq!(
        applied.out, "configmap/one created\nconfigmap/two created\n",
        "{applied:?}"
    );
    let printed: Value = serde_json::from_str(&cluster.ok("get configmaps one two -o json")).unwrap();
    assert_eq!(printed["kind"], "List");
    let again = cluster.feed("apply -f -", &printed.to_string());
    assert_eq!(
        again.out, "configmap/one unchanged\nconfigmap/two unchanged\n",
        "{again:?}"
    );
    assert_eq!(cluster.feed("delete -f -", &list.to_string()).code, 0);
}
