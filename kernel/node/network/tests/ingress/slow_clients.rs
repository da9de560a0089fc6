//! Clients that send or read slowly, or not at all, keep no other client waiting.
use crate::ingress::fixtures::{
    Backend, TEST_TIMEOUT, TableBuilder, TestClient, all_streamed_to, config, figure, full, get, read_all, start,
};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::{
    io::AsyncWriteExt,
    net::{TcpSocket, TcpStream},
};

/// Waits for the whole request. The response for `/large` is larger than all buffers.
async fn backend(is_h2: bool) -> Backend {
    let large = Bytes::from(vec![0; 16 << 20]);
    Backend::answering(is_h2, move |request| {
        let body = large.slice(
            ..if request.uri().path() == "/large" {
                large.len()
            } else {
                1 << 20
            },
        );
        async move {
            let _ = request.into_body().collect().await;
            Response::new(full(body))
        }
    })
    .await
}

#[tokio::test]
async fn at_the_limit_a_slow_client_loses_a_connection_and_the_others_keep_theirs() {
    for (bytes, requests) in [
        ("", 0),
        ("GET / HTTP/1.1\r\nHost", 0),
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 0),
        ("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n1", 2),
        ("GET /large HTTP/1.1\r\nHost: a\r\n\r\n", 2),
    ] {
        let (backend, mut own) = (backend(false).await, config());
        (own.limits.connections, own.timeouts.header) = (3, 2 * TEST_TIMEOUT);
        let ingress = start(own, all_streamed_to(&backend));
        let to = ingress.http_addresses()[0];
        let (mut oldest, mut slow) = (TestClient::connect(to).await, Vec::new());
        for _ in 0..2 {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
            let mut stream = socket.connect(to).await.unwrap();
            stream.write_all(bytes.as_bytes()).await.unwrap();
            slow.push(Box::pin(read_all(stream)));
        }
        let is_full = || backend.requests() == requests && figure(&ingress, "sampan_ingress_connections_total") == 3;
        test_support::until_async!(is_full(), within TEST_TIMEOUT, every 5 ms, "the slow clients do not arrive");
        assert_eq!(get(&ingress, "a", "/").await.0, 200, "{bytes}");
        assert_eq!(oldest.get("a", "/").await.unwrap().0, 200, "{bytes}");
        futures::future::select_all(slow).await;
        assert_eq!(figure(&ingress, "sampan_ingress_evictions_total"), 1);
    }
}

#[tokio::test]
async fn unread_responses_do_not_stall_a_shared_connection_to_a_backend() {
    let backend = backend(true).await;
    let table = TableBuilder::default()
        .h2c("web", &[(backend.address, 1)])
        .host("", &[("/", "web")]);
    let ingress = start(config(), table.done());
    let mut slow = TestClient::over(TcpStream::connect(ingress.http_addresses()[0]).await.unwrap(), true).await;
    let mut unread = Vec::new();
    for _ in 0..32 {
        unread.push(
            slow.send(Request::get("http://a/large").body(full("")).unwrap())
                .await
                .unwrap(),
        );
    }
    assert_eq!((get(&ingress, "a", "/").await.0, backend.connections()), (200, 1));
}
