//! Data directories of earlier formats open with all their objects. Each of `format-1` to `format-4` was written by one
//! release; objects.json has what was in it, without events and tokens, which expire. `single_node/stored_volumes.rs` checks
//! the volumes.
use harness::test_server::TestServer;
use sampan_api::Object;
use sampan_kinds::schema;
use serde_json::Value;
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
    opens_whole("format-1", "server.tar.zst", "h6");
}

#[test]
fn data_of_format_2_opens_whole() {
    opens_whole("format-2", "data.tar.zst", "h-1");
}

#[test]
fn data_of_format_3_opens_whole() {
    opens_whole("format-3", "data.tar.zst", "h-1");
}

/// That release has saved the snapshot from its data. The source paths in its components are overwritten with `x`.
#[test]
fn a_snapshot_of_format_3_is_restored_whole() {
    assert!(is_restored_whole("format-3").ok("defaults").contains("kept from 0.3"));
}

#[test]
fn a_snapshot_of_format_4_is_restored_whole() {
    let kept = is_restored_whole("format-4").ok("defaults -o jsonpath={.items[*].name}");
    assert_eq!(kept.trim(), "audit-exec-commands image-sharing deleted-files");
}

fn is_restored_whole(format: &str) -> TestServer {
    let (fixture, dir) = (fixture(format), tempfile::tempdir().unwrap());
    let packed = fs::File::open(fixture.join("saved.snap.zst")).unwrap();
    fs::write(dir.path().join("saved.snap"), zstd::decode_all(packed).unwrap()).unwrap();
    let mut restore = Command::new(env!("CARGO_BIN_EXE_sampan"));
    restore.args("snapshot restore saved.snap --data-dir data --name h-1".split(' '));
    let restored = restore.current_dir(&dir).output().unwrap();
    assert!(restored.status.success(), "{restored:?}");
    let server = TestServer::with(dir, &["--no-agent", "--name", "h-1"]);

    // A restored cluster has servers and an authority of its own.
    let mut before = objects(&fixture);
    before.retain(|object| object["kind"] != "Member" && !object["data"].to_string().contains("BEGIN CERTIFICATE"));
    before.retain(|object| !(key(object).0.starts_with("Endpoint") && key(object).2 == "kubernetes"));
    has_all(&server, &before);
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

fn opens_whole(format: &str, archive: &str, name: &str) {
    let fixture = fixture(format);
    let dir = tempfile::tempdir().unwrap();
    let packed = fs::File::open(fixture.join(archive)).unwrap();
    let mut unpacked = tar::Archive::new(zstd::Decoder::new(packed).unwrap());
    unpacked.unpack(dir.path()).unwrap();
    let server = TestServer::with(dir, &["--no-agent", "--name", name]);
    has_all(&server, &objects(&fixture));
    // The rise of the feature level must not make it a cluster of 0.4.
    let level = sampan_api::FEATURE_LEVEL.to_string();
    server.until("status --servers-only -o jsonpath={.features.level}", |found| {
        found.trim() == level
    });
    assert!(server.ok("defaults").contains("ingress-addresses: kept from 0.3"));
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
