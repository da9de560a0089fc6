//! Data directories of earlier formats open with all their objects. Each of `format-1` to `format-5` was written by one
//! release; objects.json has what was in it, without events and tokens, which expire. `single_node/stored_volumes.rs` checks
//! the volumes.
use harness::test_server::TestServer;
use sampan_api::Object;
use sampan_kinds::schema;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Fields that the control plane changes as soon as it runs: nothing in these clusters sends heartbeats any more.
const CHANGING: [&str; 4] = ["metadata", "status", "endpoints", "subsets"];

/// Kinds whose `spec` changes at the start: a Node gets taints, a built-in plugin the code of this build. The Lease of a
/// node shows its last heartbeat, which is not stored.
const CHANGING_KINDS: [&str; 4] = ["Node", "Plugin", "Member", "Lease"];

fn key(object: &Value) -> (String, String, String) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let metadata = &object["metadata"];
    (
        text(&object["kind"]),
        text(&metadata["namespace"]),
        text(&metadata["name"]),
    )
}

/// Checks whether the servers keep the content of an object up to date: with this build, or with their addresses.
fn is_maintained(object: &Value) -> bool {
    let labels = &object["metadata"]["labels"];
    CHANGING_KINDS.contains(&object["kind"].as_str().unwrap_or_default())
        || labels["kubernetes.io/bootstrapping"] == "rbac-defaults"
        || labels["endpointslice.kubernetes.io/managed-by"] == "servers.sampan.dev"
}

/// Returns the fields of an object that must stay as they were, and its identity. The server adds defaults.
fn lasting(object: &Value) -> (Value, BTreeMap<String, Value>) {
    let mut completed = Object::from_value(object).unwrap();
    schema::complete(&mut completed);
    let object = &completed.to_value();
    let changes = |field: &str| CHANGING.contains(&field) || is_maintained(object);
    let fields = object.as_object().unwrap().iter();
    let fields = fields.filter(|(field, _)| !changes(field));
    let fields = fields.map(|(field, value)| (field.clone(), value.clone())).collect();
    (object["metadata"]["uid"].clone(), fields)
}

#[test]
fn data_of_format_1_opens_whole() {
    let server = opens_whole("format-1", "server.tar.zst", "h6");
    has_migrated_the_defaults_of_0_3(&server);
    server.ok("get storageclass local");
}

#[test]
fn data_of_format_2_opens_whole() {
    has_migrated_the_defaults_of_0_3(&opens_whole("format-2", "data.tar.zst", "h-1"));
}

#[test]
fn data_of_format_3_opens_whole() {
    has_migrated_the_defaults_of_0_3(&opens_whole("format-3", "data.tar.zst", "h-1"));
}

/// Its log and checkpoints are encrypted.
#[test]
fn data_of_format_4_opens_whole() {
    has_migrated_the_defaults_of_0_4(&opens_whole("format-4", "data.tar.zst", "h-1"));
}

#[test]
fn data_of_format_5_opens_whole() {
    let server = opens_whole("format-5", "data.tar.zst", "h-1");
    assert_eq!([limits(&server), warnings(&server)], ["", ""]);
    invalid_objects_can_be_edited_and_deleted(&server);
}

/// That release has saved the snapshot from its data. The source paths in its components are overwritten with `x`.
#[test]
fn a_snapshot_of_format_3_is_restored_whole() {
    has_migrated_the_defaults_of_0_3(&is_restored_whole("format-3", "saved.snap.zst"));
}

#[test]
fn a_snapshot_of_format_4_is_restored_whole() {
    has_migrated_the_defaults_of_0_4(&is_restored_whole("format-4", "saved.snap.zst"));
}

#[test]
fn a_snapshot_of_format_5_is_restored_whole() {
    let server = is_restored_whole("format-5", "saved.snap.zst");
    assert_eq!([limits(&server), warnings(&server)], ["", ""]);
    invalid_objects_can_be_edited_and_deleted(&server);
}

/// The cluster of `older.snap` keeps the default `ingress-addresses`.
#[test]
fn a_kept_default_is_restored_as_a_setting() {
    let server = is_restored_whole("format-5", "older.snap.zst");
    assert_eq!([limits(&server), warnings(&server)], ["Node,", ""]);
}

/// In the cluster of `older.snap`, a user's scheduler of the contract 0.1 is active.
#[test]
fn a_scheduler_that_cannot_run_stays_stored_and_is_replaced() {
    let server = is_restored_whole("format-5", "older.snap.zst");
    server.until("status", |status| status.contains("own-scheduler"));

    let status = json!({"allocatable": {"cpu": "4", "memory": "4Gi", "pods": "10"},
        "conditions": [{"type": "Ready", "status": "True"}]});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "fresh", "labels": {"fresh": "yes"}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "placed"},
        "spec": {"schedulerName": slot_of(&server, "own-scheduler"), "nodeSelector": {"fresh": "yes"},
            "tolerations": [{"operator": "Exists"}], "containers": [{"name": "c", "image": "c:1"}]}});
    for object in [node, pod] {
        assert_eq!(server.feed("create -f -", &object.to_string()).code, 0);
    }
    let patch = json!({"status": status});
    server.ok(&format!(
        "patch node fresh --subresource=status --type=merge -p {patch}"
    ));
    server.until("get pod placed -o jsonpath={.spec.nodeName}", |node| {
        node.trim() == "fresh"
    });

    let digest = server.ok("get plugin own-scheduler -o jsonpath={.spec.digest}");
    assert!(digest.starts_with("sha256:cd5f9a21"), "{digest}");
}

fn slot_of(server: &TestServer, plugin: &str) -> String {
    let slot = server.ok(&format!("get plugin {plugin} -o jsonpath={{.spec.slot}}"));
    slot.trim().to_owned()
}

/// Returns the two limits of the NetworkConfiguration; nothing if there is none.
fn limits(server: &TestServer) -> String {
    let fields = "jsonpath={range .items[*]}{.ingressAddresses},{.ingressBackends}{end}";
    let listed = server.run_with(&["get", "networkconfigurations", "-o", fields], "", &[]);
    assert_eq!(listed.code, 0, "{listed:?}");
    listed.out.trim().to_owned()
}

/// Returns the names of the events about defaults that have ended.
fn warnings(server: &TestServer) -> String {
    let names = server.ok("get events --field-selector=reason=KeptDefaultEnded -o jsonpath={.items[*].metadata.name}");
    names.trim().to_owned()
}

fn has_migrated_the_defaults_of_0_3(server: &TestServer) {
    assert_eq!(limits(server), "Node,Cluster");
    assert_eq!(warnings(server), "cluster.audit-exec-commands cluster.node-proxy-logs");
}

fn has_migrated_the_defaults_of_0_4(server: &TestServer) {
    assert_eq!([limits(server), warnings(server)], ["", "cluster.audit-exec-commands"]);
}

/// Kubernetes refuses the Secret, which lacks its key, and a label of the ConfigMap.
fn invalid_objects_can_be_edited_and_deleted(server: &TestServer) {
    for object in ["-n shop secret/half", "-n shop configmap/odd"] {
        server.ok(&format!("label {object} team=a"));
        server.ok(&format!(r#"patch {object} -p {{"data":{{"further":"YQ=="}}}}"#));
        let edited = server.ok(&format!(
            "get {object} -o jsonpath={{.metadata.labels.team}},{{.data.further}}"
        ));
        assert_eq!(edited.trim(), "a,YQ==");

        server.ok(&format!("delete {object}"));
        assert!(server.refused(&format!("get {object}")).contains("not found"));
    }
}

fn is_restored_whole(format: &str, snapshot: &str) -> TestServer {
    let (fixture, dir) = (fixture(format), tempfile::tempdir().unwrap());
    let packed = fs::File::open(fixture.join(snapshot)).unwrap();
    fs::write(dir.path().join("saved.snap"), zstd::decode_all(packed).unwrap()).unwrap();
    let mut restore = Command::new(env!("CARGO_BIN_EXE_sampan"));
    restore.args("snapshot restore saved.snap --data-dir data --name h-1".split(' '));
    let restored = restore.current_dir(&dir).output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    let server = start(dir, "h-1");

    // A restored cluster has servers and an authority of its own.
    let mut before = objects(&fixture);
    before.retain(|object| object["kind"] != "Member" && !object["data"].to_string().contains("BEGIN CERTIFICATE"));
    before.retain(|object| !(key(object).0.starts_with("Endpoint") && key(object).2 == "kubernetes"));
    has_all(&server, &before);
    server
}

/// Starts the only server of a cluster, which has migrated its state when it is ready.
fn start(dir: tempfile::TempDir, name: &str) -> TestServer {
    // The objects name the addresses of the machines that have written them.
    harness::network::isolate();
    let server = TestServer::with(dir, &["--no-agent", "--name", name]);

    let level = server.ok("status --servers-only -o jsonpath={.features.level}");
    assert_eq!(level.trim(), sampan_api::FEATURE_LEVEL.to_string());
    server
}

fn fixture(format: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/commands")
        .join(format)
}

fn objects(fixture: &Path) -> Vec<Value> {
    serde_json::from_slice(&fs::read(fixture.join("objects.json")).unwrap()).unwrap()
}

fn opens_whole(format: &str, archive: &str, name: &str) -> TestServer {
    let fixture = fixture(format);
    let dir = tempfile::tempdir().unwrap();
    let packed = fs::File::open(fixture.join(archive)).unwrap();
    let mut unpacked = tar::Archive::new(zstd::Decoder::new(packed).unwrap());
    unpacked.unpack(dir.path()).unwrap();
    let server = start(dir, name);
    has_all(&server, &objects(&fixture));
    server
}

fn has_all(server: &TestServer, before: &[Value]) {
    let mut kinds: Vec<String> = before.iter().map(|object| key(object).0).collect();
    kinds.dedup();
    let mut now = BTreeMap::new();
    for kind in &kinds {
        let list: Value = serde_json::from_str(&server.ok(&format!("get {kind} -A -o json"))).unwrap();
        let items = list["items"].as_array().unwrap();
        now.extend(items.iter().map(|object| (key(object), object.clone())));
    }
    assert!(before.len() > 50, "the fixture has many objects");
    for object in before {
        let key = key(object);
        let stored = now.get(&key).unwrap_or_else(|| panic!("{key:?} is lost"));
        assert_eq!(lasting(stored), lasting(object), "{key:?}");
    }
}
