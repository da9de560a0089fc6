//! Test of a list whose stream of pages breaks.
use harness::test_server::{TIMEOUT, TestServer};
use sampan_api::rpc;
use sampan_session::{Session, WriteOptions, contexts::Contexts};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, copy},
    net::{TcpListener, TcpStream},
};

const OBJECTS: usize = 8;
const OBJECT_BYTES: usize = 100_000;

/// Relays one connection after another, and closes each after the server has sent this many bytes.
async fn relay(listener: TcpListener, server: String, bytes: usize) {
    while let Ok((mut client, _)) = listener.accept().await {
        let mut server = TcpStream::connect(&server).await.unwrap();
        let ((mut requests, mut to_client), (responses, mut to_server)) = (client.split(), server.split());
        let mut responses = responses.take(bytes as u64);
        tokio::select! {
            _ = copy(&mut requests, &mut to_server) => {}
            _ = copy(&mut responses, &mut to_client) => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_goes_on_after_its_connection_is_closed() {
    let stage = TestServer::new();
    let contexts = Contexts::load(&stage.dir.path().join("config")).unwrap();
    let mut access = contexts.access(None).unwrap();
    let direct = Session::open(&access, TIMEOUT).unwrap();
    let names = Vec::from_iter((0..OBJECTS).map(|number| format!("c{number}")));
    for name in &names {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"large": "true"}},
            "data": {"k": "x".repeat(OBJECT_BYTES)}});
        direct.create(&map, WriteOptions::default()).await.unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = access.server.replace("https://", "");
    access.server = format!("https://{}", listener.local_addr().unwrap());
    // No connection carries the whole list.
    tokio::spawn(relay(listener, server, OBJECTS * OBJECT_BYTES / 2));
    let request = rpc::ListRequest {
        selection: Some(rpc::Selection {
            resource: "configmaps".to_owned(),
            label_selector: "large".to_owned(),
            ..rpc::Selection::default()
        }),
        limit: 1,
        ..rpc::ListRequest::default()
    };
    let session = Session::open(&access, TIMEOUT).unwrap();
    let (mut pages, mut listed) = (session.pages(request).await.unwrap(), Vec::new());
    while let Some(page) = pages.next().await.unwrap() {
        listed.extend(page.objects.into_iter().map(|object| object.key.unwrap().name));
    }
    assert_eq!(listed, names);
}
