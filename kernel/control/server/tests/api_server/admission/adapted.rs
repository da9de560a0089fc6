//! Policies for Kubewarden and OPA as plugins. Each module takes seconds to compile, so a test configures one in several ways.
use super::{
    assert_refused, namespace,
    plugin_audit::audit,
    plugins::{activate, named, until_active},
    rules, with, within,
};
use crate::{
    plugin_images::{self, Source},
    test_server::{TestServer, config_map, pod_on, written},
};
use sampan_api::{
    ApiError,
    rpc::{self, plugins_client::PluginsClient},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

/// Returns a module of `tests/fixtures/kubewarden-policy` with metadata, as `kwctl annotate` adds it.
fn annotated(file: &str, more: Value) -> Vec<u8> {
    let built = harness::guests::build("tests/fixtures/kubewarden-policy", "wasm32-wasip1", &[]);
    let metadata = json!({"protocolVersion": "v1", "mutating": true, "rules": rules(&["CREATE"], &["configmaps"]),
        "contextAwareResources": [{"apiVersion": "v1", "kind": "Namespace"}, {"apiVersion": "v1", "kind": "ConfigMap"}]});
    let section = format!("\x16io.kubewarden.metadata{}", with(metadata, more));
    let header = vec![0, section.len() as u8 | 0x80, (section.len() >> 7) as u8];
    [fs::read(built.join(file)).unwrap(), header, section.into_bytes()].concat()
}

/// Runs OPA on the folder `rego`, and returns its output.
fn opa(arguments: &str) -> Vec<u8> {
    let mut opa = test_support::programs::command("opa");
    opa.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api_server/admission/rego"));
    let output = opa.args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// Returns the bundle with these entrypoints.
fn bundle(rules: &[&str]) -> Vec<u8> {
    let entrypoints: String = rules.iter().map(|rule| format!("-e policy/{rule} ")).collect();
    opa(&format!("build -t wasm {entrypoints}-o /dev/stdout ."))
}

async fn load(server: &TestServer, name: &str, bytes: &[u8], config: Value) -> Result<(), ApiError> {
    let header = rpc::PluginHeader {
        name: name.to_owned(),
        slot: "rules".to_owned(),
        config: config.to_string(),
        digest: sampan_state::digest_of(bytes),
        ..Default::default()
    };
    let chunk = rpc::PluginChunk {
        header: Some(header),
        data: bytes.to_vec().into(),
    };
    PluginsClient::new(server.admin())
        .load(futures::stream::iter([chunk]))
        .await?;
    Ok(())
}

#[tokio::test]
async fn a_kubewarden_policy_reads_mutates_and_starts_each_call_afresh() {
    for (file, mode) in [("team_policy.wasm", "kubewarden-wapc"), ("team-policy.wasm", "wasi")] {
        let policy = annotated(file, json!({"executionMode": mode}));
        let server = TestServer::start().await;
        let mut client = server.objects();
        for (config, words) in [
            (json!({}), "needs DNS (net/v1/dns_lookup_host)"),
            (json!({"hostCapabilities": []}), "name a label"),
            (json!({"label": "team"}), "settings go below"),
        ] {
            assert_refused(load(&server, "teams", &policy, config).await, words);
        }
        let config = json!({"settings": {"label": "team"}, "hostCapabilities": []});
        load(&server, "teams", &policy, config.clone()).await.unwrap();
        client.create(namespace("shop", json!({"team": "red"}))).await.unwrap();
        for namespace in ["default", "shop"] {
            client.create(within(namespace, config_map("twin", "v"))).await.unwrap();
        }
        let (findings, _) = audit(server.admin(), "teams", "shop").await.unwrap();
        assert_eq!(findings, ["twin denied 1 other"]);
        activate(&server, "teams").await;
        let created = client.create(within("shop", config_map("a", "v"))).await.unwrap();
        assert_eq!(written(&created)["metadata"]["labels"]["team"], "red");
        client.create(pod_on("unreviewed", "")).await.unwrap();

        // Together these calls leak more than a plugin may have.
        let mut hashes = BTreeSet::new();
        for _ in 0..16 {
            let now = || UNIX_EPOCH.elapsed().unwrap().as_secs();
            let (before, refusal) = (now(), client.create(config_map("state", "v")).await.unwrap_err());
            let (_, seen) = refusal.message.split_once(": 0 calls before ").expect(&refusal.message);
            let (seconds, hash) = seen.split_once(", ").unwrap();
            assert!((before..=now()).contains(&seconds.parse::<u64>().unwrap()), "{refusal}");
            hashes.insert(hash.to_owned());
        }
        assert_eq!(hashes.len(), 1, "each call gets the same random numbers");
        for (name, words) in [
            ("a", "denied the request: default has no team"),
            ("secrets", "read:secrets"),
            ("dns", "needs DNS"),
            ("exit", "exited with 3: reviewing exit"),
            ("panic", "as asked"),
        ] {
            assert_refused(client.create(config_map(name, "v")).await, words);
        }

        load(&server, "still", &policy, with(config, json!({"mutating": false})))
            .await
            .unwrap();
        activate(&server, "still").await;
        assert_refused(
            client.create(within("shop", config_map("b", "v"))).await,
            "changes the object",
        );
        server.stop().await;
    }
}

#[tokio::test]
async fn a_bundle_in_an_image_decides_with_its_data_and_the_cluster() {
    if !test_support::programs::have(&["opa"]) {
        return;
    }
    let source = Arc::new(Source::default());
    let policy = bundle(&["deny", "warn", "violation", "allow", "main"]);
    source.set("policy:1", Ok(policy.clone()));
    let server = plugin_images::start(&source).await;
    let mut client = server.objects();
    let config = json!({"settings": {"limit": 3}, "contextAwareResources": [{"apiVersion": "v1", "kind": "ConfigMap"}],
        "namespaceSelector": {"matchExpressions": [{"key": "exempt", "operator": "DoesNotExist"}]}});
    let plugin = json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": "rego"}, "spec":
        {"world": "admission", "slot": "rules", "mode": "Active", "image": "policy:1", "config": config, "grants": ["read:configmaps"]}});
    client.apply(plugin).await.unwrap();
    until_active(&server, "rego").await;
    assert_refused(load(&server, "blind", &policy, json!({})).await, "data.inventory");
    let created = client.create(config_map("a", "long")).await.unwrap();
    assert!(created.warnings.concat().contains("longer than 3"), "{created:?}");
    let expected = String::from_utf8(opa("eval -f raw -d . data.policy.builtins")).unwrap();
    for (name, value, words) in [
        ("root", "v", "root is one of {\"admin\", \"root\"}"),
        ("b", "long", "a has this value"),
        ("undefined", "v", "policy/allow is undefined"),
        ("review", "v", "by AdmissionReview"),
        ("builtins", "v", expected.trim_end()),
    ] {
        assert_refused(client.create(config_map(name, value)).await, words);
    }
    client.delete("configmaps", "a").await.unwrap();
    client.create(config_map("b", "long")).await.unwrap();
    client.create(namespace("free", json!({"exempt": ""}))).await.unwrap();
    client.create(within("free", config_map("root", "v"))).await.unwrap();
    assert_refused(
        load(&server, "clock", &bundle(&["now"]), json!({})).await,
        "do not have: time.now_ns",
    );
    server.stop().await;
}

#[tokio::test]
async fn a_result_without_a_convention_differs_in_a_shadow_and_is_rolled_back() {
    if !test_support::programs::have(&["opa"]) {
        return;
    }
    let (server, policy) = (TestServer::start().await, bundle(&["allow", "name", "conftest"]));
    let (mut client, mut plugins) = (server.objects(), PluginsClient::new(server.admin()));
    let config = |rule| json!({"entrypoint": rule, "rules": rules(&["CREATE"], &["pods"])});
    assert_refused(load(&server, "good", &policy, config("x")).await, "only policy/allow, ");
    assert_refused(
        load(&server, "good", &policy, config("policy/conftest")).await,
        "a rule named deny",
    );
    load(&server, "good", &policy, config("policy/allow")).await.unwrap();
    load(&server, "odd", &policy, config("policy/name")).await.unwrap();
    plugins.shadow(named("odd")).await.unwrap();
    activate(&server, "good").await;
    client.create(pod_on("a", "")).await.unwrap();
    let request = rpc::PluginDiffRequest {
        name: "odd".to_owned(),
        ..Default::default()
    };
    assert_eq!(plugins.diff(request).await.unwrap().into_inner().differences.len(), 1);
    activate(&server, "odd").await;
    assert_refused(
        client.create(pod_on("b", "")).await,
        "policy/name is not an AdmissionReview",
    );
    test_support::until_async!(client.create(pod_on("b", "")).await.is_ok(),
        within Duration::from_secs(90), every 20 ms, "the plugin is not rolled back");
    until_active(&server, "good").await;
    server.stop().await;
}

#[tokio::test]
async fn a_policy_for_conftest_is_refused_unless_its_input_is_the_object() {
    if !test_support::programs::have(&["opa"]) {
        return;
    }
    let (server, policy) = (TestServer::start().await, bundle(&["conftest/deny"]));
    assert_refused(load(&server, "pods", &policy, json!({})).await, "neither input.request");
    load(&server, "pods", &policy, json!({"input": "object"}))
        .await
        .unwrap();
    activate(&server, "pods").await;
    let mut client = server.objects();
    assert_refused(client.create(pod_on("a", "")).await, "no pods");
    client.create(pod_on("review", "")).await.unwrap();
    server.stop().await;
}

#[test]
fn what_cannot_be_linked_is_refused_by_its_cause() {
    let refused = |bytes: &[u8], words: &str| {
        let error = sampan_worlds::adapters::adapt(bytes, sampan_builtin::POLICY_ADAPTER)
            .err()
            .unwrap();
        assert!(error.to_string().contains(words), "{error}");
    };
    let policy = |metadata| annotated("team_policy.wasm", metadata);
    refused(&policy(json!({"policyType": "raw"})), "policyType \"raw\"");
    refused(&policy(json!({"executionMode": "wasi"})), "does not export _start");
    let mut module = policy(json!({}));
    refused(&module[..module.len() / 2], "module is invalid");
    let import = module.windows(11).position(|name| name == b"__host_call").unwrap();
    module[import + 2] = b'l';
    refused(&module, "imports wapc.__lost_call");
    if test_support::programs::have(&["opa"]) {
        refused(&opa("build -o /dev/stdout ."), "no policy.wasm");
        refused(&bundle(&["allow"])[..1000], "is no bundle");
    }
}
