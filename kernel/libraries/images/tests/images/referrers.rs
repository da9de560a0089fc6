//! Tests where the bundle that signs a plugin is found.

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{KeyPair, SigningKey};
use sampan_images::{Digest, PublicKey, PullOptions, artifact};
use serde_json::{Value, json};

use crate::{
    fake_registry::{FakeServer, Reply},
    registry_failures::Artifact,
    support::{TempStore, name},
};

const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";

fn bundle(key: &KeyPair, subject: Digest) -> String {
    let statement = json!({"subject": [{"digest": {"sha256": subject.hex()}}],
        "predicateType": "https://sigstore.dev/cosign/sign/v1"});
    let (statement, kind) = (statement.to_string(), "application/vnd.in-toto+json");
    let message = format!("DSSEv1 {} {kind} {} {statement}", kind.len(), statement.len());
    let signature = STANDARD.encode(key.sign(message.as_bytes()).unwrap());
    let envelope = json!({"payload": STANDARD.encode(statement), "payloadType": kind,
        "signatures": [{"sig": signature}]});
    json!({"dsseEnvelope": envelope}).to_string()
}

fn descriptor(kind: &str, content: &str) -> Value {
    json!({"mediaType": kind, "artifactType": kind, "digest": Digest::of(content.as_bytes()), "size": content.len()})
}

fn index(manifests: &[Value]) -> Reply {
    Reply::new(
        "200 OK",
        json!({"schemaVersion": 2, "manifests": manifests}).to_string(),
    )
}

/// Pulls a signed plugin. `first_page` answers the referrers API, and the path that contains `place` lists the signature.
async fn pull(place: &'static str, first_page: impl Fn() -> Reply + Send + 'static) -> Result<(), String> {
    let (scratch, key) = (
        TempStore::new(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let bundle = bundle(&key, Digest::of(&Artifact::new().manifest));
    let manifest = json!({"schemaVersion": 2, "config": descriptor("", "{}"), "layers": [descriptor(BUNDLE, &bundle)]});
    let manifest = manifest.to_string();
    let server = FakeServer::start(move |request| {
        let is_asked = |content: &&String| request.path.ends_with(&Digest::of(content.as_bytes()).hex());
        if let Some(content) = [&bundle, &manifest].into_iter().find(is_asked) {
            return Reply::new("200 OK", content.as_str());
        }
        match request.path.as_str() {
            path if path.contains(place) && !path.ends_with(".sig") => index(&[descriptor(BUNDLE, &manifest)]),
            path if path.contains("/referrers/") => first_page(),
            path if path.contains("/manifests/sha256") => Reply::new("404 Not Found", ""),
            _ => Artifact::new().answer(request),
        }
    });
    let file = scratch.dir.path().join("cosign.pub");
    std::fs::write(&file, key.public_key_pem()).unwrap();
    let (image, keys) = (
        name(&format!("{}/app:1", server.address)),
        PublicKey::read_all(&file).unwrap(),
    );
    let pulled = artifact::pull(&image, &PullOptions::default(), &keys).await;
    pulled.map(drop).map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_api_the_tag_is_read() {
    for status in ["400 Bad Request", "404 Not Found", "406 Not Acceptable", "200 OK"] {
        let answer = move || Reply::new(status, "<html>");
        assert_eq!(pull("/manifests/sha256-", answer).await, Ok(()), "{status}");
        let error = pull("nowhere", answer).await.unwrap_err();
        assert!(error.contains("has no signature"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_pages_are_read_up_to_a_limit() {
    let page = || index(&vec![descriptor("other", ""); 100]).with("Link", r#"</a>; rel=prev, <?page=2>; rel="next""#);
    assert_eq!(pull("?page=2", page).await, Ok(()));
    let error = pull("nowhere", page).await.unwrap_err();
    assert!(error.contains("larger than the limit"), "{error}");
}
