//! Responses that are cut off, and responses that end before their requests.
use crate::ingress::{
    fixtures::{Backend, TEST_TIMEOUT, TableBuilder, TestClient, config, secret, start},
    secure,
};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::io::ErrorKind;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    sync::mpsc,
    time::timeout,
};

const LENGTH: usize = 4 << 20;

/// Returns the length of the body that a client of HTTP/1.0 receives.
async fn download(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<usize, ErrorKind> {
    let request = b"GET / HTTP/1.0\r\nHost: shop.example\r\n\r\n";
    stream.write_all(request).await.unwrap();

    let mut response = String::new();
    let read = timeout(TEST_TIMEOUT, stream.read_to_string(&mut response)).await;
    read.unwrap().map_err(|error| error.kind())?;
    Ok(response.split_once("\r\n\r\n").unwrap().1.len())
}

#[tokio::test]
async fn a_body_that_ends_by_the_close_is_reset_only_if_it_is_incomplete() {
    for (last_chunk, expected) in [("0\r\n\r\n", Ok(LENGTH)), ("", Err(ErrorKind::ConnectionReset))] {
        let backend = Backend::raw(move |mut stream| async move {
            let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: close";
            let response = format!("{head}\r\n\r\n{LENGTH:x}\r\n{}\r\n{last_chunk}", "x".repeat(LENGTH));
            assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
            stream.write_all(response.as_bytes()).await.unwrap();
        })
        .await;
        let table = || {
            let pool = TableBuilder::default().pool("web", &[(backend.address, 1)]);
            pool.host("", &[("/", "web")])
        };

        let mut ingress = start(config(), table().done());
        let plain = TcpStream::connect(ingress.http_addresses()[0]).await.unwrap();
        assert_eq!(download(plain).await, expected);

        let pair = secure::issue(&["shop.example"]);
        ingress.set_table(table().certificate("shop.example", "shop").done());
        ingress.proxy.set_certificate(secret("shop"), Some(&pair));
        let encrypted = secure::connect(&ingress, "shop.example", &pair, &[]).await.unwrap();
        assert_eq!(download(encrypted).await, expected);
    }
}

#[tokio::test]
async fn an_upload_of_http2_is_not_reset_after_an_early_answer() {
    // Far more than the windows and the buffers of sockets hold.
    const FRAMES: usize = 2048;
    let closing = Backend::raw(|_| async {}).await;
    let table = TableBuilder::default().pool("web", &[(closing.address, 1)]);
    let ingress = start(config(), table.host("", &[("/web", "web")]).streaming().done());

    for (path, status) in [("/none", 404), ("/web", 502)] {
        let (finished, mut finishes) = mpsc::unbounded_channel();
        let frames = (1..=FRAMES).map(move |number| {
            if number == FRAMES {
                finished.send(()).unwrap();
            }
            Ok::<_, hyper::Error>(Frame::data(Bytes::from(vec![0_u8; 16 << 10])))
        });
        let body = StreamBody::new(futures::stream::iter(frames)).boxed();
        let request = Request::post(format!("http://a{path}")).body(body).unwrap();

        let stream = TcpStream::connect(ingress.http_addresses()[0]).await.unwrap();
        let mut client = TestClient::over(stream, true).await;
        let response = client.send(request).await.unwrap();
        assert_eq!(response.status(), status);
        let finish = timeout(TEST_TIMEOUT, finishes.recv()).await.unwrap();
        assert!(finish.is_some(), "the upload to {path} was reset");
    }
}
