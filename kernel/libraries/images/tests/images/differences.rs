//! Tests images, registries and pull secrets that are unusual, and that containerd and the kubelet accept.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use sampan_images::{Auth, Digest, Image, ImageError, Platform, PullOptions, Reference, artifact};
use serde_json::{Value, json};

use crate::{
    fake_registry::{FakeServer, Reply},
    registry_failures::Artifact,
    support::{Registry, RegistryConfig, TempStore, have, name, options, quiet},
};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// A registry with documents by tag and digest, and the methods of the requests for manifests.
struct Documents {
    server: FakeServer,
    content: Arc<Mutex<HashMap<String, String>>>,
    methods: Arc<Mutex<Vec<String>>>,
}

impl Documents {
    fn start() -> Self {
        let content = Arc::new(Mutex::new(HashMap::<String, String>::new()));
        let methods = Arc::new(Mutex::new(Vec::<String>::new()));
        let (served, seen) = (content.clone(), methods.clone());
        let server = FakeServer::start(move |request| {
            if request.path.contains("/manifests/") {
                seen.lock().unwrap().push(request.method.clone());
            }
            let found = served
                .lock()
                .unwrap()
                .get(request.path.rsplit('/').next().unwrap())
                .cloned();
            let Some(text) = found else {
                return Reply::new("404 Not Found", "");
            };
            let digest = Digest::of(text.as_bytes()).to_string();
            Reply::new("200 OK", text).with("Docker-Content-Digest", digest)
        });
        Self {
            server,
            content,
            methods,
        }
    }

    /// Stores a document, and returns its descriptor.
    fn put(&self, tag: &str, media_type: &str, document: &Value) -> Value {
        let text = document.to_string();
        let digest = Digest::of(text.as_bytes()).to_string();
        let descriptor = json!({"mediaType": media_type, "digest": digest, "size": text.len()});
        let mut content = self.content.lock().unwrap();
        content.extend([(tag.to_owned(), text.clone()), (digest, text)]);
        descriptor
    }

    /// Stores an image without layers, and returns its entry for an index, which names this node's platform.
    fn image(&self, tag: &str, architecture: &str) -> Value {
        let config = json!({"os": "linux", "architecture": architecture, "config": {"Cmd": [tag]},
            "rootfs": {"type": "layers", "diff_ids": []}});
        let config = self.put("config", "application/vnd.oci.image.config.v1+json", &config);
        let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": []});
        let mut entry = self.put(tag, MANIFEST, &manifest);
        entry["platform"] = json!({"os": "linux", "architecture": Platform::here().architecture});
        entry
    }

    fn index(&self, tag: &str, entries: &[Value]) -> Value {
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries});
        self.put(tag, INDEX, &index)
    }

    fn name(&self, tag: &str) -> Reference {
        name(&format!("{}/app:{tag}", self.server.address))
    }

    async fn pull(&self, scratch: &TempStore, tag: &str) -> Result<Image, ImageError> {
        let options = PullOptions::default();
        scratch.store.pull(&self.name(tag), &options, quiet).await
    }

    fn requests(&self) -> String {
        std::mem::take(&mut *self.methods.lock().unwrap()).join(" ")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_platform_of_an_index_counts_and_not_that_of_the_config() {
    let (registry, scratch) = (Documents::start(), TempStore::new());
    registry.index("mislabeled", &[registry.image("inner", "s390x")]);
    let error = registry.pull(&scratch, "inner").await.unwrap_err();
    assert!(matches!(error, ImageError::WrongPlatform { .. }), "{error}");
    for _ in 0..2 {
        let image = registry.pull(&scratch, "mislabeled").await.unwrap();
        assert_eq!(image.platform, Platform::here().to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_may_be_nested() {
    let (registry, scratch) = (Documents::start(), TempStore::new());
    let plain = registry.image("plain", &Platform::here().architecture);
    let mut foreign = registry.image("foreign", "s390x");
    foreign["platform"]["architecture"] = "s390x".into();
    let middle = registry.index("middle", std::slice::from_ref(&plain));
    let top = registry.index("nested", &[foreign, middle]);
    let image = registry.pull(&scratch, "nested").await.unwrap();
    assert_eq!(top["digest"], image.digest.to_string());
    assert_eq!(plain["digest"], image.manifest.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_at_the_same_time_count_as_one_and_each_asks_the_registry() {
    let (registry, scratch) = (Documents::start(), TempStore::new());
    registry.index("latest", &[registry.image("first", &Platform::here().architecture)]);
    let six = || futures::future::join_all((0..6).map(|_| registry.pull(&scratch, "latest")));
    let content = std::mem::take(&mut *registry.content.lock().unwrap());
    assert!(six().await.iter().all(Result::is_err));
    assert_eq!(registry.requests(), "GET GET GET GET GET GET");

    *registry.content.lock().unwrap() = content;
    assert!(six().await.iter().all(Result::is_ok));
    assert_eq!(registry.requests(), "GET GET HEAD HEAD HEAD HEAD HEAD");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_that_is_present_takes_no_counted_pull() {
    let (registry, scratch) = (Documents::start(), TempStore::new());
    let here = Platform::here().architecture;
    for tag in ["latest", "alias"] {
        registry.index(tag, &[registry.image("first", &here)]);
    }
    let first = registry.pull(&scratch, "latest").await.unwrap();
    assert_eq!(registry.requests(), "GET GET");
    assert_eq!(registry.pull(&scratch, "latest").await.unwrap(), first);
    assert_eq!(registry.pull(&scratch, "alias").await.unwrap().digest, first.digest);
    let resolved = artifact::resolve(&registry.name("latest"), &PullOptions::default()).await;
    assert_eq!(resolved.unwrap(), first.digest);
    assert_eq!(registry.requests(), "HEAD HEAD HEAD");

    registry.index("latest", &[registry.image("second", &here)]);
    assert_ne!(registry.pull(&scratch, "latest").await.unwrap().digest, first.digest);
    assert_eq!(registry.requests(), "HEAD GET GET");
    registry.content.lock().unwrap().clear();
    let error = registry.pull(&scratch, "latest").await.unwrap_err();
    assert!(matches!(error, ImageError::NotFound { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_self_signed_certificate_is_its_own_authority() {
    if !have(&["docker-registry"]) {
        return;
    }
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    // As `openssl req -x509` does.
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let tls = Some((parameters.self_signed(&key).unwrap().pem(), key.serialize_pem()));
    let registry = Registry::start(&RegistryConfig { password: false, tls });
    let (scratch, image) = (TempStore::new(), registry.image("none:1"));
    let mut options = PullOptions::default();
    let error = scratch.store.pull(&image, &options, quiet).await.unwrap_err();
    assert!(error.to_string().contains("its certificate is not trusted"), "{error}");
    options.extra_ca.push(registry.dir.path().join("cert.pem"));
    let error = scratch.store.pull(&image, &options, quiet).await.unwrap_err();
    assert!(matches!(error, ImageError::NotFound { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_forms_of_pull_secrets() {
    let server = FakeServer::start(|request| match request.header("authorization") {
        Some("Basic dXNlcjpzZWNyZXQ=") => Artifact::new().answer(request),
        _ => Reply::new("401 Unauthorized", "").with("WWW-Authenticate", "Basic"),
    });
    let (scratch, image) = (TempStore::new(), name(&format!("{}/team/app:1", server.address)));
    let (host, glob) = (image.registry(), format!("12*.0.0.*:{}", server.address.port()));
    let secret = |config: &Value| Auth::Config(config.to_string().into_bytes());
    let right = json!({"auth": "dXNlcjpzZWNyZXQ="});
    for config in [
        json!({"auths": {glob: right}}),
        json!({host: right}),
        json!({"auths": {host: {"auth": "dXNlcjpzZWNyZXQ"}}}),
        json!({"auths": {host: {"auth": "dXNlcjpz\nZWNyZXQ=\n"}}}),
        json!({"auths": {host: {"Username": "user", "Password": "secret"}}}),
    ] {
        let pulled = scratch.store.pull(&image, &options(secret(&config)), quiet).await;
        assert!(pulled.is_ok(), "{config}: {pulled:?}");
    }
    let team = format!("{host}/team");
    let both = secret(&json!({"auths": {host: right, team: {"auth": "YTpi"}}}));
    let mut accepted = Vec::new();
    for auth in both.alternatives(&image) {
        accepted.push(scratch.store.pull(&image, &options(auth), quiet).await.is_ok());
    }
    assert_eq!(accepted, [false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_has_the_scope_that_the_registry_asks_for() {
    let server = FakeServer::start(|request| {
        if request.path.starts_with("/token") && request.path.ends_with("&scope=other") {
            return Reply::new("200 OK", r#"{"token":"good"}"#);
        }
        if request.header("authorization") == Some("Bearer good") {
            return Artifact::new().answer(request);
        }
        let host = request.header("host").unwrap();
        let challenge = format!(r#"Bearer realm="http://{host}/token",scope="other""#);
        Reply::new("401 Unauthorized", "").with("WWW-Authenticate", challenge)
    });
    let (scratch, image) = (TempStore::new(), name(&format!("{}/app:1", server.address)));
    let options = PullOptions::default();
    scratch.store.pull(&image, &options, quiet).await.unwrap();
}
