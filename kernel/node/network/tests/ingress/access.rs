//! Ranges of clients, logins, client certificates and limits.
use crate::ingress::{
    entries::{TestAuthority, handshake, pool_at},
    fixtures::{Backend, Table, TestClient, TestIngress, config, figure, full, raw, secret, start},
    outside::{authority, describe, verified},
};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use sampan_data_plane::ingress::TableChange;
use sampan_node_plugins::{
    ingress::{
        Action, Authority, BasicAuth, ClientCertificate, ClientValidation, ClientValidationMode, Entry, ExternalAuth,
        Forward, Header, HostKey, HostName, Path, Pool, Rate, Route, RouteKey, Termination, TlsMode, VirtualHost,
    },
    network::Range,
};
use std::net::{IpAddr, SocketAddr};

/// `anna:sesame` and `bert:sesame`.
const ANNA: &str = "authorization: Basic YW5uYTpzZXNhbWU=";
const BERT: &str = "authorization: Basic YmVydDpzZXNhbWU=";

/// Starts a proxy with one route. The test is a trusted proxy in front of it.
fn guarded(backend: &Backend, edit: impl FnOnce(&mut Route)) -> TestIngress {
    let mut route = Route::new(
        RouteKey::new("", HostName::Any, "all"),
        Path::Prefix("/".into()),
        Action::Forward(Forward::to("web")),
    );
    edit(&mut route);
    let mut config = config();
    config.settings.trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
    start(
        config,
        Table::of([Entry::Pool(pool_at("web", backend.address)), Entry::Route(route)]),
    )
}

/// Sends a request whose lines end with these, and checks its status.
async fn expect(ingress: &TestIngress, lines: &[&str], status: u16) -> String {
    let head = ["POST /a?b=c HTTP/1.1", "host: Shop.test.", "connection: close"];
    let answer = raw(
        ingress.http_addresses()[0],
        &[&head[..], lines, &["\r\n"]].concat().join("\r\n"),
    )
    .await;
    assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{lines:?}: {answer}");
    answer
}

fn range(last: u8, prefix: u8) -> Vec<Range> {
    let address = IpAddr::from([192, 0, 2, last]).into();
    vec![Range { address, prefix }]
}

fn external() -> ExternalAuth {
    ExternalAuth {
        pool: "login".into(),
        host: "login.test".into(),
        path: "/check".into(),
        method: None,
        request_headers: vec![Header {
            name: "x-original-url".into(),
            value: "${scheme}://${http_host}${request_uri}".into(),
        }],
        copied_headers: vec!["Remote-User".into(), "Remote-Groups".into()],
        sign_in: Some("/start?rd=${escaped_request_uri}".into()),
        always_set_cookie: false,
    }
}

fn set_login(ingress: &mut TestIngress, at: SocketAddr) {
    ingress
        .proxy
        .change([TableChange::Pool("login".into(), Some(pool_at("login", at)))]);
}

#[tokio::test]
async fn a_listed_address_replaces_the_login_only_if_any_check_is_enough() {
    let backend = Backend::named("web").await;
    for (satisfy_any, statuses) in [(false, [500, 403, 403]), (true, [200, 403, 500])] {
        let ingress = guarded(&backend, |Route { access, .. }| {
            (access.allowed, access.denied) = (Some(range(0, 24)), range(9, 32));
            (access.external, access.satisfy_any) = (Some(external()), satisfy_any);
        });
        for (client, status) in ["192.0.2.1", "192.0.2.9", "192.0.2.1, 198.51.100.1"]
            .into_iter()
            .zip(statuses)
        {
            let lines = [&format!("x-forwarded-for: {client}"), "remote-user: forged"];
            assert!(!expect(&ingress, &lines, status).await.contains("forged"));
        }
    }
}

#[tokio::test]
async fn a_trusted_proxy_describes_its_client() {
    let backend = Backend::named("web").await;
    let kept = [
        "x-forwarded-for: 192.0.2.1",
        "x-forwarded-proto: https",
        "x-scheme: https",
        "ssl-client-verify: SUCCESS",
    ];
    let lines = [&kept[..], &["proxy: forged"]].concat();
    let answer = expect(&guarded(&backend, |_| ()), &lines, 200).await;
    assert!(kept.iter().all(|line| answer.contains(line)), "{answer}");
    assert!(
        answer.contains("x-real-ip: 192.0.2.1") && !answer.contains("forged"),
        "{answer}"
    );
    let own = "x-real-ip: 192.0.2.2";
    let answer = expect(&guarded(&backend, |_| ()), &[kept[0], own], 200).await;
    assert!(answer.contains(own), "{answer}");
}

#[tokio::test]
async fn a_password_is_valid_while_its_secret_has_it() {
    let backend = Backend::named("web").await;
    let ingress = guarded(&backend, |route| {
        route.access.basic = Some(BasicAuth {
            realm: "Staff".into(),
            secret: secret("users"),
            key_per_user: false,
        });
    });
    for (hash, status) in [
        (Some("{PLAIN}sesame"), 200),
        (Some("{PLAIN}new"), 401),
        (Some("sesame"), 503),
        (None, 503),
    ] {
        let users = hash.map(|hash| [("anna".to_owned(), hash.to_owned())].into());
        ingress.proxy.set_users(secret("users"), false, users);
        assert!(!expect(&ingress, &[ANNA], status).await.contains("authorization"));
        if hash.is_some() {
            expect(&ingress, &[BERT], 401).await;
            assert!(
                expect(&ingress, &[], 401)
                    .await
                    .contains("www-authenticate: Basic realm=\"Staff\"")
            );
        }
    }
}

#[tokio::test]
async fn only_the_authentication_server_gets_proxy_authorization() {
    let login = Backend::answering(false, |request: Request<Incoming>| async move {
        let status = request.headers().get("proxy-authorization").map_or(401, |_| 200);
        Response::builder().status(status).body(full("")).unwrap()
    })
    .await;
    let backend = Backend::named("web").await;
    let mut ingress = guarded(&backend, |route| route.access.external = Some(external()));
    set_login(&mut ingress, login.address);
    let answer = expect(&ingress, &["proxy-authorization: sesame"], 200).await;
    assert!(!answer.contains("sesame"), "{answer}");
}

#[tokio::test]
async fn only_the_authentication_server_names_the_user() {
    let login = Backend::answering(false, |request: Request<Incoming>| async move {
        let headers = request.headers();
        assert_eq!(headers["x-original-url"], "http://shop.test/a?b=c");
        assert!(request.method() == "GET" && request.uri() == "/check" && headers["host"] == "login.test");
        let response = Response::builder().status(headers["cookie"].as_bytes());
        response
            .header("remote-user", "anna")
            .header("set-cookie", "fresh")
            .body(full("ok"))
            .unwrap()
    })
    .await;
    let backend = Backend::named("web").await;
    let mut ingress = guarded(&backend, |route| route.access.external = Some(external()));
    assert!(expect(&ingress, &[], 500).await.contains("has no usable address"));
    set_login(&mut ingress, login.address);
    let forged = [
        "remote_user: forged",
        "remote-groups: forged",
        "connection: remote-user",
        "x-original-url: /",
    ];
    let answer = expect(
        &ingress,
        &[&forged[..], &["cookie: 202", "content-length: 6", "", "hi"]].concat(),
        200,
    )
    .await;
    let has_all = ["remote-user: anna", "set-cookie: fresh", "body: hi"]
        .iter()
        .all(|part| answer.contains(part));
    assert!(has_all && !answer.contains("forged"), "{answer}");
    assert!(
        expect(&ingress, &["cookie: 401"], 302)
            .await
            .contains("location: /start?rd=%2Fa%3Fb%3Dc\r")
    );
    expect(&ingress, &["cookie: 403"], 403).await;
    expect(&ingress, &["cookie: 302"], 500).await;
    let own = ingress.http_addresses()[0];
    set_login(&mut ingress, own);
    assert!(expect(&ingress, &[], 500).await.contains("needs a login itself"));
    assert_eq!(backend.requests(), 1);
}

#[tokio::test]
async fn an_authentication_server_with_a_foreign_certificate_admits_nobody() {
    let (backend, trusted) = (Backend::named("web").await, TestAuthority::new("ours"));
    let mut ingress = guarded(&backend, |route| route.access.external = Some(external()));
    ingress.proxy.set_authority(authority(), Some(&trusted.pem()));

    for (issuer, status) in [(TestAuthority::new("foreign"), 500), (trusted, 200)] {
        let login = issuer.backend("login.test", describe).await;
        let pool = Pool {
            tls: Some(verified("login.test", Vec::new())),
            ..pool_at("login", login.address)
        };
        ingress.proxy.change([TableChange::Pool("login".into(), Some(pool))]);
        expect(&ingress, &[], status).await;
    }
    assert_eq!(backend.requests(), 1);
}

#[tokio::test]
async fn bodies_and_rates_are_limited() {
    let backend = Backend::answering(false, |request: Request<Incoming>| async move {
        let _ = request.into_body().collect().await;
        Response::new(full(""))
    })
    .await;
    let ingress = guarded(&backend, |Route { limits, .. }| {
        (limits.body_bytes, limits.exempt) = (Some(4), range(1, 32));
        limits.rates.push(Rate {
            requests: 1,
            seconds: 86_400,
            burst: 2,
        });
    });
    expect(&ingress, &["content-length: 5"], 413).await;
    expect(&ingress, &["transfer-encoding: chunked", "", "4", "1234", "0"], 200).await;
    expect(
        &ingress,
        &["transfer-encoding: chunked", "", "4", "1234", "1", "5", "0"],
        413,
    )
    .await;
    assert!(expect(&ingress, &[], 503).await.contains("retry-after"));
    let broken = [
        "x-forwarded-for: 192.0.2.1",
        "transfer-encoding: chunked",
        "",
        "1",
        "1",
        "no size",
    ];
    assert!(expect(&ingress, &broken, 400).await.contains("incomplete"));
    assert_eq!(figure(&ingress, r#"sampan_ingress_route_errors_total{route="all"}"#), 0);
    for _ in 0..4 {
        expect(&ingress, &["x-forwarded-for: 192.0.2.1"], 200).await;
    }
}

#[tokio::test]
async fn a_route_needs_a_certificate_of_its_own_authority() {
    let (backend, ca) = (Backend::named("web").await, TestAuthority::new("ours, Inc"));
    for (of_host, subject, issuer, status) in [
        ("ca", "CN=.*", Some(&ca), 200),
        ("ca", "CN=bert", Some(&ca), 403),
        ("ca", ".*", Some(&TestAuthority::new("theirs")), 400),
        ("ca", ".*", None, 400),
        ("other", ".*", Some(&ca), 400),
    ] {
        let mut ingress = guarded(&backend, |route| {
            route.access.client_certificate = Some(ClientCertificate {
                authority: Authority::Secret(secret("ca")),
                required: true,
                subject: Some(subject.into()),
                pass: true,
                error_page: None,
            });
        });
        let tls = Termination {
            certificates: vec![secret("tls")],
            clients: Some(ClientValidation {
                authorities: vec![Authority::Secret(secret(of_host))],
                mode: ClientValidationMode::Unverified,
            }),
        };
        let host = VirtualHost {
            key: HostKey {
                listener: String::new(),
                name: HostName::Any,
            },
            group: String::new(),
            tls: Some(TlsMode::Https(tls)),
        };
        ingress.proxy.change([TableChange::Host(host.key.clone(), Some(host))]);
        ingress
            .proxy
            .set_certificate(secret("tls"), Some(&ca.issue("shop.test")));
        ingress
            .proxy
            .set_authority(Authority::Secret(secret(of_host)), Some(&ca.pem()));
        let client = ca.client(issuer.map(|issuer| issuer.issue("anna")));
        let stream = handshake(ingress.https_addresses()[0], "shop.test", &client).await;
        let answer = TestClient::over(stream.unwrap(), false)
            .await
            .get("shop.test", "/")
            .await
            .unwrap();
        let parts = [
            "verify: SUCCESS",
            "issuer-dn: CN=ours\\, Inc",
            "cert: -----BEGIN%20CERTIFICATE-----%0A",
        ];
        assert_eq!(
            (answer.0, parts.map(|part| answer.1.contains(part))),
            (status, [status == 200; 3]),
            "{answer:?}"
        );
        expect(
            &ingress,
            &["x-forwarded-proto: https", "ssl-client-verify: SUCCESS"],
            400,
        )
        .await;
    }
}
