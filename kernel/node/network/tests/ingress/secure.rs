//! HTTP over TLS: selection of the certificate and of the protocol.
use crate::ingress::fixtures::{
    Backend, TEST_TIMEOUT, TableBuilder, TestClient, TestIngress, config, figure, full, secret, start,
};
use http::Request;
use http_body_util::BodyExt;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use sampan_tls::KeyPair;
use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

pub fn issue(names: &[&str]) -> KeyPair {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    KeyPair {
        cert_pem: made.cert.pem(),
        key_pem: made.signing_key.serialize_pem(),
    }
}

/// Connects to a host name, and trusts a single certificate.
pub async fn connect(
    ingress: &TestIngress,
    name: &str,
    trusted: &KeyPair,
    alpn: &[&[u8]],
) -> io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(trusted.cert_pem.as_bytes()).unwrap())
        .unwrap();
    let provider = sampan_tls::provider();
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
    let stream = TcpStream::connect(ingress.https_addresses()[0]).await?;
    let name = ServerName::try_from(name.to_owned()).unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

async fn get(ingress: &TestIngress, name: &str, trusted: &KeyPair) -> Result<(u16, String), String> {
    let stream = connect(ingress, name, trusted, &[])
        .await
        .map_err(|error| error.to_string())?;
    let mut client = TestClient::over(stream, false).await;
    client.get(name, "/").await.map_err(|error| error.to_string())
}

fn set_certificate(ingress: &TestIngress, name: &str, pair: &KeyPair) {
    ingress.proxy.set_certificate(secret(name), Some(pair));
}

async fn fixtures() -> (Backend, TestIngress) {
    let backend = Backend::named("web").await;
    let table = TableBuilder::default()
        .pool("web", &[(backend.address, 1)])
        .host("", &[("/", "web")])
        .certificate("shop.example", "shop")
        .certificate("one.shop.example", "shop")
        .certificate("*.shop.example", "wild")
        .done();
    let ingress = start(config(), table);
    (backend, ingress)
}

#[tokio::test]
async fn a_handshake_waits_for_its_secret() {
    let ((_backend, ingress), shop) = (fixtures().await, issue(&["shop.example"]));
    let begun = Instant::now();
    let arrives_late = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        set_certificate(&ingress, "shop", &shop);
        begun.elapsed()
    };
    let (answer, delay) = tokio::join!(get(&ingress, "shop.example", &shop), arrives_late);
    // The proxy waits for one second, which a stall of the machine may exceed.
    assert!(answer.is_ok() || delay >= Duration::from_secs(1), "{answer:?}");
}

#[tokio::test]
async fn the_certificate_is_that_of_the_name() {
    let (_backend, mut ingress) = fixtures().await;
    let (shop, wild) = (issue(&["shop.example"]), issue(&["*.shop.example"]));
    assert!(get(&ingress, "shop.example", &shop).await.is_err(), "none is there yet");
    set_certificate(&ingress, "shop", &shop);
    set_certificate(&ingress, "wild", &wild);
    let (status, body) = get(&ingress, "shop.example", &shop).await.unwrap();
    assert_eq!(status, 200);
    assert!(body.contains("x-forwarded-proto: https"), "{body}");
    assert_eq!(get(&ingress, "two.shop.example", &wild).await.unwrap().0, 200);
    assert!(
        get(&ingress, "one.shop.example", &wild).await.is_err(),
        "the exact one comes first"
    );
    // Without a certificate for the name, the client gets the fallback, and no other host's.
    for name in ["shop.other", "a.b.shop.example", "example"] {
        let error = get(&ingress, name, &shop).await.unwrap_err();
        assert!(error.contains("UnknownIssuer"), "{name}: {error}");
    }
    test_support::until_async!(figure(&ingress, "sampan_ingress_handshake_failures_total") >= 4,
        within TEST_TIMEOUT, every 5 ms, "a failure is not counted");
    let unchecked = TlsConnector::from(Arc::new(sampan_tls::unverified(&[]).unwrap()));
    let stream = TcpStream::connect(ingress.https_addresses()[0]).await.unwrap();
    let stream = unchecked.connect("example".try_into().unwrap(), stream).await.unwrap();
    assert_eq!(
        TestClient::over(stream, false)
            .await
            .get("example", "/")
            .await
            .unwrap()
            .0,
        200
    );
    // A default certificate is used for all other names.
    let table = TableBuilder::default().certificate("", "shop").done();
    ingress.set_table(table);
    let error = get(&ingress, "shop.other", &shop).await.unwrap_err();
    assert!(error.contains("certificate"), "{error}");
    assert_eq!(get(&ingress, "shop.example", &shop).await.unwrap().0, 404);
    ingress.shutdown().await;
}

#[tokio::test]
async fn a_host_whose_secret_is_unknown_shows_no_other_certificate() {
    let (_backend, ingress) = fixtures().await;
    let unchecked = TlsConnector::from(Arc::new(sampan_tls::unverified(&[]).unwrap()));
    let gets_any = async |name: &'static str| {
        let stream = TcpStream::connect(ingress.https_addresses()[0]).await.unwrap();
        unchecked.connect(name.try_into().unwrap(), stream).await.is_ok()
    };
    assert!(!gets_any("shop.example").await);
    assert!(gets_any("other.example").await, "it has no Secret");
    ingress.proxy.set_certificate(secret("shop"), None);
    assert!(gets_any("shop.example").await, "its Secret has no certificate");
    ingress.proxy.forget_certificate(&secret("shop"));
    assert!(!gets_any("shop.example").await);
}

#[tokio::test]
async fn a_certificate_is_swapped_under_way() {
    let (_backend, ingress) = fixtures().await;
    let (old, new) = (issue(&["shop.example"]), issue(&["shop.example"]));
    set_certificate(&ingress, "shop", &old);
    let stream = connect(&ingress, "shop.example", &old, &[]).await.unwrap();
    let mut before = TestClient::over(stream, false).await;
    assert_eq!(before.get("shop.example", "/").await.unwrap().0, 200);
    set_certificate(&ingress, "shop", &new);
    assert_eq!(get(&ingress, "shop.example", &new).await.unwrap().0, 200);
    assert!(get(&ingress, "shop.example", &old).await.is_err());
    // Existing connections continue.
    assert_eq!(before.get("shop.example", "/").await.unwrap().0, 200);
    // The agent holds back the certificates that `certified` refuses. Here they would give the fallback.
    for bad in [
        KeyPair {
            cert_pem: "rubbish".to_owned(),
            ..old.clone()
        },
        KeyPair {
            key_pem: String::new(),
            ..old.clone()
        },
        KeyPair {
            key_pem: old.key_pem.clone(),
            ..new.clone()
        },
    ] {
        assert!(bad.certified().is_err());
        set_certificate(&ingress, "shop", &bad);
        let error = get(&ingress, "shop.example", &new).await.unwrap_err();
        assert!(error.contains("UnknownIssuer"), "{error}");
    }
    // Removed certificates are not used any more.
    set_certificate(&ingress, "shop", &new);
    ingress.proxy.forget_certificate(&secret("shop"));
    assert!(get(&ingress, "shop.example", &new).await.is_err());
    assert_eq!(before.get("shop.example", "/").await.unwrap().0, 200);
    ingress.shutdown().await;
}

#[tokio::test]
async fn http2_is_negotiated_with_clients_that_offer_it() {
    let (backend, ingress) = fixtures().await;
    let shop = issue(&["shop.example"]);
    set_certificate(&ingress, "shop", &shop);
    let alpn = |stream: &TlsStream<TcpStream>| stream.get_ref().1.alpn_protocol().map(<[u8]>::to_vec);
    let old = connect(&ingress, "shop.example", &shop, &[b"http/1.1"]).await.unwrap();
    assert_eq!(alpn(&old).as_deref(), Some(&b"http/1.1"[..]));
    let both: &[&[u8]] = &[b"h2", b"http/1.1"];
    let stream = connect(&ingress, "shop.example", &shop, both).await.unwrap();
    assert_eq!(alpn(&stream).as_deref(), Some(&b"h2"[..]));
    let mut client = TestClient::over(stream, true).await;
    let (status, body) = client.get("shop.example", "/x?y=1").await.unwrap();
    assert_eq!(status, 200);
    assert!(
        body.starts_with("web GET /x?y=1") && body.contains("host: shop.example"),
        "{body}"
    );
    // The pieces of a cookie header are joined.
    let request = Request::get("https://shop.example/")
        .header("cookie", "a=1")
        .header("cookie", "b=2");
    let response = client.send(request.body(full("")).unwrap()).await.unwrap();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("cookie: a=1; b=2"), "{body:?}");
    // The host must not be given twice.
    let request = Request::get("https://shop.example/").header("host", "other.example");
    assert_eq!(
        client.send(request.body(full("")).unwrap()).await.unwrap().status(),
        400
    );
    // Many concurrent requests over one connection.
    let TestClient::Http2(sender) = &client else {
        unreachable!()
    };
    let many = (0..200).map(|_| {
        let mut client = TestClient::Http2(sender.clone());
        tokio::spawn(async move { client.get("shop.example", "/").await.unwrap().0 })
    });
    for task in many.collect::<Vec<_>>() {
        assert_eq!(task.await.unwrap(), 200);
    }
    // A head above the maximum size ends the request, not the connection.
    let request = Request::get("https://shop.example/").header("x", "x".repeat(33 << 10));
    let answer = client.send(request.body(full("")).unwrap()).await;
    assert!(answer.is_err() || answer.is_ok_and(|answer| answer.status() == 431));
    assert_eq!(client.get("shop.example", "/").await.unwrap().0, 200);
    assert_eq!(backend.requests(), 203);
    ingress.shutdown().await;
}
