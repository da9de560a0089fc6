//! Tests of clients and servers against peers on pipes and on loopback.
use crate::{
    Connection,
    body::{self, BodyError},
    client, listen,
    redirect::{Get, GetError, Policy},
    server,
};
use bytes::Bytes;
use futures::FutureExt;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use std::{
    convert::Infallible,
    env,
    fs::File,
    future::{pending, ready},
    pin::pin,
    process::Command,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream},
    net::{TcpListener, TcpStream},
    sync::{Notify, mpsc},
    time::timeout,
};

/// Ends a test that would otherwise hang.
const TIMEOUT: Duration = Duration::from_secs(20);

type Peer = BufReader<DuplexStream>;

fn pipe() -> (Connection, Peer) {
    let (near, far) = tokio::io::duplex(4096);
    (Box::new(near), BufReader::new(far))
}

/// Reads the head of a request, writes the text, and returns the head.
async fn reply(peer: &mut Peer, text: &str) -> String {
    let mut head = String::new();
    while peer.read_line(&mut head).await.unwrap() > 2 {}
    peer.write_all(text.as_bytes()).await.unwrap();
    head
}

async fn read_until_closed(mut peer: Peer) -> String {
    let mut text = String::new();
    timeout(TIMEOUT, peer.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

/// Returns the body of a response that has this text after its status line.
async fn body_of(text: &str) -> (Incoming, Peer) {
    let ((connection, mut peer), text) = (pipe(), format!("HTTP/1.1 200 OK\r\n{text}"));
    let sending = client::send(connection, Request::new(Empty::<Bytes>::new()));
    let (response, _) = tokio::join!(sending, reply(&mut peer, &text));
    (response.unwrap().into_body(), peer)
}

/// As [`body_of`], and the server closes the connection after the text.
async fn last_body_of(text: &str) -> Incoming {
    let (body, peer) = body_of(text).await;
    drop(peer);
    body
}

#[tokio::test]
async fn a_body_is_whole_and_within_the_limit() {
    let read = async |text| body::read(last_body_of(text).await, 4).await;
    assert_eq!(read("content-length: 4\r\n\r\nfour").await.unwrap(), "four");
    assert!(matches!(read("\r\nseven").await, Err(BodyError::TooLarge)));
    assert!(matches!(
        read("content-length: 5\r\n\r\n").await,
        Err(BodyError::TooLarge)
    ));
    let cut = read("content-length: 4\r\n\r\nfo").await;
    assert!(matches!(cut, Err(BodyError::Incomplete(_))));
}

#[tokio::test]
async fn a_prefix_comes_with_the_reason_for_its_end() {
    let read = async |text| body::read_prefix(last_body_of(text).await, 4).await;
    assert!(matches!(read("\r\none").await, (bytes, None) if bytes == b"one"));
    assert!(matches!(read("\r\nseven").await, (bytes, Some(BodyError::TooLarge)) if bytes == b"seve"));
    let cut = read("content-length: 4\r\n\r\nfo").await;
    assert!(matches!(cut, (bytes, Some(BodyError::Incomplete(_))) if bytes == b"fo"));
}

#[tokio::test]
async fn a_connection_closes_when_its_client_leaves() {
    for text in ["content-length: 0\r\n\r\n", "content-length: 9\r\n\r\nfour"] {
        let (mut body, peer) = body_of(text).await;
        // The connection then waits for the server, and not for room in the body.
        let _ = body.frame().await;
        tokio::task::yield_now().await;
        drop(body);
        read_until_closed(peer).await;
    }
    let (connection, mut peer) = pipe();
    tokio::select! {
        _ = client::send(connection, Request::new(Empty::<Bytes>::new())) => panic!("there is no response"),
        _ = reply(&mut peer, "") => {}
    }
    read_until_closed(peer).await;
}

/// Answers a request with a redirect. Returns whether that is followed, and the head of the request.
async fn redirect(get: &mut Get<'_>, location: &str) -> (Result<bool, GetError>, String) {
    let (connection, mut peer) = pipe();
    let text = format!("HTTP/1.1 302 Found\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n");
    let (response, head) = tokio::join!(get.send(connection), reply(&mut peer, &text));
    (response.map(|response| response.is_none()), head)
}

#[tokio::test]
async fn a_policy_chooses_the_redirects() {
    let locations = ["b", "https://a:8443/", "http://a/", "https://other/", "https://["];
    for (policy, expected) in [
        (Policy::SameOrigin, [true, false, false, false, false]),
        (Policy::SameHost, [true, true, true, false, false]),
        (Policy::Https, [true, true, false, true, false]),
    ] {
        for (location, expected) in locations.into_iter().zip(expected) {
            let mut get = Get::new("https://a/".parse().unwrap(), &[], policy, 1);
            let is_followed = redirect(&mut get, location).await.0.unwrap();
            assert_eq!(is_followed, expected, "{policy:?} {location}");
        }
    }
}

#[tokio::test]
async fn redirects_are_counted_and_take_no_credentials_to_another_origin() {
    let headers = [("Authorization", "secret"), ("cookie", "secret"), ("accept", "*")];
    let mut get = Get::new("https://a/".parse().unwrap(), &headers, Policy::Https, 2);
    let secrets = "authorization: secret\r\ncookie: secret\r\n";
    for (location, path) in [("/b?c", "/"), ("https://a:8443/d", "/b?c")] {
        let expected = format!("GET {path} HTTP/1.1\r\nhost: a\r\n{secrets}accept: *\r\n\r\n");
        assert_eq!(redirect(&mut get, location).await.1, expected);
    }
    let (result, head) = redirect(&mut get, "/").await;
    assert_eq!(head, "GET /d HTTP/1.1\r\nhost: a:8443\r\naccept: *\r\n\r\n");
    assert_eq!(result.unwrap_err().to_string(), "stopped after 3 redirects");
}

async fn listener_and_client() -> (TcpListener, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (listener, client)
}

#[tokio::test]
async fn a_listener_outlasts_a_lack_of_file_descriptors() {
    const IS_LIMITED: &str = "HAS_FEW_FILE_DESCRIPTORS";
    if env::var_os(IS_LIMITED).is_none() {
        let mut test = Command::new("sh");
        test.args(["-c", "ulimit -n 64; exec \"$0\" a_listener_outlasts"]);
        let output = test.arg(env::current_exe().unwrap()).env(IS_LIMITED, "1").output();
        let printed = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(printed.contains("ok. 1 passed"), "{printed}");
    }
    let (listener, client) = listener_and_client().await;
    let files: Vec<File> = (0..64).map_while(|_| File::open("/dev/null").ok()).collect();
    assert!(listener.accept().await.is_err());
    let (began, mut accepting) = (Instant::now(), pin!(listen::accept(&listener)));
    assert!(accepting.as_mut().now_or_never().is_none());
    drop(files);
    assert_eq!(accepting.await.1, client.local_addr().unwrap());
    assert!(began.elapsed() >= listen::RETRY_DELAY);
}

#[tokio::test]
async fn a_connection_above_the_limit_waits_for_the_end_of_another() {
    let (listener, first) = listener_and_client().await;
    let _second = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (sender, mut events) = mpsc::unbounded_channel();
    tokio::spawn(listen::serve_each(listener, 1, move |mut stream| {
        let sender = sender.clone();
        sender.send("open").unwrap();
        async move {
            stream
                .read_u8()
                .await
                .map(drop)
                .inspect_err(|_| sender.send("closed").unwrap())
        }
    }));
    assert_eq!(events.recv().await, Some("open"));
    drop(first);
    assert_eq!(
        [events.recv().await, events.recv().await],
        [Some("closed"), Some("open")]
    );
}

#[tokio::test]
async fn a_server_answers_and_does_not_wait_for_a_slow_head() {
    let (connection, mut peer) = pipe();
    peer.write_all(b"GET /a HTTP/1.1\r\n\r\nGET /b HT").await.unwrap();
    let handler: server::Handler = Box::new(|head| {
        ready(server::text_response(
            StatusCode::OK,
            "text/plain",
            head.uri.to_string(),
        ))
        .boxed()
    });
    let serving = server::serve(&server::http1(Duration::from_millis(50)), connection, handler);
    assert!(timeout(TIMEOUT, serving).await.unwrap().is_err());
    let text = read_until_closed(peer).await;
    assert!(
        text.contains("content-type: text/plain\r\n") && text.ends_with("\r\n/a"),
        "{text}"
    );
}

#[tokio::test]
async fn only_a_whole_preface_means_http2() {
    for (start, rest, expected) in [
        ("PRI * HTTP/2.0\r\n", "\r\nSM\r\n\r\n", true),
        ("P", "UT / HTTP/1.1\r\n", false),
        ("PRI * HTTP/2.0\r\n", "", false),
    ] {
        let (listener, mut client) = listener_and_client().await;
        let (mut stream, _) = listen::accept(&listener).await;
        client.write_all(start.as_bytes()).await.unwrap();
        stream.readable().await.unwrap();
        let detecting = timeout(TIMEOUT, server::has_http2_preface(&stream));
        let (is_http2, _) = tokio::join!(detecting, client.write_all(rest.as_bytes()));
        assert_eq!(is_http2, Ok(expected), "{start}{rest}");
        assert_eq!(stream.read_u8().await.unwrap(), b'P');
    }
}

#[tokio::test]
async fn a_draining_connection_completes_its_request_until_the_deadline() {
    for is_late in [false, true] {
        let ((connection, mut peer), draining) = (pipe(), Notify::new());
        peer.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let service = service_fn(|_| async {
            draining.notified().await;
            Ok::<_, Infallible>(http::Response::new(Full::<Bytes>::from("done")))
        });
        let deadline = async {
            if !is_late {
                draining.notify_one();
                pending::<()>().await;
            }
        };
        let mut serving = Box::pin(server::http1(2 * TIMEOUT).serve_connection(TokioIo::new(connection), service));
        let drained = server::drain_after(serving.as_mut(), |one| one.graceful_shutdown(), ready(()), deadline);
        timeout(TIMEOUT, drained).await.unwrap().unwrap();
        drop(serving);
        assert_eq!(read_until_closed(peer).await.ends_with("done"), !is_late);
    }
}
