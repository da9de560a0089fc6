//! Watches that nobody reads, and many idle ones: the server stays small, and serves other clients.
use crate::kubernetes_api::clients::{Clients, control_plane};
use futures::future::join_all;
use harness::test_server::{TIMEOUT, TestServer};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::fs;
use tonic::{
    body::Body,
    codegen::Service,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// The server's limit of requests on one connection.
const MAX_STREAMS: usize = 1000;

/// Returns an HTTP/2 connection that takes little of a response until it is read.
fn connect(api: &Clients) -> Channel {
    let read = |name: &str| fs::read(api.dir.join(name)).unwrap();
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read("ca.pem")))
        .identity(Identity::from_pem(read("client.pem"), read("client.key")));
    let endpoint = Endpoint::from_shared(api.url.clone()).unwrap().tls_config(tls).unwrap();
    let endpoint = endpoint.initial_connection_window_size(1 << 30);
    endpoint.initial_stream_window_size(64 << 10).connect_lazy()
}

/// Watches the ConfigMap `a`, which does not exist yet.
async fn watch(mut channel: Channel) -> Body {
    let request = http::Request::get(format!("{MAPS}?watch=true&fieldSelector=metadata.name%3Da"));
    std::future::poll_fn(|context| channel.poll_ready(context))
        .await
        .unwrap();
    let response = channel.call(request.body(Body::empty()).unwrap()).await.unwrap();
    assert_eq!(response.status(), 200);
    response.into_body()
}

/// Reads the next events, and returns their objects.
async fn objects(watch: &mut Body, count: usize) -> Vec<Value> {
    let (mut text, mut lines) = (String::new(), 0);
    while lines < count {
        let frame = tokio::time::timeout(TIMEOUT, watch.frame()).await.unwrap();
        let data = frame.unwrap().unwrap().into_data().unwrap();
        let part = str::from_utf8(&data).unwrap();
        lines += part.matches('\n').count();
        text.push_str(part);
    }
    let object = |line: &str| serde_json::from_str::<Value>(line).unwrap()["object"].take();
    text.lines().map(object).collect()
}

/// Returns the size of the server's heap in bytes.
fn memory(server: &TestServer) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() << 10
}

#[tokio::test]
async fn unread_watches_hold_no_copies_and_miss_nothing() {
    const WATCHES: usize = 50;
    const CHANGES: usize = 60;
    const BYTES: usize = 200_000;
    let Some((server, api)) = control_plane() else { return };
    let channel = connect(&api);
    let mut watches = join_all((0..WATCHES).map(|_| watch(channel.clone()))).await;
    let before = memory(&server);
    let mut map = json!({"metadata": {"name": "a"}, "data": {"large": "x".repeat(BYTES)}});
    let mut revisions = vec![api.post(MAPS, &map).is(201)["metadata"]["resourceVersion"].take()];
    for number in 1..CHANGES {
        map["data"]["number"] = number.to_string().into();
        revisions.push(api.put(&format!("{MAPS}/a"), &map).is(200)["metadata"]["resourceVersion"].take());
    }
    let grown = memory(&server).saturating_sub(before);
    assert!(grown < WATCHES * CHANGES * BYTES / 2, "{grown} bytes");
    let seen = objects(&mut watches[0], CHANGES).await.into_iter();
    assert_eq!(
        Vec::from_iter(seen.map(|mut map| map["metadata"]["resourceVersion"].take())),
        revisions
    );
}

/// The benchmark `kube-api` does the same with 10,000.
#[tokio::test]
async fn idle_watches_are_small_and_all_get_the_next_change() {
    const CONNECTIONS: usize = 2;
    let Some((server, api)) = control_plane() else { return };
    let (before, mut watches) = (memory(&server), Vec::new());
    for _ in 0..CONNECTIONS {
        let channel = connect(&api);
        for _ in 0..MAX_STREAMS / 50 {
            watches.extend(join_all((0..50).map(|_| watch(channel.clone()))).await);
        }
    }
    let each = memory(&server).saturating_sub(before) / watches.len();
    assert!(each < 100_000, "{each} bytes");
    let created = api.post(MAPS, &json!({"metadata": {"name": "a"}})).is(201);
    for seen in join_all(watches.iter_mut().map(|watch| objects(watch, 1))).await {
        assert_eq!(seen[0], created);
    }
}
