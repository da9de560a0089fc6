//! `describe` of many objects lists each related kind once, and gives each object its own.
use harness::test_server::{TIMEOUT, TestServer};
use serde_json::Value;

const OBJECTS: &str = "---
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      containers: [{name: c, image: c}]
      volumes: [{name: v, persistentVolumeClaim: {claimName: NAME}}]
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: NAME}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: NAME}, spec: {selector: {app: NAME}, ports: [{port: 80}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: NAME}, spec: {rules: [{host: NAME.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: NAME, port: {number: 80}}}}]}}]}}
---
{apiVersion: v1, kind: Secret, metadata: {name: NAME-login}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: NAME}, imagePullSecrets: [{name: NAME-login}]}
";

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

#[test]
fn each_related_kind_is_listed_once() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("audit.log");
    let stage = TestServer::with(dir, &["--no-agent", "--audit-log", log.to_str().unwrap()]);
    let applied = stage.feed("apply -f -", &NAMES.map(|name| OBJECTS.replace("NAME", name)).concat());
    assert_eq!(applied.code, 0, "{applied:?}");
    stage.until("get pods -o name", |out| out.lines().count() == NAMES.len());

    stage.refused("get configmap first-mark");
    let pages = stage.ok("describe deploy,rs,pvc,svc,ing,sa --show-events=false");
    stage.refused("get configmap last-mark");
    assert_eq!(pages.matches("/ 1 Waiting /").count(), NAMES.len(), "{pages}");
    assert!(!pages.contains("not found"), "{pages}");
    for name in NAMES {
        let has = |field: &str| {
            let mut values = pages.lines().filter_map(|line| line.strip_prefix(field));
            values.any(|value| value.trim().starts_with(&format!("{name}-")))
        };
        assert!(has("NewReplicaSet:") && has("Used By:"), "{name}: {pages}");
    }

    let text = test_support::until!(let text = std::fs::read_to_string(&log).unwrap(); text.contains("last-mark"),
        within TIMEOUT, every 50 ms, "{text}");
    let lines = text.lines().skip_while(|line| !line.contains("first-mark"));
    let calls = Vec::from_iter(lines.filter_map(|line| serde_json::from_str::<Value>(line).ok()));
    let lists = |resource| {
        let is_list = |call: &&Value| call["verb"] == "list" && call["objectRef"]["resource"] == resource;
        calls.iter().filter(is_list).count()
    };
    // Pods are listed for their owners and for their claims, and ReplicaSets also to be described.
    assert_eq!(
        ["pods", "replicasets", "endpointslices", "secrets"].map(lists),
        [2, 2, 1, 1]
    );
}
