//! Backends with TLS, and backends that have a name in place of addresses.
use crate::ingress::{
    entries::{TestAuthority, pool_at, site},
    fixtures::{Backend, TEST_TIMEOUT, Table, config, full, get, secret, start},
};
use http::{Request, Response};
use hyper::{
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use sampan_data_plane::ingress::IngressConfig;
use sampan_node_plugins::ingress::{Authority, BackendTls, DnsBackend, Pool, Protocol, ServerValidation, SubjectName};
use std::{
    convert::Infallible,
    net::IpAddr,
    sync::{Arc, Mutex},
};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// Answers with the server name, the number of the client's certificates, and the request's URI.
pub async fn describe(stream: TlsStream<TcpStream>) {
    let tls = stream.get_ref().1;
    let facts = format!(
        "{} {}",
        tls.server_name().unwrap_or("-"),
        tls.peer_certificates().map_or(0, <[_]>::len)
    );
    let service = service_fn(move |request: Request<_>| {
        std::future::ready(Ok::<_, Infallible>(Response::new(full(format!(
            "{facts} {}",
            request.uri()
        )))))
    });
    let _ = if tls.alpn_protocol() == Some(b"h2") {
        http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(stream), service)
            .await
    } else {
        http1::Builder::new()
            .serve_connection(TokioIo::new(stream), service)
            .await
    };
}

pub fn authority() -> Authority {
    Authority::ConfigMap(secret("ca"))
}

pub fn verified(server_name: &str, names: Vec<SubjectName>) -> BackendTls {
    BackendTls {
        server_name: Some(server_name.to_owned()),
        validation: Some(ServerValidation {
            authorities: vec![authority()],
            names,
        }),
        client_certificate: None,
    }
}

fn table(backend: &Backend, protocol: Protocol, tls: &BackendTls) -> Table {
    let pool = Pool {
        protocol,
        tls: Some(tls.clone()),
        ..pool_at("web", backend.address)
    };
    Table::of(site("", "", None, pool))
}

fn patient() -> IngressConfig {
    let mut config = config();
    config.cluster_ranges.clear();
    config.timeouts.connect = TEST_TIMEOUT;
    config
}

const REFUSED: &str = "the TLS handshake with the backend failed\n";

#[tokio::test]
async fn a_backend_needs_its_name_and_gets_the_client_certificate() {
    let (ca, mut ingress) = (TestAuthority::new("ours"), start(patient(), Table::default()));
    let backend = ca.backend("web.test", describe).await;
    ingress.proxy.set_authority(authority(), Some(&ca.pem()));
    ingress.proxy.set_certificate(secret("good"), Some(&ca.issue("proxy")));
    ingress.proxy.set_certificate(secret("bad"), None);
    let dns = |name: &str| SubjectName::Dns(name.to_owned());
    let uri = |name: &str| SubjectName::Uri(format!("spiffe://{name}"));
    let with = |name| BackendTls {
        client_certificate: Some(secret(name)),
        ..verified("web.test", vec![])
    };
    let unverified = BackendTls {
        server_name: None,
        validation: None,
        client_certificate: None,
    };
    for (tls, expected) in [
        (unverified, "- 0 /"),
        (verified("x.test", vec![]), REFUSED),
        (verified("web.test", vec![]), "web.test 0 /"),
        (verified("x.test", vec![uri("y"), dns("web.test")]), "x.test 0 /"),
        (verified("x.test", vec![uri("web.test")]), "x.test 0 /"),
        (verified("web.test", vec![dns("y"), uri("y")]), REFUSED),
        (with("good"), "web.test 1 /"),
        (with("bad"), REFUSED),
    ] {
        ingress.set_table(table(&backend, Protocol::Http1, &tls));
        assert_eq!(get(&ingress, "a", "/").await.1, expected, "{tls:?}");
    }
}

#[tokio::test]
async fn open_connections_to_a_backend_end_with_its_authority() {
    let ca = TestAuthority::new("ours");
    let backend = ca.backend("web.test", describe).await;
    for (protocol, expected, next) in [
        (Protocol::Http1, "web.test 0 /", None),
        (
            Protocol::Http2,
            "web.test 0 https://a/",
            Some(TestAuthority::new("next").pem()),
        ),
    ] {
        let ingress = start(patient(), table(&backend, protocol, &verified("web.test", vec![])));
        ingress.proxy.set_authority(authority(), Some(&ca.pem()));
        assert_eq!(get(&ingress, "a", "/").await.1, expected);
        ingress.proxy.set_authority(authority(), next.as_deref());
        assert_eq!(get(&ingress, "a", "/").await, (502, REFUSED.to_owned()));
    }
}

fn named(name: &str, backend: &Backend) -> Table {
    let dns = Some(DnsBackend {
        name: name.to_owned(),
        port: backend.address.port(),
    });
    Table::of(site(
        "",
        "",
        None,
        Pool {
            dns,
            ..Pool::new("web", Vec::new())
        },
    ))
}

#[tokio::test]
async fn no_name_leads_to_the_loopback() {
    let (backend, mut own) = (Backend::named("web").await, config());
    let addresses = ["127.0.0.1", "::ffff:127.0.0.1"].map(|address| address.parse().unwrap());
    own.resolver = Arc::new(move |_| Box::pin(async move { Some(addresses.to_vec()) }));
    for name in ["nas.test", "127.0.0.1"] {
        let (status, words) = get(&start(own.clone(), named(name, &backend)), "a", "/").await;
        assert!(status == 502 && words.contains("may not connect"), "{status} {words}");
    }
    assert_eq!(backend.connections(), 0);
}

#[tokio::test]
async fn a_name_is_resolved_again_and_each_answer_is_checked() {
    let (backend, mut own) = (Backend::named_at("127.0.0.2:0".parse().unwrap(), "web").await, config());
    own.cluster_ranges.clear();
    // In this test one address of the loopback stands for a machine beside the cluster.
    own.may_be_backend = |address| address == IpAddr::from([127, 0, 0, 2]);
    let answers = [
        Some(vec![backend.address.ip()]),
        None,
        Some(vec![[127, 0, 0, 1].into()]),
    ];
    let answers = Mutex::new(answers.into_iter());
    own.resolver = Arc::new(move |_| Box::pin(std::future::ready(answers.lock().unwrap().next().flatten())));
    let ingress = start(own, named("nas.test", &backend));
    let mut last = get(&ingress, "a", "/").await;
    assert_eq!(last.0, 200);
    let mut fails = async || {
        last = get(&ingress, "a", "/").await;
        last.0 != 200
    };
    test_support::until_async!(fails().await, within TEST_TIMEOUT, every 100 ms, "the first answer stays");
    assert!(last.1.contains("may not connect"), "{last:?}");
}

#[tokio::test]
async fn only_the_name_of_a_service_leads_into_the_cluster() {
    let backend = Backend::named("web").await;
    let address = backend.address.ip();
    let resolving = |mut own: IngressConfig| {
        own.may_be_backend = |_| true;
        own.resolver = Arc::new(move |_| Box::pin(async move { Some(vec![address]) }));
        own
    };

    let among_pods = start(resolving(config()), named("alias.test", &backend));
    let mut at_node = start(resolving(patient()), named("alias.test", &backend));
    at_node.proxy.set_cluster_addresses([address].into());
    for ingress in [among_pods, at_node] {
        let (status, words) = get(&ingress, "a", "/").await;
        assert!(status == 503 && words.contains("name its Service"), "{status} {words}");
    }
    assert_eq!(backend.connections(), 0);

    let of_service = start(resolving(config()), named("web-0.web.shop.svc", &backend));
    assert_eq!(get(&of_service, "a", "/").await.0, 200);
}

#[tokio::test]
async fn a_backend_that_is_the_proxy_is_reported() {
    let mut ingress = start(patient(), Table::default());
    ingress.set_table(Table::of(site(
        "",
        "",
        None,
        pool_at("self", ingress.http_addresses()[0]),
    )));
    assert_eq!(get(&ingress, "a", "/").await.0, 508);
}
