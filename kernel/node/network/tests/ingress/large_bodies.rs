//! Responses that are large enough to pass through a pipe.
use crate::ingress::fixtures::{
    Backend, TEST_TIMEOUT, TestClient, TestIngress, all_streamed_to, all_to, config, full, raw, read_all, start,
};
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    sync::mpsc,
    time::timeout,
};

/// No part of it repeats.
fn content(length: usize) -> String {
    let mut text = String::from_iter((0..=length / 8).map(|number| format!("{number:07} ")));
    text.truncate(length);
    text
}

/// The path is the length of the response.
async fn by_length() -> Backend {
    Backend::answering(false, |request| async move {
        Response::new(full(content(request.uri().path()[1..].parse().unwrap())))
    })
    .await
}

/// Sends a head that announces a length, and then so many bytes. It keeps the connection open if these suffice.
async fn announcing(length: usize, sent: usize) -> Backend {
    Backend::raw(move |mut stream| async move {
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{}", content(sent));
        while stream.read(&mut [0; 4096]).await.is_ok_and(|count| count > 0) {
            if stream.write_all(response.as_bytes()).await.is_err() || sent < length {
                return;
            }
        }
    })
    .await
}

async fn connect(ingress: &TestIngress) -> TcpStream {
    // With a small window most writes of the proxy are partial.
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    socket.connect(ingress.http_addresses()[0]).await.unwrap()
}

#[tokio::test]
async fn pipelined_responses_arrive_whole_and_in_order_with_and_without_pipes() {
    const LENGTHS: [usize; 5] = [5_000_001, 3, 128 << 10, 300_000, 1 << 20];
    for pipes in [0, 1] {
        let backend = by_length().await;
        let mut config = config();
        config.limits.pipes = pipes;
        let ingress = start(config, all_to(&[&backend]));

        let mut client = connect(&ingress).await;
        let requests = LENGTHS.map(|length| format!("GET /{length} HTTP/1.1\r\nHost: a\r\n\r\n"));
        let requests = requests.concat() + "GET /200000 HTTP/1.0\r\n\r\n";
        client.write_all(requests.as_bytes()).await.unwrap();

        let received = read_all(client).await;
        let responses = received.split("HTTP/1.").skip(1);
        let bodies = responses.map(|response| response.split_once("\r\n\r\n").unwrap().1);
        assert!(bodies.eq(LENGTHS.into_iter().chain([200_000]).map(content)), "{pipes}");
        assert_eq!(backend.connections(), 1);
    }
}

#[tokio::test]
async fn a_client_of_http2_gets_the_bytes_themselves() {
    let backend = by_length().await;
    let ingress = start(config(), all_to(&[&backend]));
    let mut client = TestClient::over(connect(&ingress).await, true).await;
    assert!(client.get("a", "/500000").await.unwrap() == (200, content(500_000)));
}

#[tokio::test]
async fn a_body_that_is_broken_off_ends_the_connection_of_its_client() {
    let backend = announcing(1 << 20, 600_000).await;
    let ingress = start(config(), all_to(&[&backend]));
    let received = raw(ingress.http_addresses()[0], "GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    assert!(received.split_once("\r\n\r\n").unwrap().1 == content(600_000));
}

#[tokio::test]
async fn bytes_after_a_body_reach_no_client() {
    let backend = announcing(600_000, 600_010).await;
    let ingress = start(config(), all_to(&[&backend]));
    let mut client = TestClient::over(connect(&ingress).await, false).await;
    for _ in 0..2 {
        assert!(client.get("a", "/").await.unwrap() == (200, content(600_000)));
    }
    assert_eq!(backend.connections(), 2);
}

#[tokio::test]
async fn a_client_that_leaves_ends_the_connection_to_its_backend() {
    let (closed, mut closings) = mpsc::unbounded_channel();
    let backend = Backend::raw(move |mut stream| {
        let closed = closed.clone();
        async move {
            let head = b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000000\r\n\r\n";
            stream.write_all(head).await.unwrap();
            while stream.write_all(&[b'x'; 16 << 10]).await.is_ok() {}
            closed.send(()).unwrap();
        }
    })
    .await;
    let ingress = start(config(), all_to(&[&backend]));

    let mut client = connect(&ingress).await;
    client.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    client.read_exact(&mut vec![0; 1 << 20]).await.unwrap();
    drop(client);
    timeout(TEST_TIMEOUT, closings.recv()).await.unwrap();
}

#[tokio::test]
async fn a_large_upload_and_its_echo_arrive_whole() {
    let backend = Backend::answering(false, |request| async {
        Response::new(full(request.into_body().collect().await.unwrap().to_bytes()))
    })
    .await;
    let ingress = start(config(), all_streamed_to(&backend));
    let mut client = TestClient::over(connect(&ingress).await, false).await;

    let request = Request::post("/").header("host", "a").body(full(content(2 << 20)));
    let echo = client.send(request.unwrap()).await.unwrap().into_body().collect();
    assert!(timeout(TEST_TIMEOUT, echo).await.unwrap().unwrap().to_bytes() == content(2 << 20));
}
