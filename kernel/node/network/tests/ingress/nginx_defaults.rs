//! The defaults of ingress-nginx, each beside those of Sampan, and the buffering of bodies that a route asks for.
use crate::ingress::{
    actions::{pool, route, send},
    entries::{TestAuthority, handshake},
    fixtures::{Backend, Table, TestClient, TestIngress, config, full, get, raw, secret, start},
};
use http::{Request, Response};
use network_annotations::nginx::{BUFFER_BODY, STREAM_BODY};
use sampan_node_plugins::ingress::{
    Action, Affinity, Entry, Forward, HeaderChange, HostKey, HostName, ListenerProtocol, PathRewrite, Protocol, Route,
    Termination, TlsMode, VirtualHost,
};

const CHUNKED: &str = "transfer-encoding: chunked";
const CHUNKS: &str = "2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n";

fn proxy(has_nginx_defaults: bool, routes: &[Route], others: &[Entry]) -> TestIngress {
    let mut own = config();
    own.has_nginx_defaults = has_nginx_defaults;
    let routes = routes.iter().cloned().map(Entry::Route);
    start(own, Table::of(routes.chain(others.iter().cloned())))
}

fn removing(name: &'static str) -> impl FnOnce(&mut Forward) {
    move |to| to.request_headers.push(HeaderChange::Remove(name.to_owned()))
}

fn virtual_host(listener: &str, name: HostName, tls: Option<TlsMode>) -> Entry {
    let (listener, group) = (listener.to_owned(), String::new());
    let key = HostKey { listener, name };
    Entry::Host(VirtualHost { key, group, tls })
}

#[tokio::test]
async fn a_chunked_body_gets_a_length_if_the_route_or_the_node_asks() {
    let web = Backend::named("web").await;
    let mut limited = route("/limited", removing(BUFFER_BODY));
    limited.limits.body_bytes = Some(4);
    let [on, off] = [("/on", BUFFER_BODY), ("/off", STREAM_BODY)].map(|(path, name)| route(path, removing(name)));
    let routes = [route("/plain", |_| ()), on, off, limited];
    for is_nginx in [false, true] {
        let ingress = proxy(is_nginx, &routes, &[pool("web", &[&web])]);
        for (start, has_length) in [("POST /plain", is_nginx), ("POST /on", true), ("POST /off", false)] {
            let answer = send(&ingress, start, &[CHUNKED], CHUNKS).await;
            assert!(answer.ends_with("body: hello"), "{answer}");
            assert_eq!(answer.contains("content-length: 5\n"), has_length, "{answer}");
        }
        let before = web.requests();
        let answer = send(&ingress, "POST /limited", &[CHUNKED], CHUNKS).await;
        assert!(
            answer.starts_with("HTTP/1.1 413") && web.requests() == before,
            "{answer}"
        );
    }
}

#[tokio::test]
async fn a_backend_of_http2_gets_a_request_before_its_body_ends() {
    let web = Backend::answering(true, |_| async { Response::new(full("early")) }).await;
    let Entry::Pool(mut h2c) = pool("web", &[&web]) else {
        unreachable!()
    };
    h2c.protocol = Protocol::Http2;
    let ingress = proxy(true, &[route("/", |_| ())], &[Entry::Pool(h2c)]);
    let answer = send(&ingress, "POST /", &[CHUNKED], "1\r\na\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[tokio::test]
async fn unusual_headers_and_trace_end_at_the_ports_for_ingresses() {
    let web = Backend::named("web").await;
    let others = [pool("web", &[&web]), virtual_host("gateway", HostName::Any, None)];
    for is_nginx in [false, true] {
        let mut ingress = proxy(is_nginx, &[route("/", |_| ())], &others);
        let answer = send(&ingress, "GET /", &["x_under: 1", "x-usual: 1"], "").await;
        assert!(
            answer.contains("x-usual") && answer.contains("x_under") != is_nginx,
            "{answer}"
        );
        let answer = send(&ingress, "TRACE /", &[], "").await;
        assert_eq!(answer.starts_with("HTTP/1.1 405"), is_nginx, "{answer}");
        let gateway = ingress.listen_as("gateway", ListenerProtocol::Http);
        let answer = raw(gateway, "TRACE / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").await;
        assert!(answer.contains("web TRACE /"), "{answer}");
    }
}

#[tokio::test]
async fn a_backend_gets_the_headers_that_ingress_nginx_sets() {
    let web = Backend::named("web").await;
    let sent = [
        "x-forwarded-for: 192.0.2.1",
        "x-forwarded-for: 192.0.2.2",
        "x-forwarded-port: 1",
        "x-original-forwarded-host: other",
    ];
    for is_nginx in [false, true] {
        let ingress = proxy(is_nginx, &[route("/", |_| ())], &[pool("web", &[&web])]);
        let answer = send(&ingress, "GET /", &sent, "").await;
        for line in [
            "x-original-forwarded-for: 192.0.2.1, 192.0.2.2\n",
            "x-forwarded-port: 80\n",
            "x-forwarded-scheme: http\n",
            "x-scheme: http\n",
            "x-request-id: ",
        ] {
            assert_eq!(answer.contains(line), is_nginx, "{answer}");
        }
        assert_eq!(answer.contains("x-original-forwarded-host"), !is_nginx, "{answer}");
        let answer = send(&ingress, "GET /", &["x-request-id: own"], "").await;
        assert!(answer.contains("x-request-id: own\n"), "{answer}");
    }
}

#[tokio::test]
async fn a_response_does_not_name_the_software_of_its_backend() {
    let web = Backend::answering(false, |_| async {
        Response::builder().header("server", "gunicorn").body(full("")).unwrap()
    })
    .await;
    for is_nginx in [false, true] {
        let ingress = proxy(is_nginx, &[route("/", |_| ())], &[pool("web", &[&web])]);
        let answer = send(&ingress, "GET /", &[], "").await;
        assert_eq!(answer.contains("gunicorn"), !is_nginx, "{answer}");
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
    let routes = [
        ordered(0, route("/admin/public", |_| ())),
        ordered(1, closed),
        ordered(1, route("/api", |to| *to = Forward::to("api"))),
        ordered(
            1,
            route("/old", |to| to.path = Some(PathRewrite::Prefix("/new".into()))),
        ),
        ordered(2, route("/", |_| ())),
    ];
    let pools = [pool("web", &[&web]), pool("api", &[&api])];
    let (plain, nginx) = (proxy(false, &routes, &pools), proxy(true, &routes, &pools));
    for (ingress, path, expected) in [
        (&plain, "//api/x", "web GET //api/x"),
        (&nginx, "//api/x", "api GET //api/x"),
        (&nginx, "/%61pi/x?y", "api GET /%61pi/x?y"),
        (&nginx, "//old/x?y", "web GET /new/x?y"),
        (&nginx, "//admin", "closed"),
        (
            &nginx,
            "/admin//public",
            "the path is another spelling of a protected one",
        ),
        (&nginx, "/%2fadmin", "the path is another spelling of a protected one"),
    ] {
        assert_eq!(get(ingress, "a", path).await.1.lines().next(), Some(expected), "{path}");
    }
}

#[tokio::test]
async fn healthz_is_answered_for_hosts_without_rules() {
    let (web, mut own) = (Backend::named("web").await, route("/app", |_| ()));
    own.key.host = HostName::Exact("shop".into());
    for (is_nginx, host, status) in [(false, "node", 404), (true, "node", 200), (true, "shop", 404)] {
        let ingress = proxy(is_nginx, std::slice::from_ref(&own), &[]);
        assert_eq!(get(&ingress, host, "/healthz").await.0, status, "{host}");
    }
    for (path, requests) in [("/", 0), ("/healthz", 1)] {
        let ingress = proxy(true, &[route(path, |_| ())], &[pool("web", &[&web])]);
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
    let tls = TlsMode::Https(Termination {
        certificates: vec![secret("shop")],
        clients: None,
    });
    let others = [
        pool("web", &[&web]),
        virtual_host("", HostName::Exact("shop".into()), Some(tls)),
    ];
    for is_nginx in [false, true] {
        let ingress = proxy(is_nginx, &routes, &others);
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
        let headers = response.headers();
        assert_eq!(headers.contains_key("strict-transport-security"), is_nginx);
        assert_eq!(
            headers["set-cookie"].as_bytes().ends_with(b"; HttpOnly; Secure"),
            is_nginx
        );
        let answer = send(&ingress, "GET /", &[], "").await;
        assert!(
            !answer.contains("strict-transport") && !answer.contains("Secure"),
            "{answer}"
        );
    }
}
