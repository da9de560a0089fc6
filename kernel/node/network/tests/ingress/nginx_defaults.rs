//! The defaults that Ingresses share with ingress-nginx, and those of them that Gateways have too.
use crate::ingress::{
    actions::{pool, route, send, serve},
    entries::{TestAuthority, handshake},
    fixtures::{Backend, Table, TestClient, TestIngress, config, full, get, raw, secret, start},
};
use http::{Request, Response};
use network_annotations::nginx::{ALLOW_HTTP, BUFFER_BODY, KEEP_UNDERSCORES, STREAM_BODY};
use sampan_node_plugins::ingress::{
    Action, Affinity, BasicAuth, Entry, Forward, Header, HeaderChange, HostKey, HostName, ListenerProtocol,
    PathRewrite, Protocol, Route, Termination, TlsMode, VirtualHost,
};
use std::{fs::File, net::SocketAddr, sync::Arc};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

const CHUNKED: &str = "transfer-encoding: chunked";
const CHUNKS: &str = "2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n";

/// Returns a proxy, its port for Ingresses, and that of a Gateway with the same routes.
fn with_gateway(routes: impl IntoIterator<Item = Route>, web: &Backend) -> (TestIngress, [SocketAddr; 2]) {
    let mut config = config();
    (config.limits.body_buffers, config.limits.min_free_disk) = (1 << 20, 0);
    let others = [pool("web", &[web]), virtual_host("gateway", HostName::Any, None)];
    let mut ingress = start(config, Table::of(routes.into_iter().map(Entry::Route).chain(others)));
    let gateway = ingress.listen_as("gateway", ListenerProtocol::Http);
    let ports = [ingress.http_addresses()[0], gateway];
    (ingress, ports)
}

async fn send_to(port: SocketAddr, start: &str, headers: &[&str], body: &str) -> String {
    let headers = [headers, &["host: shop", "connection: close"]].concat().join("\r\n");
    raw(port, &format!("{start} HTTP/1.1\r\n{headers}\r\n\r\n{body}")).await
}

fn removing(name: &'static str) -> impl FnOnce(&mut Forward) {
    move |to| to.request_headers.push(HeaderChange::Remove(name.to_owned()))
}

fn with_certificate(name: HostName) -> Entry {
    let tls = TlsMode::Https(Termination {
        certificates: vec![secret("shop")],
        clients: None,
    });
    virtual_host("", name, Some(tls))
}

fn virtual_host(listener: &str, name: HostName, tls: Option<TlsMode>) -> Entry {
    let (listener, group) = (listener.to_owned(), String::new());
    let key = HostKey { listener, name };
    Entry::Host(VirtualHost { key, group, tls })
}

#[tokio::test]
async fn a_chunked_body_gets_a_length_unless_its_route_streams() {
    let web = Backend::named("web").await;
    let mut limited = route("/limited", |_| ());
    limited.limits.body_bytes = Some(4);
    let [on, off] = [("/on", BUFFER_BODY), ("/off", STREAM_BODY)].map(|(path, name)| route(path, removing(name)));
    let (_ingress, ports) = with_gateway([route("/plain", |_| ()), on, off, limited], &web);
    for port in ports {
        for (start, has_length) in [("POST /plain", true), ("POST /on", true), ("POST /off", false)] {
            let answer = send_to(port, start, &[CHUNKED], CHUNKS).await;
            assert!(answer.ends_with("body: hello"), "{answer}");
            assert_eq!(answer.contains("content-length: 5\n"), has_length, "{answer}");
        }
        let before = web.requests();
        let answer = send_to(port, "POST /limited", &[CHUNKED], CHUNKS).await;
        assert!(
            answer.starts_with("HTTP/1.1 413") && web.requests() == before,
            "{answer}"
        );
    }
}

#[tokio::test]
async fn a_chunked_body_beyond_the_memory_arrives_whole_or_not_at_all() {
    let web = Backend::named("web").await;
    let (ingress, ports) = with_gateway([route("/", |_| ())], &web);
    let body = String::from_iter((0..300_000).map(|number| format!("{number} ")));
    let chunks = format!("{:x}\r\n{body}\r\n0\r\n\r\n", body.len());
    let answer = send_to(ports[0], "PUT /", &[CHUNKED], &chunks).await;
    assert!(
        answer.starts_with("HTTP/1.1 507") && web.requests() == 0,
        "{answer:.300}"
    );

    let directory = tempfile::tempdir().unwrap();
    let descriptor = Arc::new(File::open(&directory).unwrap().into());
    ingress.proxy.set_body_directory(Some(descriptor));
    for port in ports {
        let answer = send_to(port, "PUT /", &[CHUNKED], &chunks).await;
        let (_, echo) = answer.split_once("web PUT /").unwrap();
        let has_length = echo.contains(&format!("content-length: {}\n", body.len()));
        assert!(has_length && echo.ends_with(&format!("body: {body}")), "{answer:.600}");
    }
}

#[tokio::test]
async fn a_long_upload_with_a_length_is_streamed() {
    let web = Backend::answering(false, |_| async { Response::new(full("early")) }).await;
    let (_ingress, ports) = with_gateway([route("/", |_| ())], &web);
    for port in ports {
        let (mut stream, mut status) = (TcpStream::connect(port).await.unwrap(), [0; 12]);
        let start = b"PUT / HTTP/1.1\r\nhost: shop\r\ncontent-length: 100000000\r\n\r\nfirst";
        stream.write_all(start).await.unwrap();
        stream.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
    }
}

#[tokio::test]
async fn a_backend_of_http2_gets_a_request_before_its_body_ends() {
    let web = Backend::answering(true, |_| async { Response::new(full("early")) }).await;
    let Entry::Pool(mut h2c) = pool("web", &[&web]) else {
        unreachable!()
    };
    h2c.protocol = Protocol::Http2;
    let ingress = serve([route("/", |_| ())], [Entry::Pool(h2c)]);
    let answer = send(&ingress, "POST /", &[CHUNKED], "1\r\na\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[tokio::test]
async fn unusual_headers_and_trace_end_at_the_ports_for_ingresses() {
    let web = Backend::named("web").await;
    let routes = [route("/plain", |_| ()), route("/kept", removing(KEEP_UNDERSCORES))];
    let (_ingress, [ingresses, gateway]) = with_gateway(routes, &web);
    let names = ["x-usual", "x_under", "x.dot", "x_forwarded_user", "ssl.client.verify"];
    let sent = names.map(|name| format!("{name}: 1"));
    for (port, start, passed) in [
        (ingresses, "GET /plain", 1),
        (ingresses, "GET /kept", 2),
        (gateway, "GET /plain", 3),
    ] {
        let answer = send_to(port, start, &sent.each_ref().map(String::as_str), "").await;
        let arrived = Vec::from_iter(names.into_iter().filter(|name| answer.contains(name)));
        assert_eq!(arrived, names[..passed], "{answer}");
    }
    for (port, status) in [(ingresses, "HTTP/1.1 405"), (gateway, "HTTP/1.1 200")] {
        let answer = send_to(port, "TRACE /plain", &[], "").await;
        assert!(answer.starts_with(status), "{answer}");
    }
}

#[tokio::test]
async fn a_header_that_a_route_removes_or_sets_passes_in_no_other_spelling() {
    let web = Backend::named("web").await;
    let (name, value) = ("X-Tenant".to_owned(), "own".to_owned());
    let [role, under] = ["X-Role", "X_Group"].map(|name| HeaderChange::Remove(name.to_owned()));
    let changes = vec![HeaderChange::Set(Header { name, value }), role, under];
    let (_ingress, [_, gateway]) = with_gateway([route("/", |to| to.request_headers = changes)], &web);
    let sent = [
        "X_Role: forged",
        "x.role: forged",
        "x_tenant: forged",
        "x_group: forged",
        "x-group: kept",
    ];
    let answer = send_to(gateway, "GET /", &sent, "").await;
    assert!(
        answer.contains("x-tenant: own") && answer.contains("x-group: kept"),
        "{answer}"
    );
    assert!(!answer.contains("forged"), "{answer}");
}

#[tokio::test]
async fn a_backend_of_an_ingress_gets_the_headers_that_ingress_nginx_sets() {
    let web = Backend::named("web").await;
    let sent = [
        "x-forwarded-for: 192.0.2.1",
        "x-forwarded-for: 192.0.2.2",
        "x-forwarded-port: 1",
        "x-original-forwarded-host: other",
    ];
    let (_ingress, ports) = with_gateway([route("/", |_| ())], &web);
    for (port, is_ingress) in ports.into_iter().zip([true, false]) {
        let answer = send_to(port, "GET /", &sent, "").await;
        for line in [
            "x-original-forwarded-for: 192.0.2.1, 192.0.2.2\n",
            "x-forwarded-port: 80\n",
            "x-forwarded-scheme: http\n",
            "x-scheme: http\n",
            "x-request-id: ",
        ] {
            assert_eq!(answer.contains(line), is_ingress, "{answer}");
        }
        assert_eq!(answer.contains("x-original-forwarded-host"), !is_ingress, "{answer}");
        let answer = send_to(port, "GET /", &["x-request-id: own"], "").await;
        assert!(answer.contains("x-request-id: own\n"), "{answer}");
    }
}

#[tokio::test]
async fn a_response_of_an_ingress_does_not_name_the_software_of_its_backend() {
    let web = Backend::answering(false, |_| async {
        Response::builder().header("server", "gunicorn").body(full("")).unwrap()
    })
    .await;
    let (_ingress, ports) = with_gateway([route("/", |_| ())], &web);
    for (port, is_named) in ports.into_iter().zip([false, true]) {
        let answer = send_to(port, "GET /", &[], "").await;
        assert_eq!(answer.contains("gunicorn"), is_named, "{answer}");
    }
}

#[tokio::test]
async fn a_normalised_path_chooses_the_route_and_bypasses_no_restriction() {
    let (web, api) = (Backend::named("web").await, Backend::named("api").await);
    let ordered = |order: u64, mut route: Route| {
        route.order = vec![order];
        route
    };
    let mut closed = route("/admin", |_| ());
    closed.action = Action::respond(403, "closed");
    let mut absent = route("/%61pi", |_| ());
    absent.action = Action::respond(404, "absent");
    let routes = [
        ordered(0, absent),
        ordered(0, route("/admin/public", |_| ())),
        ordered(1, closed),
        ordered(1, route("/api", |to| *to = Forward::to("api"))),
        ordered(
            1,
            route("/old", |to| to.path = Some(PathRewrite::Prefix("/new".into()))),
        ),
        ordered(2, route("/", |_| ())),
    ];
    let ingress = serve(routes, [pool("web", &[&web]), pool("api", &[&api])]);
    for (path, expected) in [
        ("//api/x", "api GET //api/x"),
        ("/%61pi/x?y", "api GET /%61pi/x?y"),
        ("//old/x?y", "web GET /new/x?y"),
        ("//admin", "closed"),
        ("/admin//public", "the path is another spelling of a protected one"),
        ("/%2fadmin", "the path is another spelling of a protected one"),
    ] {
        assert_eq!(
            get(&ingress, "a", path).await.1.lines().next(),
            Some(expected),
            "{path}"
        );
    }
}

#[tokio::test]
async fn healthz_is_answered_for_hosts_without_rules() {
    let (web, mut own) = (Backend::named("web").await, route("/app", |_| ()));
    own.key.host = HostName::Exact("shop".into());
    let ingress = serve([own], []);
    for (host, status) in [("node", 200), ("shop", 404)] {
        assert_eq!(get(&ingress, host, "/healthz").await.0, status, "{host}");
    }
    for (path, requests) in [("/", 0), ("/healthz", 1)] {
        let ingress = serve([route(path, |_| ())], [pool("web", &[&web])]);
        assert_eq!(
            (get(&ingress, "node", "/healthz").await.0, web.requests()),
            (200, requests)
        );
    }
}

#[tokio::test]
async fn https_gets_strict_transport_security_and_a_secure_cookie() {
    let (web, authority) = (Backend::named("web").await, TestAuthority::new("test"));
    let (cookie, attributes) = ("sticky".to_owned(), "Path=/; HttpOnly".to_owned());
    let routes = [route("/", |to| to.affinity = Some(Affinity { cookie, attributes }))];
    let ingress = serve(
        routes,
        [pool("web", &[&web]), with_certificate(HostName::Exact("shop".into()))],
    );
    ingress
        .proxy
        .set_certificate(secret("shop"), Some(&authority.issue("shop")));

    let stream = handshake(ingress.https_addresses()[0], "shop", &authority.client(None)).await;
    let request = Request::get("/").header("host", "shop").body(full("")).unwrap();
    let response = TestClient::over(stream.unwrap(), false)
        .await
        .send(request)
        .await
        .unwrap();
    assert!(response.headers().contains_key("strict-transport-security"));
    assert!(
        response.headers()["set-cookie"]
            .as_bytes()
            .ends_with(b"; HttpOnly; Secure")
    );

    let answer = send(&ingress, "GET /", &[], "").await;
    assert!(
        !answer.contains("strict-transport") && !answer.contains("Secure"),
        "{answer}"
    );
}

#[tokio::test]
async fn no_password_is_asked_for_over_http_where_a_certificate_names_the_host() {
    let web = Backend::named("web").await;
    let mut logins = [route("/admin", |_| ()), route("/inside", removing(ALLOW_HTTP))];
    for login in &mut logins {
        login.access.basic = Some(BasicAuth {
            realm: "staff".into(),
            secret: secret("users"),
            key_per_user: false,
        });
    }
    let routes = logins.into_iter().chain([route("/open", |_| ())]);
    let ingress = serve(routes, [pool("web", &[&web]), with_certificate(HostName::Any)]);
    let users = [("anna".to_owned(), "{PLAIN}sesame".to_owned())];
    ingress.proxy.set_users(secret("users"), false, Some(users.into()));
    ingress
        .proxy
        .set_certificate(secret("shop"), Some(&TestAuthority::new("test").issue("shop")));
    for (host, path, status) in [
        ("shop", "/admin", 308),
        ("other", "/admin", 401),
        ("shop", "/inside", 401),
        ("shop", "/open", 200),
    ] {
        assert_eq!(get(&ingress, host, path).await.0, status, "{host}{path}");
    }
}
