//! Tests mirrors and identity tokens.

use std::sync::mpsc;

use sampan_images::{Auth, ImageError};

use crate::{
    fake_registry::{FakeServer, Reply},
    registry_failures::Artifact,
    support::{TempStore, name, options, quiet},
};

#[tokio::test(flavor = "multi_thread")]
async fn mirrors_are_tried_in_order_and_then_the_registry() {
    let (seen, requests) = mpsc::channel();
    let mirror = FakeServer::start(move |request| {
        seen.send(request.header("authorization").is_some()).unwrap();
        match request.path.split('/').collect::<Vec<_>>()[2..] {
            ["locked", ..] => Reply::new("401 Unauthorized", "").with("WWW-Authenticate", "Basic"),
            ["corrupt", _, "blobs", _] => Reply::new("200 OK", vec![7; 1000]),
            ["corrupt", ..] => Artifact::new().answer(request),
            ["good", "cached", _, last] if last.contains("?ns=127.0.0.1:") => Artifact::new().answer(request),
            _ => Reply::new("404 Not Found", ""),
        }
    });
    let registry = FakeServer::start(|request| match request.path.split('/').nth(2) {
        Some("fresh") => Artifact::new().answer(request),
        _ => Reply::new("404 Not Found", ""),
    });
    let mut options = options(Auth::Entry("YTpi".to_owned()));
    let mirrors =
        ["locked", "corrupt", "good"].map(|prefix| format!("{}={}/{prefix}", registry.address, mirror.address));
    options.mirrors = mirrors.map(|mirror| mirror.parse().unwrap()).into();
    for repository in ["cached", "fresh"] {
        let (scratch, image) = (TempStore::new(), name(&format!("{}/{repository}:1", registry.address)));
        scratch.store.pull(&image, &options, quiet).await.unwrap();
        assert!(scratch.store.resolve(&image).is_some());
    }
    let (scratch, image) = (TempStore::new(), name(&format!("{}/none:1", registry.address)));
    let error = scratch.store.pull(&image, &options, quiet).await.unwrap_err();
    assert!(matches!(error, ImageError::NotFound { .. }), "{error}");
    assert_eq!(error.to_string().matches("; mirror ").count(), 3, "{error}");
    assert!(!requests.try_iter().any(|with_credentials| with_credentials));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identity_token_is_exchanged() {
    const FORM: &str = "service=here&scope=repository%3Aapp%3Apull&client_id=sampan&grant_type=refresh_token";
    let server = FakeServer::start(
        |request| match (request.path.as_str(), request.header("authorization")) {
            ("/token", _) if request.body == format!("{FORM}&refresh_token=a%2Bb") => {
                Reply::new("200 OK", r#"{"access_token":"good"}"#)
            }
            ("/token", _) => Reply::new("400 Bad Request", r#"{"error":"invalid_grant"}"#),
            (_, Some("Bearer good")) => Artifact::new().answer(request),
            _ => {
                let host = request.header("host").unwrap();
                let challenge = format!(r#"Bearer realm="http://{host}/token",service="here""#);
                Reply::new("401 Unauthorized", "").with("WWW-Authenticate", challenge)
            }
        },
    );
    let (scratch, image) = (TempStore::new(), name(&format!("{}/app:1", server.address)));
    let config = |token: &str| {
        let config = serde_json::json!({"auths": {image.registry(): {"auth": "YTo=", "identitytoken": token}}});
        Auth::Config(config.to_string().into_bytes())
    };
    let forwarded = Auth::Entry(config("a+b").entry(&image).await.unwrap().0.unwrap());
    for auth in [config("a+b"), forwarded] {
        scratch.store.pull(&image, &options(auth), quiet).await.unwrap();
    }
    let error = scratch
        .store
        .pull(&image, &options(config("old")), quiet)
        .await
        .unwrap_err();
    assert!(matches!(error, ImageError::Unauthorized { .. }), "{error}");
}
