//! The actions of routes: weights, redirects, rewrites, changes of headers, CORS, affinity and mirrors.
use crate::ingress::fixtures::{
    Backend, TEST_TIMEOUT, Table, TestClient, TestIngress, config, figure, full, get, raw, start,
};
use http::{Request, Response};
use http_body_util::BodyExt;
use sampan_node_plugins::ingress::{
    self, Action, Affinity, Cors, Entry, Forward, Header, HeaderChange, HostKey, HostName, ListenerProtocol, Mirror,
    Path, PathRewrite, Pool, Redirect, Route, RouteKey, Target, VirtualHost,
};
use tokio::{net::TcpStream, sync::mpsc, time::timeout};

pub fn pool(name: &str, backends: &[&Backend]) -> Entry {
    let entry = |backend: &&Backend| ingress::Backend {
        address: backend.address.ip().into(),
        port: backend.address.port(),
        weight: 1,
    };
    Entry::Pool(Pool::new(name, backends.iter().map(entry).collect()))
}

/// Returns a route to the pool `web`, named after its prefix.
pub fn route(prefix: &str, change: impl FnOnce(&mut Forward)) -> Route {
    let mut forward = Forward::to("web");
    change(&mut forward);
    let key = RouteKey::new("", HostName::Any, prefix);
    Route::new(key, Path::Prefix(prefix.to_owned()), Action::Forward(forward))
}

pub fn serve(routes: impl IntoIterator<Item = Route>, others: impl IntoIterator<Item = Entry>) -> TestIngress {
    start(config(), Table::of(routes.into_iter().map(Entry::Route).chain(others)))
}

/// Sends a method and path, and further headers with the body. Returns the whole response.
pub async fn send(ingress: &TestIngress, start: &str, headers: &[&str], body: &str) -> String {
    let headers = [headers, &["host: shop", "connection: close"]].concat().join("\r\n");
    raw(
        ingress.http_addresses()[0],
        &format!("{start} HTTP/1.1\r\n{headers}\r\n\r\n{body}"),
    )
    .await
}

/// Returns the values of a header in a response, and in the request that it echoes.
fn values<'a>(answer: &'a str, name: &str) -> Vec<&'a str> {
    answer
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
        .collect()
}

fn header(name: &str, value: &str) -> Header {
    let (name, value) = (name.to_owned(), value.to_owned());
    Header { name, value }
}

#[tokio::test]
async fn targets_get_their_shares_and_an_invalid_one_answers_500() {
    let web = Backend::named("web").await;
    let targets = [(Some("web"), 3), (Some("absent"), 0), (None, 1)].map(|(pool, weight)| Target {
        pool: pool.map(str::to_owned),
        weight,
        ..Target::new("")
    });
    let ingress = serve([route("/", |to| to.targets = targets.into())], [pool("web", &[&web])]);
    for _ in 0..100 {
        assert!(matches!(get(&ingress, "shop", "/").await.0, 200 | 500));
    }
    assert!((70..=80).contains(&web.requests()), "{}", web.requests());
}

#[tokio::test]
async fn errors_of_the_proxy_become_statuses_of_grpc() {
    let ingress = serve([route("/none", |to| to.targets.clear())], []);
    let stream = TcpStream::connect(ingress.http_addresses()[0]).await.unwrap();
    let mut client = TestClient::over(stream, true).await;
    assert_eq!(client.get("shop", "/none").await.unwrap().0, 500);
    for (path, code) in [("/none", "14"), ("/other", "12")] {
        let request = Request::post(format!("http://shop{path}")).header("content-type", "application/grpc+proto");
        let response = client.send(request.body(full("")).unwrap()).await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["grpc-status"], code);
        assert!(response.collect().await.unwrap().to_bytes().is_empty());
    }
}

#[tokio::test]
async fn a_name_reaches_only_the_routes_of_its_most_specific_host() {
    let hosts = [
        ("wide", HostName::Suffix("x".to_owned())),
        ("own", HostName::Exact("a.x".to_owned())),
    ];
    let hosts = hosts.map(|(group, name)| {
        let (listener, group) = ("gateway".to_owned(), group.to_owned());
        let key = HostKey { listener, name };
        Entry::Host(VirtualHost { key, group, tls: None })
    });
    let routes = [("", "/", 200), ("wide", "/", 201), ("own", "/own", 202)].map(|(group, path, status)| {
        let key = RouteKey::new(group, HostName::Any, "");
        Route::new(key, Path::Prefix(path.to_owned()), Action::respond(status, ""))
    });
    let mut ingress = serve(routes, hosts);
    let mut client = TestClient::connect(ingress.listen_as("gateway", ListenerProtocol::Http)).await;
    for (host, path, status) in [
        ("b.a.x", "/own", 201),
        ("A.x:1", "/own", 202),
        ("a.x", "/", 404),
        ("x", "/", 404),
    ] {
        assert_eq!(client.get(host, path).await.unwrap().0, status, "{host}{path}");
    }
    assert_eq!(get(&ingress, "a.x", "/own").await.0, 200);
}

#[tokio::test]
async fn a_redirect_takes_its_missing_parts_from_the_request_and_the_listener() {
    for (scheme, host, port, prefix, expected) in [
        (None, Some("new"), None, None, "http://new/old/a?b"),
        (None, None, Some(443), Some("/"), "http://shop:443/a?b"),
        (Some("https"), None, None, Some("/new/"), "https://shop/new/a?b"),
        (Some("https"), None, Some(443), None, "https://shop/old/a?b"),
    ] {
        let to = Redirect {
            status: 307,
            scheme: scheme.map(str::to_owned),
            host: host.map(str::to_owned),
            port,
            path: prefix.map(|prefix| PathRewrite::Prefix(prefix.to_owned())),
        };
        let of_target = route("/old", |forward| forward.targets[0].redirect = Some(to.clone()));
        let action = Action::Redirect(to);
        for route in [of_target.clone(), Route { action, ..of_target }] {
            let (listener, name, group) = ("gateway".to_owned(), HostName::Any, String::new());
            let key = HostKey { listener, name };
            let mut ingress = serve([route], [Entry::Host(VirtualHost { key, group, tls: None })]);
            let address = ingress.listen_as("gateway", ListenerProtocol::Http);
            let answer = raw(address, "GET /old/a?b HTTP/1.0\r\nhost: shop:81\r\n\r\n").await;
            assert_eq!((&answer[9..12], values(&answer, "location")), ("307", vec![expected]));
        }
    }
}

#[tokio::test]
async fn paths_are_rewritten() {
    use PathRewrite::{Captures, Full, Prefix};
    let web = Backend::named("web").await;
    for (rewrite, path, expected) in [
        (Prefix("".into()), "/app", "GET /"),
        (Prefix("/".into()), "/app/a?b", "GET /a?b"),
        (Prefix("/v2/".into()), "/app/a", "GET /v2/a"),
        (Prefix("/v2".into()), "/app/", "GET /v2/"),
        (Full("/a b".into()), "/app/a?b", "GET /a%20b?b"),
        (Captures("$2x/$3$".into()), "/APP/a", "GET /ax/$"),
        (Captures("/?page=$2".into()), "/app/a&b?c", "GET /?page=a%26b&c"),
        (Captures("/$2?".into()), "/app/a?x=1", "GET /a"),
        (Captures("/static/$2".into()), "/app../x", "cannot be rewritten"),
    ] {
        let mut route = route("/app/", |to| to.path = Some(rewrite.clone()));
        if matches!(rewrite, Captures(_)) {
            route.path = Path::Regex("(?i)/app(/?)(.*)".to_owned());
        }
        let (_, answer) = get(&serve([route], [pool("web", &[&web])]), "shop", path).await;
        assert!(answer.lines().next().unwrap().ends_with(expected), "{path}: {answer}");
    }
}

#[tokio::test]
async fn headers_are_changed_but_not_those_that_frame_a_message() {
    use HeaderChange::{Add, Remove, Set};
    let web = Backend::named("web").await;
    let mut changed = route("/a", |to| {
        to.host = Some("inner".to_owned());
        to.request_headers = vec![Set(header("A", "route")), Remove("B".to_owned())];
        to.targets[0].request_headers = vec![Add(header("a", "target"))];
        to.targets[0].response_headers = vec![Add(header("c", "target"))];
    });
    changed.response_headers = vec![Set(header("c", "route"))];
    let invalid = [
        ("content-length", "0"),
        ("transfer-encoding", "chunked"),
        ("d", "\r\ne: 1"),
    ];
    let routes = invalid.map(|(name, value)| {
        route(&format!("/{name}"), |to| {
            to.request_headers = vec![Set(header(name, value))]
        })
    });
    let ingress = serve(routes.into_iter().chain([changed]), [pool("web", &[&web])]);
    let answer = send(&ingress, "GET /a", &["a: client", "b: client"], "").await;
    let seen = ["a", "b", "c", "host", "x-forwarded-host"].map(|name| values(&answer, name).join(","));
    assert_eq!(seen, ["route,target", "", "route,target", "inner", "shop"]);
    for (name, _) in invalid {
        assert_eq!(get(&ingress, "shop", &format!("/{name}")).await.0, 500);
    }
}

#[tokio::test]
async fn cors_answers_preflights_before_access_is_checked_and_only_for_its_origins() {
    let mut route = route("/", |_| ());
    route.access.allowed = Some(Vec::new());
    route.cors = Some(Cors {
        origins: vec!["https://*.a.x".to_owned(), "http://b.x:80".to_owned()],
        methods: vec!["GET".to_owned(), "PUT".to_owned()],
        headers: vec!["*".to_owned()],
        exposed_headers: vec!["etag".to_owned()],
        credentials: true,
        max_age_seconds: 7,
    });
    let ingress = serve([route], []);
    let ask = async |start: &str, origin: &str| {
        let origin = format!("origin: {origin}");
        let headers = [
            &*origin,
            "access-control-request-method: PUT",
            "access-control-request-headers: x-a",
        ];
        let answer = send(&ingress, start, &headers, "").await;
        assert_eq!(values(&answer, "vary"), ["Origin"]);
        let names = "allow-origin allow-credentials expose-headers allow-methods allow-headers max-age".split(' ');
        let all = names.flat_map(|name| values(&answer, &format!("access-control-{name}")));
        Vec::from_iter([&answer[9..12]].into_iter().chain(all)).join("|")
    };
    assert_eq!(
        ask("OPTIONS /", "https://c.d.a.x").await,
        "204|https://c.d.a.x|true|etag|GET, PUT|x-a|7"
    );
    assert_eq!(ask("GET /", "http://b.x").await, "403|http://b.x|true|etag");
    for other in [
        "https://a.x",
        "https://ca.x",
        "http://c.a.x",
        "https://c.a.x.y",
        "http://b.x:81",
        "null",
    ] {
        assert_eq!(ask("OPTIONS /", other).await, "204");
    }
}

#[tokio::test]
async fn a_cookie_keeps_its_backend_on_every_node_while_the_backend_exists() {
    let (a, b, c) = (
        Backend::named("a").await,
        Backend::named("b").await,
        Backend::named("c").await,
    );
    let sticky = route("/", |to| {
        let (cookie, attributes) = ("at".to_owned(), "Path=/".to_owned());
        to.affinity = Some(Affinity { cookie, attributes });
        to.targets.push(Target::new("canary"));
    });
    let node =
        |web: &[&Backend], canary: &[&Backend]| serve([sticky.clone()], [pool("web", web), pool("canary", canary)]);
    let first = send(&node(&[&a], &[&a]), "GET /", &[], "").await;
    let cookie = values(&first, "set-cookie")[0].strip_suffix("; Path=/").unwrap();
    let (cookie, other) = (format!("cookie: x=1; {cookie}"), node(&[&b], &[&c, &a]));
    for _ in 0..10 {
        assert!(!send(&other, "GET /", &[&cookie], "").await.contains("set-cookie"));
    }
    assert_eq!(a.requests(), 11);
    assert!(
        send(&node(&[&b], &[&c]), "GET /", &[&cookie], "")
            .await
            .contains("set-cookie: at=")
    );
}

fn mirror(pool: &str, numerator: u32) -> Mirror {
    Mirror {
        pool: pool.to_owned(),
        numerator,
        denominator: 3,
    }
}

#[tokio::test]
async fn mirrors_get_whole_requests_and_are_not_waited_for() {
    let (sender, mut copies) = mpsc::unbounded_channel();
    let silent = Backend::answering(false, move |request| {
        let sender = sender.clone();
        async move {
            sender.send(request.collect().await.unwrap().to_bytes()).unwrap();
            std::future::pending().await
        }
    });
    let (web, silent) = (Backend::named("web").await, silent.await);
    let mirrors = vec![
        mirror("web", 0),
        mirror("silent", 3),
        mirror("absent", 3),
        mirror("silent", 3),
    ];
    let ingress = serve(
        [route("/", |to| to.mirrors = mirrors)],
        [pool("web", &[&web]), pool("silent", &[&silent])],
    );
    for (framing, sent, body) in [
        ("content-length: 0", "", ""),
        ("content-length: 3", "abc", "abc"),
        ("transfer-encoding: chunked", "1\r\nd\r\n1\r\ne\r\n0\r\n\r\n", "de"),
    ] {
        assert_eq!(
            values(&send(&ingress, "POST /", &[framing], sent).await, "body"),
            [body]
        );
        for _ in 0..2 {
            assert_eq!(timeout(TEST_TIMEOUT, copies.recv()).await.unwrap().unwrap(), body);
        }
    }
    assert_eq!(web.requests(), 3);
}

#[tokio::test]
async fn a_mirror_that_reads_nothing_is_abandoned() {
    let stuck = Backend::raw(|stream| async move {
        std::future::pending::<()>().await;
        drop(stream);
    });
    let web = Backend::answering(false, |request| async {
        Response::new(full(request.collect().await.unwrap().to_bytes().len().to_string()))
    });
    let (web, stuck) = (web.await, stuck.await);
    let route = route("/", |to| to.mirrors = vec![mirror("stuck", 3)]);
    let ingress = serve([route], [pool("web", &[&web]), pool("stuck", &[&stuck])]);
    let answer = send(
        &ingress,
        "PUT /",
        &["content-length: 60000000"],
        &"x".repeat(60_000_000),
    )
    .await;
    assert!(answer.ends_with("\n60000000"), "{answer}");
    assert_eq!(figure(&ingress, "sampan_ingress_mirrors_dropped_total"), 1);
}
