//! Requests and responses on a pipe, whole and byte by byte.
use super::*;
use crate::ingress::certificates::Version;
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use sampan_wasm::BoxError;
use tokio::io::{AsyncReadExt, duplex};

async fn send(
    stream: sampan_http::Connection,
    mut request: Request<Body>,
    idle: &Arc<IdleConnections>,
) -> Option<Response<Body>> {
    let connection = Connection::new(Either::Right(stream), Version::default());
    connection
        .send(&mut request, b"", "192.0.2.1:80".parse().unwrap(), idle)
        .await
        .ok()
}

/// Returns the body and the trailers of a response that arrives in pieces of a size, and whether its connection is kept.
async fn receive(method: &str, text: String, size: usize) -> Option<(String, bool)> {
    let ((ours, mut theirs), idle) = (duplex(size), Arc::default());
    tokio::spawn(async move { theirs.write_all(text.as_bytes()).await });
    let request = Request::builder().method(method).body(Body::empty()).unwrap();
    let response = send(Box::new(tokio::io::join(ours, tokio::io::sink())), request, &idle).await?;
    assert!(response.headers().get_all("content-length").iter().count() <= 1);
    let body = response.into_body().collect().await.ok()?;
    let trailers = body.trailers().map(|all| format!("{all:?}")).unwrap_or_default();
    let is_kept = !idle.list.lock().is_empty();
    Some((String::from_utf8(body.to_bytes().into()).unwrap() + &trailers, is_kept))
}

#[tokio::test]
async fn responses_end_where_their_framing_says() {
    let text = |short: &str| {
        let fields = short
            .replace("CL", "Content-Length:")
            .replace("TE", "Transfer-Encoding:");
        format!("HTTP/1.{}", fields.replace('|', "\r\n"))
    };
    #[rustfmt::skip]
    let cases = [
        ("GET", "1 200 OK|CL 2||ab", Some(("ab", true))),
        ("GET", "1 200\nEmpty:\nCL 2\n\nab", Some(("ab", true))),
        ("GET", "1 200 OK|CL 2, 2|CL 2||ab", Some(("ab", true))),
        ("GET", "1 103 Hints|Link: a|||HTTP/1.1 200 OK|CL 2||ab", Some(("ab", true))),
        ("GET", "1 200 OK|TE Chunked||1;x=y|a|A|0123456789|0||", Some(("a0123456789", true))),
        ("GET", "1 200 OK|TE chunked||1|a|0|Sum: 1||", Some((r#"a{"sum": "1"}"#, true))),
        ("HEAD", "1 200 OK|CL 2||", Some(("", true))),
        ("GET", "1 304 Same|TE chunked||", Some(("", true))),
        ("GET", "1 204 Empty||", Some(("", true))),
        ("GET", "1 200 OK||ab", Some(("ab", false))),
        ("GET", "0 200 OK|CL 2||ab", Some(("ab", false))),
        ("GET", "1 200 OK|Connection: x, Close|CL 2||ab", Some(("ab", false))),
        ("GET", "1 200 OK|CL 1|TE chunked||2|ab|0||", Some(("ab", false))),
        ("GET", "1 200 OK|TE chunked|TE chunked||2|ab|0||", Some(("ab", false))),
        ("GET", "1 200 OK|X-Item[0]: a|CL 2|X-Item[1]: b||ab", Some(("ab", true))),
        ("GET", "1 200 OK|X-Item[0]: a|Content-Length : 2||ab", None),
        ("GET", "1 200 OK|CL 3||ab", None),
        ("GET", "1 200 OK|CL 1|CL 2||ab", None),
        ("GET", "1 200 OK|CL +2||ab", None),
        ("GET", "1 200 OK|CL||", None),
        ("GET", "1 200 OK|A : b||", None),
        ("GET", "1 200 OK|A: b| folded||", None),
        ("GET", "1 200 OK|TE gzip, chunked||0||", None),
        ("GET", "1 200 OK|TE chunked||1|a|", None),
        ("GET", "1 200 OK|TE chunked||1|ab|0||", None),
        ("GET", "1 200 OK|TE chunked||||", None),
        ("GET", "1 200 OK|TE chunked||10000000000000000||", None),
    ];
    for (method, short, expected) in cases {
        for size in [1, 7, 4096] {
            let expected = expected.map(|(body, is_kept)| (body.to_owned(), is_kept));
            assert_eq!(receive(method, text(short), size).await, expected, "{short} by {size}");
        }
    }
    let surplus = receive("HEAD", text("1 200 OK|CL 2||ab"), 4096).await;
    assert_eq!(surplus, Some((String::new(), false)));
    let large = text(&format!("1 200 OK|A: {}||", "a".repeat(64 << 10)));
    assert_eq!(receive("GET", large, 4096).await, None);
}

fn streamed(pieces: impl futures::Stream<Item = &'static str> + Send + 'static) -> Body {
    let frames = futures::StreamExt::map(pieces, |piece| Ok::<_, BoxError>(Frame::data(Bytes::from(piece))));
    Body::filtered(StreamBody::new(frames).boxed_unsync())
}

#[tokio::test]
async fn a_request_has_the_body_that_its_head_declares() {
    let pieces = || streamed(futures::stream::iter(["a", "", "bc"]));
    #[rustfmt::skip]
    let cases = [
        (("content-length", "9"), Body::empty(), "content-length: 0||"),
        (("transfer-encoding", "chunked"), Body::of("abc"), "content-length: 3||abc"),
        (("content-length", "3"), pieces(), "content-length: 3||abc"),
        (("a", "b"), pieces(), "a: b|transfer-encoding: chunked||1|a|2|bc|0||"),
        (("content-length", "2"), pieces(), ""),
        (("content-length", "4"), pieces(), ""),
    ];
    for ((name, value), body, expected) in cases {
        let ((ours, mut theirs), mut sent) = (duplex(4096), String::new());
        theirs.shutdown().await.unwrap();
        let request = Request::post("/a?b").header(name, value).body(body).unwrap();
        send(Box::new(ours), request, &Arc::default()).await;
        theirs.read_to_string(&mut sent).await.unwrap();
        let rest = sent.trim_start_matches("POST /a?b HTTP/1.1\r\nhost: 192.0.2.1:80\r\n");
        assert_eq!(rest.replace("\r\n", "|"), expected);
    }
}

#[tokio::test]
async fn an_upload_goes_on_after_an_early_response_and_its_connection_is_not_kept() {
    let ((ours, mut theirs), idle) = (duplex(4096), Arc::default());
    theirs.write_all(b"HTTP/1.1 204 Empty\r\n\r\n").await.unwrap();
    let (sender, piece) = tokio::sync::oneshot::channel();
    let body = streamed(futures::stream::once(async { piece.await.unwrap() }));
    send(Box::new(ours), Request::post("/").body(body).unwrap(), &idle)
        .await
        .unwrap();
    assert!(idle.list.lock().is_empty());
    sender.send("late").unwrap();
    let mut sent = String::new();
    theirs.read_to_string(&mut sent).await.unwrap();
    assert!(sent.ends_with("late\r\n0\r\n\r\n"), "{sent}");
}

#[tokio::test]
async fn a_get_has_chunks_only_if_it_has_a_body_and_is_then_the_last_request() {
    let chunks = "connection: close|transfer-encoding: chunked||1|a|1|b|0||";
    for (pieces, expected) in [(vec![], "|"), (vec!["a", "b"], chunks)] {
        let ((ours, mut theirs), idle, mut sent) = (duplex(4096), Arc::default(), String::new());
        theirs.write_all(b"HTTP/1.1 204 Empty\r\n\r\n").await.unwrap();
        let request = Request::new(streamed(futures::stream::iter(pieces.clone())));
        send(Box::new(ours), request, &idle).await.unwrap();
        assert_eq!(idle.list.lock().pop().is_some(), pieces.is_empty());
        theirs.read_to_string(&mut sent).await.unwrap();
        assert_eq!(
            sent.replace("\r\n", "|"),
            format!("GET / HTTP/1.1|host: 192.0.2.1:80|{expected}")
        );
    }
}

#[tokio::test]
async fn random_responses_are_read_the_same_however_they_are_split_or_damaged() {
    const FRAGMENTS: [&str; 8] = ["\r", "\n", "\r\n", "0", "f", ";", ": ", "HTTP/1.1 200 OK"];
    for seed in 0..2000 {
        let mut random = test_support::seeded::Random::new(seed);
        let mut below = |bound: usize| random.index(bound);
        let chunks =
            Vec::from_iter((0..below(4)).map(|_| String::from_iter((0..=below(6)).map(|_| FRAGMENTS[below(8)]))));
        let (body, framed) = (
            chunks.concat(),
            chunks.iter().map(|one| format!("{:x}\r\n{one}\r\n", one.len())),
        );
        let mut text = "HTTP/1.1 200 OK\r\n".to_owned()
            + &match below(2) {
                0 => format!("Content-Length: {}\r\n\r\n{body}", body.len()),
                _ => format!(
                    "Transfer-Encoding: chunked\r\n\r\n{}0\r\n\r\n",
                    String::from_iter(framed)
                ),
            };
        let (size, at) = (1 + below(text.len()), below(text.len()));
        assert_eq!(
            receive("GET", text.clone(), size).await,
            Some((body, true)),
            "seed {seed}"
        );
        assert_eq!(receive("GET", text[..at].to_owned(), size).await, None, "seed {seed}");
        text.replace_range(at..at + below(2), FRAGMENTS[below(8)]);
        let body = async |size| receive("GET", text.clone(), size).await.map(|(body, _)| body);
        assert_eq!(body(size).await, body(text.len()).await, "seed {seed}");
    }
}

#[tokio::test]
async fn a_thread_takes_the_connection_of_another_only_while_none_is_in_use() {
    let idle = IdleConnections::default();
    let _backends = [(); 2].map(|()| {
        let (ours, theirs) = duplex(1);
        idle.keep(Connection::new(Either::Right(Box::new(ours)), Version::default()));
        theirs
    });
    let take = || idle.take(Version::default(), std::time::Instant::now());
    let take_elsewhere = || std::thread::scope(|scope| scope.spawn(take).join().unwrap());

    let in_use = take().unwrap();
    assert!(take_elsewhere().is_none());
    drop(in_use);
    assert!(take_elsewhere().is_some());
}
