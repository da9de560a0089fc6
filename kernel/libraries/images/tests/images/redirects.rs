//! Tests that credentials and tokens go only to the origin that they are for.

use std::sync::{Arc, Mutex};

use sampan_images::{Auth, ImageError, PullOptions, artifact};

use crate::{
    fake_registry::{FakeServer, Reply, Request},
    registry_failures::Artifact,
    support::{Registry, RegistryConfig, TempStore, have, name, options, quiet},
};

/// `a:b`, and the identity token `refresh`.
const PASSWORD: &str = "YTpi";
const IDENTITY: &str = "PHRva2VuPjpyZWZyZXNo";

/// A server, and the distinct `Authorization` headers and bodies that it has received.
struct Recorded {
    server: FakeServer,
    secrets: Arc<Mutex<Vec<String>>>,
}

impl Recorded {
    fn start(answer: impl Fn(&Request) -> Reply + Send + 'static) -> Self {
        let secrets = Arc::new(Mutex::new(Vec::new()));
        let seen = secrets.clone();
        let server = FakeServer::start(move |request| {
            let mut seen = seen.lock().unwrap();
            for secret in [request.header("authorization").unwrap_or_default(), &request.body] {
                if !secret.is_empty() && !seen.iter().any(|known| known == secret) {
                    seen.push(secret.to_owned());
                }
            }
            answer(request)
        });
        Self { server, secrets }
    }

    fn url(&self) -> String {
        format!("http://{}", self.server.address)
    }

    fn secrets(&self) -> Vec<String> {
        self.secrets.lock().unwrap().clone()
    }

    async fn pull(&self, entry: &str) -> Result<(), ImageError> {
        let (scratch, image) = (TempStore::new(), name(&format!("{}/app:1", self.server.address)));
        let options = options(Auth::Entry(entry.to_owned()));
        scratch.store.pull(&image, &options, quiet).await.map(drop)
    }
}

fn redirect(to: String) -> Reply {
    Reply::new("307 Temporary Redirect", "").with("Location", to)
}

fn challenge(request: &Request) -> Reply {
    let realm = format!(r#"Bearer realm="http://{}/token""#, request.header("host").unwrap());
    Reply::new("401 Unauthorized", "").with("WWW-Authenticate", realm)
}

/// Starts a server that gives out `token`, and answers the requests that have it.
fn with_token(token: &'static str, answer: impl Fn(&Request) -> Reply + Send + 'static) -> Recorded {
    Recorded::start(move |request| {
        if request.path.starts_with("/token") {
            Reply::new("200 OK", format!(r#"{{"token":"{token}"}}"#))
        } else if request.header("authorization") == Some(format!("Bearer {token}").as_str()) {
            answer(request)
        } else {
            challenge(request)
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_storage_gets_no_token_at_any_hop() {
    let storage = Recorded::start(|request| match request.path.strip_prefix("/first") {
        Some(rest) => redirect(format!("/second{rest}")),
        None => Artifact::new().answer(request),
    });
    let url = storage.url();
    let registry = with_token("own", move |request| redirect(format!("{url}/first{}", request.path)));
    registry.pull(PASSWORD).await.unwrap();
    assert_eq!(registry.secrets(), ["Basic YTpi", "Bearer own"]);
    assert_eq!(storage.secrets(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_origin_gets_the_token_that_it_asked_for() {
    let back = with_token("back", |request| Artifact::new().answer(request));
    let url = back.url();
    let front = with_token("front", move |request| redirect(format!("{url}{}", request.path)));
    front.pull(PASSWORD).await.unwrap();
    assert_eq!(front.secrets(), ["Basic YTpi", "Bearer front"]);
    assert_eq!(back.secrets(), ["Bearer back"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_origin_that_asks_for_the_password_is_named() {
    let back = Recorded::start(|_| Reply::new("401 Unauthorized", "").with("WWW-Authenticate", "Basic"));
    let url = back.url();
    let front = Recorded::start(move |request| redirect(format!("{url}{}", request.path)));
    let error = front.pull(PASSWORD).await.unwrap_err().to_string();
    assert!(error.contains(&format!("it redirects to {}", back.url())), "{error}");
    assert_eq!([front.secrets(), back.secrets()].concat(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_redirect_of_a_token_service_takes_no_credentials_along() {
    for entry in [PASSWORD, IDENTITY] {
        let other = Recorded::start(|request| match request.path.as_str() {
            "/first" => redirect("/second".to_owned()),
            _ => Reply::new("200 OK", r#"{"token":"anonymous"}"#),
        });
        let url = other.url();
        let registry = Recorded::start(move |request| match request.header("authorization") {
            _ if request.path.starts_with("/token") => redirect(format!("{url}/first")),
            Some("Bearer anonymous") => Artifact::new().answer(request),
            _ => challenge(request),
        });
        registry.pull(entry).await.unwrap();
        assert_eq!(registry.secrets().len(), 2, "{:?}", registry.secrets());
        assert_eq!(other.secrets(), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redirects_end() {
    let registry = Recorded::start(|request| redirect(request.path.clone()));
    let error = registry.pull(PASSWORD).await.unwrap_err().to_string();
    assert!(error.contains("redirected too often"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_without_tls_may_redirect_to_a_store_with_tls() {
    if !have(&["docker-registry"]) {
        return;
    }
    let signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let tls = Some((signed.cert.pem(), signed.signing_key.serialize_pem()));
    let (scratch, storage) = (
        TempStore::new(),
        Registry::start(&RegistryConfig { password: false, tls }),
    );
    let options = PullOptions {
        extra_ca: vec![storage.dir.path().join("cert.pem")],
        ..PullOptions::default()
    };
    let component = b"\0asm\x0d\0\x01\0".to_vec();
    artifact::push(&storage.image("app:1"), component, "a.wasm".as_ref(), &options)
        .await
        .unwrap();
    let host = storage.host.clone();
    let front = FakeServer::start(move |request| redirect(format!("https://{host}{}", request.path)));
    let image = name(&format!("{}/app:1", front.address));
    scratch.store.pull(&image, &options, quiet).await.unwrap();
}
