//! Tests of the key of a server's files, and of the key of tokens.
use crate::{
    roles::binding,
    test_server::{TestServer, config},
    token_watches::idle_watch,
    tokens::{account, bearer, token},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    Operation, Write,
    rpc::{self, cluster_client::ClusterClient, keys_client::KeysClient},
    service_account::{NAME_ANNOTATION, SECRET_TYPE},
};
use sampan_auth::revocation;
use sampan_server::ServerConfig;
use sampan_tls::Revocation;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

const MARKER: &str = "a-marker-in-a-secret";

/// Starts a server on a state that has no key for its files or for tokens, as one of a version before 0.4.
async fn without_keys() -> TestServer {
    let dir = tempfile::tempdir().unwrap();
    let files = sampan_replica::ReplicaConfig::first_member(&dir.path().join("server"), "test");
    let replica = sampan_replica::ReplicaHandle::open(&files).unwrap();
    let namespace = sampan_kinds::namespace::new("default");
    let create = sampan_api::Write::new(namespace.key().unwrap(), sampan_api::Operation::Create(namespace));
    replica.commit_one(create.into()).await.unwrap();
    replica.shutdown().await;

    let server = Some(sampan_server::Server::start(config(dir.path())).await.unwrap());
    TestServer { server, dir }
}

fn with_key_file(dir: &Path) -> ServerConfig {
    let mut config = config(dir);
    config.encryption_key_file = Some(dir.join("key"));
    config
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            found.insert(path, bytes);
        }
    }
    found
}

fn has_marker(bench: &TestServer) -> bool {
    files(&bench.dir.path().join("server")).values().any(|bytes| {
        let text = String::from_utf8_lossy(bytes);
        text.contains(MARKER) || text.contains(&STANDARD.encode(MARKER))
    })
}

/// The Secret is larger than a frame of a checkpoint.
async fn write_marker(bench: &TestServer) {
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s", "annotations": {"a": MARKER}},
        "stringData": {"a": MARKER, "b": "x".repeat(300_000)}});
    bench.objects().create(secret).await.unwrap();
}

async fn assert_kept_and_hidden(bench: &TestServer) {
    let secret = bench.objects().get("secrets", "s").await.unwrap();
    assert_eq!(secret["data"]["a"], STANDARD.encode(MARKER));
    assert!(!has_marker(bench));
}

/// Waits for a status of the encryption.
async fn until(bench: &TestServer, holds: impl Fn(&Value) -> bool) -> Value {
    let holds = |member: &Value| holds(&member["status"]["encryption"]);
    bench.objects().until("members.sampan.dev", "server", holds).await["status"]["encryption"].take()
}

fn is_done(status: &Value) -> bool {
    status["retire"].is_null() && status["rewriting"] == false
}

async fn encrypt(bench: &TestServer, rotate: bool) {
    KeysClient::new(bench.admin())
        .encrypt(rpc::EncryptRequest { rotate })
        .await
        .unwrap();
}

#[tokio::test]
async fn an_upgraded_server_encrypts_its_files_and_removes_those_of_repairs_on_request() {
    let mut bench = without_keys().await;
    write_marker(&bench).await;
    let begun = until(&bench, |status| is_done(status) && status["key"] != "none").await;
    assert_kept_and_hidden(&bench).await;

    let repaired = bench.dir.path().join("server/damaged-7/log");
    fs::create_dir_all(&repaired).unwrap();
    fs::write(repaired.join("0000000000000001.log"), MARKER).unwrap();
    let refused = KeysClient::new(bench.agent("n1"))
        .encrypt(rpc::EncryptRequest::default())
        .await;
    assert_eq!(refused.unwrap_err().code(), tonic::Code::PermissionDenied);
    encrypt(&bench, false).await;
    bench.restart().await.unwrap();
    assert_eq!(until(&bench, is_done).await["key"], begun["key"]);
    bench.restart().await.unwrap();
    assert_kept_and_hidden(&bench).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_rotated_or_missing_key_is_named_and_changes_nothing() {
    let mut bench = TestServer::start().await;
    write_marker(&bench).await;
    assert_kept_and_hidden(&bench).await;
    let dir = bench.dir.path().join("server");
    let file = dir.join("encryption.key");
    let old = fs::read_to_string(&file).unwrap();
    encrypt(&bench, true).await;
    until(&bench, is_done).await;
    bench.server.take().unwrap().shutdown().await;
    let new = fs::read_to_string(&file).unwrap();
    assert!(!new.contains(old.lines().last().unwrap()));
    for (content, cause) in [
        (Some(&*old), "has the wrong key"),
        (Some("x"), "cannot be used"),
        (None, "is missing"),
    ] {
        content
            .map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text))
            .unwrap();
        let before = files(&dir);
        let repairing = |dir: &Path| ServerConfig {
            repair: true,
            ..config(dir)
        };
        let error = bench.restart_as(repairing).await.unwrap_err().to_string();
        assert!(error.contains(&format!("encryption.key {cause}")), "{error}");
        assert!(files(&dir) == before, "{cause}");
    }
    fs::write(&file, new).unwrap();
    bench.restart().await.unwrap();

    // A server that still runs notices the loss, and recovers from it.
    encrypt(&bench, false).await;
    until(&bench, is_done).await;
    assert_kept_and_hidden(&bench).await;
    fs::remove_file(&file).unwrap();
    until(&bench, |status| status["problem"].is_string()).await;
    encrypt(&bench, true).await;
    until(&bench, is_done).await;
    bench.restart().await.unwrap();
    assert_kept_and_hidden(&bench).await;
    bench.stop().await;
}

#[tokio::test]
async fn the_key_moves_to_a_file_that_only_the_operator_changes() {
    let mut bench = TestServer::start().await;
    write_marker(&bench).await;
    let (file, [first, second]) = (
        bench.dir.path().join("key"),
        [1, 2].map(|byte| STANDARD.encode([byte; 32])),
    );
    fs::write(&file, &first).unwrap();
    bench.restart_as(with_key_file).await.unwrap();
    until(&bench, is_done).await;
    assert!(!bench.dir.path().join("server/encryption.key").exists());
    encrypt(&bench, true).await;
    until(&bench, |status| status["problem"].is_string()).await;
    assert_eq!(fs::read_to_string(&file).unwrap(), first);
    fs::write(&file, format!("{second}\n{first}\n")).unwrap();
    until(&bench, is_done).await;
    fs::write(&file, second).unwrap();
    bench.restart_as(with_key_file).await.unwrap();
    assert_kept_and_hidden(&bench).await;
    bench.stop().await;
}

/// Returns the number of published keys afterwards.
async fn rotate_token_key(bench: &TestServer, grace_seconds: u32) -> usize {
    let request = rpc::RotateTokenKeyRequest { grace_seconds };
    let rotated = KeysClient::new(bench.admin()).rotate_token_key(request).await.unwrap();
    assert_eq!(rotated.get_ref().secrets, ["default/s"]);
    let set = ClusterClient::new(bench.admin())
        .token_issuer(rpc::TokenIssuerRequest { keys: true })
        .await;
    let set: Value = serde_json::from_slice(&set.unwrap().get_ref().json).unwrap();
    assert_eq!(set["keys"][0]["kid"], rotated.get_ref().key_id);
    set["keys"].as_array().unwrap().len()
}

async fn token_in_secret(bench: &TestServer, other_than: &str) -> String {
    let read = |secret: &Value| String::from_utf8(STANDARD.decode(secret["data"]["token"].as_str()?).ok()?).ok();
    let is_new = |secret: &Value| read(secret).is_some_and(|token| token != other_than);
    read(&bench.objects().until("secrets", "s", is_new).await).unwrap()
}

#[tokio::test]
async fn tokens_of_earlier_keys_last_for_the_grace_period() {
    let mut bench = TestServer::start().await;
    // In a cluster from before 0.4, the authority's key signs the tokens.
    let keyless = Operation::MergeStatus(json!({"status": {"tokenKeys": null, "keys": null}}));
    let keyless = Write::new(sampan_state::features::key(), keyless);
    let replica = bench.server.as_ref().unwrap().replica();
    replica.commit_one(keyless.into()).await.unwrap();
    bench.restart().await.unwrap();

    let mut role = binding("ClusterRoleBinding", "view", "system:serviceaccount:default:robot");
    role["metadata"]["name"] = "robot".into();
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": SECRET_TYPE,
        "metadata": {"name": "s", "annotations": {NAME_ANNOTATION: "robot"}}});
    for object in [account("robot"), role, secret] {
        bench.objects().create(object).await.unwrap();
    }
    let of_authority = token_in_secret(&bench, "").await;
    bench.restart().await.unwrap();
    until(&bench, is_done).await;
    assert_eq!(rotate_token_key(&bench, 3600).await, 2);
    let second = token_in_secret(&bench, &of_authority).await;
    bench.restart().await.unwrap();
    bearer(&bench, &second).await.unwrap();
    let watch = idle_watch(&bench, &of_authority).await;
    rotate_token_key(&bench, 1).await;
    assert!(watch.await.ends_with("its key was retired"));
    for retired in [of_authority, second] {
        assert!(bearer(&bench, &retired).await.unwrap_err().contains("retired"));
    }
    assert_eq!(rotate_token_key(&bench, 0).await, 1);

    // A restore without keys leaves the same state.
    let lost = token(&mut bench.objects(), "robot", json!({})).await.unwrap();
    bench.server.take().unwrap().shutdown().await;
    fs::remove_file(bench.dir.path().join("server/keys.json")).unwrap();
    bench.restart().await.unwrap();
    bearer(&bench, &lost).await.unwrap_err();
    bearer(&bench, &token_in_secret(&bench, "").await).await.unwrap();
    bench.stop().await;
}

#[tokio::test]
async fn a_key_of_tokens_that_was_retired_after_a_snapshot_ends_after_the_restore() {
    let mut bench = TestServer::start().await;
    bench.objects().create(account("robot")).await.unwrap();
    let revoked = |bench: &TestServer| {
        let (state, all) = (
            bench.server().replica().snapshot(),
            sampan_api::Selection::of(revocation::RESOURCE),
        );
        Vec::from_iter(
            state
                .list(&all)
                .map(|(_, one)| one.field::<Revocation>("spec").unwrap()),
        )
    };
    let signing = |bench: &TestServer| sampan_auth::keys::signing_id(&bench.server().replica().snapshot());

    let first = signing(&bench);
    let request = rpc::RotateTokenKeyRequest { grace_seconds: 0 };
    KeysClient::new(bench.admin()).rotate_token_key(request).await.unwrap();
    let mut retired = revoked(&bench);
    assert_eq!(retired[0].user, format!("system:token-key:{first}"));

    // A restore leaves this state: the machine has stored the revocation of the key that signs.
    let leaked = token(&mut bench.objects(), "robot", json!({})).await.unwrap();
    retired[0].user = format!("system:token-key:{}", signing(&bench));
    revocation::keep_for_first_start(&bench.dir.path().join("server"), &retired).unwrap();
    bench.restart().await.unwrap();
    assert!(bearer(&bench, &leaked).await.unwrap_err().contains("retired"));
    bench.stop().await;
}

#[tokio::test]
async fn the_keys_of_the_cluster_are_encrypted_once_no_server_can_go_back() {
    let of_last_release = |dir: &Path| {
        let mut config = with_key_file(dir);
        config.build.level = sampan_auth::keys::ENCRYPTED_LEVEL - 1;
        config
    };
    let mut bench = TestServer::start_as(of_last_release).await;
    let dir = bench.dir.path().join("server");
    let are_plain = || ["ca.key", "keys.json"].map(|name| fs::read(dir.join(name)).unwrap().is_ascii());
    until(&bench, is_done).await;
    assert_eq!(are_plain(), [true, true]);

    bench.restart_as(with_key_file).await.unwrap();
    test_support::until_async!(are_plain() == [false, false], within std::time::Duration::from_secs(30), every 20 ms, "plain");

    encrypt(&bench, true).await;
    until(&bench, is_done).await;
    bench.restart_as(with_key_file).await.unwrap();
    bench.objects().create(account("robot")).await.unwrap();
    token(&mut bench.objects(), "robot", json!({})).await.unwrap();
    bench.stop().await;
}
