//! Tests of plugins that manifests install, from a source in memory.
use crate::test_server::{Client, TestServer, config};
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Reason,
    plugin::RESOURCE,
    rpc::{self, plugins_client::PluginsClient},
};
use sampan_server::{PluginSource, PullError, PulledComponent, RegistryCredentials, ServerConfig};
use sampan_state::digest_of;
use serde_json::{Value, json};
use std::{collections::HashMap, sync::Arc};

/// Has components by the names of their images. Those under `private/` need a pull secret.
#[derive(Debug, Default)]
pub struct Source {
    images: Mutex<HashMap<String, Result<Vec<u8>, PullError>>>,
    requires_signatures: bool,
}

impl Source {
    pub fn set(&self, image: &str, answer: Result<Vec<u8>, PullError>) {
        self.images.lock().insert(image.to_owned(), answer);
    }

    fn get(&self, image: &str, credentials: &[RegistryCredentials]) -> Result<PulledComponent, PullError> {
        if image.starts_with("private/") && credentials != [RegistryCredentials::Config(b"{}".to_vec())] {
            return Err(PullError::Image("access denied".to_owned()));
        }
        let answer = self.images.lock().get(image).cloned();
        let bytes = answer.unwrap_or_else(|| Err(PullError::Image("the registry is down".to_owned())))?;
        let image_digest = digest_of(&[bytes.as_slice(), &b"manifest"[..]].concat());
        Ok(PulledComponent { image_digest, bytes })
    }
}

impl PluginSource for Source {
    fn requires_signatures(&self) -> bool {
        self.requires_signatures
    }

    fn check_name(&self, image: &str) -> Result<(), PullError> {
        if image.contains(' ') {
            return Err(PullError::Image("it has a space".to_owned()));
        }
        Ok(())
    }

    fn pull<'a>(
        &'a self,
        image: &'a str,
        credentials: &'a [RegistryCredentials],
        _: usize,
    ) -> BoxFuture<'a, Result<PulledComponent, PullError>> {
        std::future::ready(self.get(image, credentials)).boxed()
    }

    fn resolve<'a>(
        &'a self,
        image: &'a str,
        credentials: &'a [RegistryCredentials],
    ) -> BoxFuture<'a, Result<String, PullError>> {
        std::future::ready(self.get(image, credentials).map(|pulled| pulled.image_digest)).boxed()
    }
}

pub async fn start(source: &Arc<Source>) -> TestServer {
    let source: Arc<dyn PluginSource> = source.clone();
    TestServer::start_as(|dir| ServerConfig {
        plugin_source: Some(source),
        ..config(dir)
    })
    .await
}

/// Returns a working controller whose bytes differ by a custom section.
fn version(number: u8) -> Vec<u8> {
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-controller").unwrap();
    [bytes, &[0, 2, 1, b'0' + number][..]].concat()
}

/// Returns the manifest of an active controller in the slot `marker`.
fn manifest(name: &str, field: &str, value: &str) -> Value {
    json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": name},
        "spec": {"world": "controller", "slot": "marker", "mode": "Active", "grants": ["read:*", "write:*"], field: value}})
}

fn condition<'a>(plugin: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = plugin["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|known| known["type"] == kind).unwrap_or(&Value::Null)
}

/// Waits as `kubectl wait --for=condition=Active` does, and checks the version.
async fn until_active(client: &mut Client, name: &str, number: u8) {
    let is_active = |plugin: &Value| {
        let is_current = plugin["status"]["observedGeneration"] == plugin["metadata"]["generation"];
        is_current && condition(plugin, "Active")["status"] == "True"
    };
    let plugin = client.until(RESOURCE, name, is_active).await;
    assert_eq!(plugin["spec"]["digest"], digest_of(&version(number)), "{plugin}");
    assert_eq!(plugin["status"]["phase"], "Ready", "{plugin}");
}

async fn until_reason(client: &mut Client, kind: &str, reason: &str) -> Value {
    let has_reason = |plugin: &Value| condition(plugin, kind)["reason"] == reason;
    client.until(RESOURCE, "mine", has_reason).await
}

async fn roll_back(bench: &TestServer, name: &str) {
    let request = rpc::PluginRequest { name: name.to_owned() };
    PluginsClient::new(bench.admin()).rollback(request).await.unwrap();
}

#[tokio::test]
async fn the_version_before_decides_until_an_image_is_pulled_and_after_its_rollback() {
    let source = Arc::new(Source::default());
    let bench = start(&source).await;
    let mut client = bench.objects();
    let error = client.apply(manifest("mine", "image", "a b")).await.unwrap_err();
    assert_eq!(error.causes[0].field, "spec.image");
    source.set("mine:1", Ok(version(1)));
    client.apply(manifest("mine", "image", "mine:1")).await.unwrap();
    until_active(&mut client, "mine", 1).await;

    source.set("mine:1", Ok(version(2)));
    let again = json!({"metadata": {"annotations": {"check": "now"}}});
    client
        .patch(RESOURCE, "mine", rpc::PatchType::Merge, again)
        .await
        .unwrap();
    until_reason(&mut client, "TagMoved", "TagMoved").await;
    until_active(&mut client, "mine", 1).await;

    source.set("unsigned:2", Err(PullError::Signature("no signature".to_owned())));
    source.set("text:2", Ok(b"text".to_vec()));
    for (image, reason) in [
        ("down:2", "ErrImagePull"),
        ("unsigned:2", "SignatureRefused"),
        ("text:2", "ComponentRefused"),
    ] {
        client.apply(manifest("mine", "image", image)).await.unwrap();
        let pending = until_reason(&mut client, "PullFailed", reason).await;
        assert_eq!(pending["status"]["phase"], "Pending");
        assert!(condition(&pending, "Active").is_null(), "{pending}");
        until_active(&mut client, "mine.previous", 1).await;
    }

    source.set("private/mine:2", Ok(version(2)));
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"},
        "stringData": {".dockerconfigjson": "{}"}});
    client.create(secret).await.unwrap();
    let mut second = manifest("mine", "image", "private/mine:2");
    second["spec"]["imagePullSecrets"] = json!([{"namespace": "default", "name": "login"}]);
    client.apply(second.clone()).await.unwrap();
    until_active(&mut client, "mine", 2).await;
    let previous = client.get(RESOURCE, "mine.previous").await.unwrap();
    assert_eq!(previous["spec"]["mode"], "LastGood");

    roll_back(&bench, "mine").await;
    let applied = client.apply(second).await.unwrap();
    assert!(applied.warnings.concat().contains("was rolled back"), "{applied:?}");
    until_active(&mut client, "mine.previous", 1).await;
    // Helm 3 sends only the fields that differ between two releases.
    let back = json!({"spec": {"image": "mine:1"}});
    client
        .patch(RESOURCE, "mine", rpc::PatchType::Merge, back)
        .await
        .unwrap();
    until_active(&mut client, "mine", 2).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_manifest_with_a_digest_swaps_and_does_not_undo_a_rollback() {
    let source = Arc::new(Source {
        requires_signatures: true,
        ..Source::default()
    });
    let bench = start(&source).await;
    let mut client = bench.objects();
    source.set("first:1", Ok(version(1)));
    client.apply(manifest("first", "image", "first:1")).await.unwrap();
    until_active(&mut client, "first", 1).await;
    let second = manifest("second", "digest", &digest_of(&version(1)));
    client.apply(second.clone()).await.unwrap();
    until_active(&mut client, "second", 1).await;
    assert_eq!(client.get(RESOURCE, "first").await.unwrap()["spec"]["mode"], "LastGood");
    roll_back(&bench, "second").await;
    client.apply(second).await.unwrap();
    assert_eq!(client.get(RESOURCE, "second").await.unwrap()["spec"]["mode"], "Standby");
    until_active(&mut client, "first", 1).await;

    let header = rpc::PluginHeader {
        name: "upload".to_owned(),
        ..Default::default()
    };
    let chunk = rpc::PluginChunk {
        header: Some(header),
        data: version(2).into(),
    };
    let mut plugins = PluginsClient::new(bench.admin());
    let error = ApiError::from(plugins.load(futures::stream::iter([chunk])).await.unwrap_err());
    assert_eq!(error.reason, Reason::Forbidden, "{error}");
    bench.stop().await;
}

#[tokio::test]
async fn a_controller_without_grants_waits_for_some() {
    let source = Arc::new(Source::default());
    source.set("mine:1", Ok(version(1)));
    let mut without = manifest("mine", "image", "mine:1");
    without["spec"]["grants"] = json!([]);

    // A leader of that level would allow it everything.
    let older = TestServer::start_as(|dir| {
        let mut older = config(dir);
        older.build.level = 13;
        older
    })
    .await;
    let error = older.objects().apply(without.clone()).await.unwrap_err();
    assert_eq!(error.causes[0].field, "spec.grants");
    older.stop().await;

    let bench = start(&source).await;
    let mut client = bench.objects();
    client.apply(without).await.unwrap();
    let pending = until_reason(&mut client, "PullFailed", "GrantsMissing").await;
    assert!(
        pending["spec"]["grants"][0].is_null() && pending["spec"]["digest"].is_null(),
        "{pending}"
    );
    assert!(
        pending["status"]["message"].to_string().contains("read:* and write:*"),
        "{pending}"
    );

    client.apply(manifest("mine", "image", "mine:1")).await.unwrap();
    until_active(&mut client, "mine", 1).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_digest_beside_an_image_must_be_the_stored_one() {
    let source = Arc::new(Source::default());
    let bench = start(&source).await;
    let mut client = bench.objects();
    source.set("mine:1", Ok(version(1)));
    source.set("mine:2", Ok(version(2)));
    let both = |image: &str, number: u8| {
        let mut plugin = manifest("mine", "image", image);
        plugin["spec"]["digest"] = digest_of(&version(number)).into();
        plugin
    };
    let error = client.apply(both("mine:1", 2)).await.unwrap_err();
    assert_eq!(error.causes[0].field, "spec.digest");
    client.apply(manifest("mine", "image", "mine:1")).await.unwrap();
    until_active(&mut client, "mine", 1).await;
    let error = client.apply(both("mine:1", 2)).await.unwrap_err();
    assert_eq!(error.causes[0].field, "spec.digest");
    client.apply(both("mine:1", 1)).await.unwrap();
    // An edit of the image leaves the digest in the text.
    client.apply(both("mine:2", 1)).await.unwrap();
    until_active(&mut client, "mine", 2).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_plugin_for_nodes_becomes_active_once_no_node_lags() {
    let source = Arc::new(Source::default());
    let bench = start(&source).await;
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-ipam").unwrap();
    source.set("ipam:1", Ok(bytes.to_vec()));
    let plugin = json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": "mine"},
        "spec": {"world": "ipam", "mode": "Active", "image": "ipam:1"}});
    let mut client = bench.objects();
    client.apply(plugin).await.unwrap();
    until_reason(&mut client, "Active", "PluginDecides").await;
    bench.stop().await;
}
