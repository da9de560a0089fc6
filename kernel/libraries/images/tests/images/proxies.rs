//! Tests the proxy variables with a registry without TLS.

use sampan_images::PullOptions;
use sampan_tls::Proxies;

use crate::{
    fake_registry::{FakeServer, Reply},
    registry_failures::Artifact,
    support::{TempStore, name, quiet},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_without_tls_is_asked_through_the_proxy() {
    let proxy = FakeServer::start(|request| match request.header("proxy-authorization") {
        Some("Basic YTpi") if request.path.starts_with("http://registry.invalid:5000/") => {
            Artifact::new().answer(request)
        }
        _ => Reply::new("407 Proxy Authentication Required", ""),
    });
    let scratch = TempStore::new();
    let pull = async |login: &str, registry: &str| {
        let options = PullOptions {
            plain_http: vec![registry.to_owned()],
            proxies: Proxies::from_variables(|name| {
                (name == "HTTP_PROXY").then(|| format!("{login}@{}", proxy.address))
            }),
            ..PullOptions::default()
        };
        scratch
            .store
            .pull(&name(&format!("{registry}/a:1")), &options, quiet)
            .await
    };
    let error = pull("a:wrong", "registry.invalid:5000").await.unwrap_err().to_string();
    assert!(
        error.contains(&format!("the proxy http://{}/", proxy.address)),
        "{error}"
    );
    pull("a:b", "registry.invalid:5000").await.unwrap();
    let on_loopback = FakeServer::start(|request| Artifact::new().answer(request));
    pull("a:wrong", &on_loopback.address.to_string()).await.unwrap();
}
