//! Tests that the built-in plugins reach the state, although a new cluster is ready before it has stored them.
use harness::test_server::TestServer;

/// Returns whether the state is as large as all built-in plugins, by the output of [`STATE_BYTES`].
fn has_all(state_bytes: &str) -> bool {
    let all: usize = sampan_builtin::PLUGINS.iter().map(|(_, wasm)| wasm.len()).sum();
    state_bytes.parse::<usize>().unwrap() >= all
}

const STATE_BYTES: &str = "status -o jsonpath={.members[0].disk.stateBytes}";

#[test]
fn a_new_cluster_stores_them_by_itself() {
    TestServer::new().until(STATE_BYTES, has_all);
}

#[test]
fn the_start_after_a_kill_stores_them_before_it_is_ready() {
    let mut server = TestServer::new();
    server.kill();
    server.again();
    assert!(has_all(&server.ok(STATE_BYTES)));
}

#[test]
fn the_write_of_a_plugin_stores_them_first() {
    let server = TestServer::new();
    server.ok("label plugin spread team=a");
    assert!(has_all(&server.ok(STATE_BYTES)));
}

#[test]
fn a_patch_ends_a_rollback_but_an_applied_manifest_does_not() {
    let server = TestServer::new();
    server.ok("plugin activate binpack");
    let spec = server.ok("get plugin binpack -o jsonpath={.spec}");
    server.ok("plugin rollback binpack");
    let manifest = format!("{{apiVersion: sampan.dev/v1, kind: Plugin, metadata: {{name: binpack}}, spec: {spec}}}");
    let applied = server.feed("apply -f -", &format!("---\n{manifest}"));
    assert!(applied.err.contains("was rolled back"), "{applied:?}");
    let modes = || server.ok("get plugin binpack scheduler -o jsonpath={.items[*].spec.mode}");
    assert_eq!(modes(), "Standby Active");
    server.ok(r#"patch plugin binpack -p {"spec":{"mode":"Active"}}"#);
    assert_eq!(modes(), "Active LastGood");
    server.ok("wait plugin/binpack --for=condition=Active");
}
