//! The access log, and the metrics of routes.
use crate::ingress::{
    actions::{pool, route, send, serve},
    fixtures::{Backend, TEST_TIMEOUT, TestClient, TestIngress, figure, get},
};
use sampan_data_plane::ingress::TableChange;
use sampan_metrics::Exposition;
use serde_json::{Value, json};
use std::os::unix::net::UnixStream;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    time::timeout,
};

/// Starts the access log, and returns the socket that receives it.
fn log_of(ingress: &TestIngress) -> tokio::net::UnixStream {
    let (ours, theirs) = UnixStream::pair().unwrap();
    ingress.proxy.set_access_log(Some(&theirs.into()));
    ours.set_nonblocking(true).unwrap();
    ours.try_into().unwrap()
}

#[tokio::test]
async fn each_request_is_a_line_of_printable_json() {
    let web = Backend::named("web").await;
    let ingress = serve([route("/a", |_| ())], [pool("web", &[&web])]);
    let mut lines = BufReader::new(log_of(&ingress)).lines();
    let mut expect = async |fields: Value| {
        let line = timeout(TEST_TIMEOUT, lines.next_line()).await.unwrap();
        let line: Value = serde_json::from_str(&line.unwrap().unwrap()).unwrap();
        for (name, value) in fields.as_object().unwrap() {
            assert_eq!(line[name], *value, "{line}");
        }
    };
    let bytes = get(&ingress, "shop", "/a/b?secret").await.1.len();
    expect(json!({"client": "127.0.0.1", "path": "/a/b", "route": "/a", "backend": web.address, "bytes": bytes})).await;
    send(&ingress, "GET /..", &["user-agent: \"\t\u{9b}"], "").await;
    expect(json!({"status": 400, "reason": "the path has dot segments", "user_agent": "\"%09%C2%9B"})).await;
}

#[tokio::test]
async fn a_log_that_blocks_loses_lines_and_no_request() {
    let ingress = serve([], []);
    let _unread = log_of(&ingress);
    let mut client = TestClient::connect(ingress.http_addresses()[0]).await;
    for _ in 0..200 {
        for _ in 0..100 {
            assert_eq!(client.get("shop", "/").await.unwrap().0, 404);
        }
        if figure(&ingress, "sampan_ingress_access_log_dropped_total") > 0 {
            return;
        }
    }
    panic!("no line was dropped");
}

#[tokio::test]
async fn the_metrics_of_a_route_outlast_its_changes_and_end_with_it() {
    let (web, broken) = (Backend::named("web").await, route("/a", |to| to.targets.clear()));
    let mut ingress = serve([route("/a", |_| ()), route("/unused", |_| ())], [pool("web", &[&web])]);
    get(&ingress, "shop", "/a").await;
    let key = broken.key.clone();
    ingress
        .proxy
        .change([TableChange::Route(key.clone(), Some(broken.into()))]);
    get(&ingress, "shop", "/a").await;
    for (series, count) in [
        (r#"requests_total{route="/a",class="2xx"}"#, 1),
        (r#"requests_total{route="/a",class="5xx"}"#, 1),
        (r#"errors_total{route="/a"}"#, 1),
        (r#"request_duration_seconds_count{route="/a"}"#, 2),
    ] {
        assert_eq!(figure(&ingress, &format!("sampan_ingress_route_{series}")), count);
    }
    ingress.proxy.change([TableChange::Route(key, None)]);
    let mut exposition = Exposition::default();
    ingress.proxy.add_metrics(&mut exposition);
    assert!(!exposition.text().contains("sampan_ingress_route_"));
}
