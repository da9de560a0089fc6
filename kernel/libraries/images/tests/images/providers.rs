//! Tests the kubelet's image credential providers, with the shell as their program.

use crate::{
    fake_registry::{FakeServer, Reply},
    registry_failures::Artifact,
    support::{TempStore, name, options, quiet},
};
use sampan_images::{Auth, CredentialProvider, InvalidProviders, PodAccount, Verification};
use serde_json::{Value, json};

const VERSION: &str = "credentialprovider.kubelet.k8s.io/v1";

fn provider(fields: &Value) -> Result<Auth, InvalidProviders> {
    let mut own = json!({"name": "sh", "apiVersion": VERSION, "matchImages": ["a"], "defaultCacheDuration": "12h"});
    own.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let file =
        json!({"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [own]});
    CredentialProvider::all_of(&file, "/bin".as_ref()).map(|all| Auth::Providers(all.into(), None))
}

/// Its login is `a:b`.
fn registry() -> FakeServer {
    FakeServer::start(|request| {
        if request.path.starts_with("/v2/public") || request.header("authorization") == Some("Basic YTpi") {
            return Artifact::new().answer(request);
        }
        Reply::new("401 Unauthorized", "").with("WWW-Authenticate", "Basic")
    })
}

async fn pull(auth: &Auth, image: String) -> Result<(), String> {
    let (scratch, options) = (TempStore::new(), options(auth.clone()));
    let pulled = scratch.store.pull(&name(&image), &options, quiet).await;
    pulled.map(drop).map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_is_asked_for_its_images_until_its_answer_is_cached() {
    let registry = registry();
    let (host, pattern) = (registry.address, format!("127.*.0.1:{}/team", registry.address.port()));
    for (key_type, duration, runs) in [
        ("Image", None, 2),
        ("Registry", Some("5h59m59.5s"), 1),
        ("Global", Some("0s"), 3),
    ] {
        let log = tempfile::NamedTempFile::new().unwrap();
        let answer = json!({"apiVersion": VERSION, "kind": "CredentialProviderResponse", "cacheKeyType": key_type,
            "cacheDuration": duration, "auth": {host.to_string(): {"username": "a", "password": "wrong"},
            &pattern: {"username": "a", "password": "b"}}});
        let fields = json!({"matchImages": [pattern], "args": ["-c", r#"cat >>"$0"; echo "$ANSWER""#, log.path()],
            "env": [{"name": "ANSWER", "value": answer.to_string()}]});
        let auth = provider(&fields).unwrap();
        assert!(pull(&auth, format!("{host}/other:1")).await.is_err());
        for image in ["one:1", "one:2", "two:1"] {
            pull(&auth, format!("{host}/team/{image}")).await.unwrap();
        }
        let requests = std::fs::read_to_string(log.path()).unwrap();
        let first =
            json!({"apiVersion": VERSION, "kind": "CredentialProviderRequest", "image": format!("{host}/team/one")});
        assert!(requests.starts_with(&first.to_string()), "{requests}");
        assert_eq!(requests.lines().count(), runs, "{key_type}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_is_named_without_the_output() {
    let registry = registry();
    let host = registry.address;
    for (script, cause) in [
        ("echo sesame; echo no role >&2; exit 3", "no role"),
        (r#"echo '"sesame"'"#, "its answer is not"),
    ] {
        let auth = provider(&json!({"matchImages": [host], "args": ["-c", script]})).unwrap();
        let error = pull(&auth, format!("{host}/app:1")).await.unwrap_err();
        assert!(error.contains(cause) && !error.contains("sesame"), "{error}");
        pull(&auth, format!("{host}/public:1")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_to_a_token_is_for_its_account_alone() {
    let (registry, scratch, log) = (registry(), TempStore::new(), tempfile::NamedTempFile::new().unwrap());
    let (host, image) = (registry.address, name(&format!("{}/app:1", registry.address)));
    let answer = json!({"apiVersion": VERSION, "kind": "CredentialProviderResponse", "cacheKeyType": "Global",
        "auth": {host.to_string(): {"username": "a", "password": "b"}}});
    let script = r#"tee -a "$0" | grep -q good && echo "$1""#;
    let fields = json!({"matchImages": [host], "args": ["-c", script, log.path(), answer.to_string()],
        "tokenAttributes": {"serviceAccountTokenAudience": "registry", "cacheType": "ServiceAccount",
        "requireServiceAccount": true, "requiredServiceAccountAnnotationKeys": ["role"]}});
    let of_node = provider(&fields).unwrap();
    assert_eq!(Vec::from_iter(of_node.audiences(&image)), ["registry"]);
    let of = |uid: &str, token: &str, key: &str| {
        let annotations = [key, "private"].map(|key| (key.to_owned(), "x".to_owned())).into();
        let [uid, audience, token] = [uid, "registry", token].map(str::to_owned);
        of_node.for_account(PodAccount {
            uid,
            annotations,
            audience,
            token,
        })
    };
    for (auth, is_allowed) in [
        (of("one", "good", "role"), true),
        (of("one", "cached", "role"), true),
        (of("two", "bad", "role"), false),
        (of("three", "good", "other"), false),
        (of_node.clone(), false),
    ] {
        let pulled = scratch.store.pull(&image, &options(auth.clone()), quiet).await;
        let admits = scratch.store.admits(
            &image,
            &scratch.store.resolve(&image).unwrap(),
            &[auth],
            &Verification::default(),
        );
        assert_eq!((pulled.is_ok(), admits), (is_allowed, is_allowed));
    }
    let requests = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(
        requests.matches(r#""serviceAccountAnnotations":{"role":"x"}"#).count(),
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_admits_the_secrets_that_pulled_it_or_all_after_a_pull_without_one() {
    let (registry, scratch) = (registry(), TempStore::new());
    let (host, image) = (registry.address, name(&format!("{}/public:1", registry.address)));
    let secret = |password: &str| {
        let config = json!({"auths": {host.to_string(): {"username": "a", "password": password}}});
        Auth::Config(config.to_string().into_bytes())
    };
    let all = [secret("b"), secret("c"), Auth::Anonymous];
    for (puller, admitted) in [(0, 1), (1, 2), (2, 3), (0, 3)] {
        let pulled = scratch
            .store
            .pull(&image, &options(all[puller].clone()), quiet)
            .await
            .unwrap();
        let admits = |auth: &&[Auth]| scratch.store.admits(&image, &pulled, auth, &Verification::default());
        assert!(scratch.store.admits(&image, &pulled, &[], &Verification::Never));
        assert_eq!(all.chunks(1).take_while(admits).count(), admitted);
    }
}

#[test]
fn an_unfit_field_is_refused_by_name() {
    let unfit = json!({"name": "missing", "apiVersion": "v1", "matchImages": ["r.example/*"], "tokenAttributes": {},
        "defaultCacheDuration": "soon", "unknown": 1});
    for (field, value) in unfit.as_object().unwrap() {
        let error = provider(&json!({field: value})).unwrap_err();
        assert_eq!(error.field, format!("providers[0].{field}"));
    }
}
