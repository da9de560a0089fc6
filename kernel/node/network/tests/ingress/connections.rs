//! The life of a client's connection: the PROXY protocol at its start, its idle time, and its end after an early answer.
use crate::ingress::{
    actions::{pool, route, serve},
    entries::TestAuthority,
    fixtures::{
        Backend, TEST_TIMEOUT, TableBuilder, TestClient, TestIngress, all_to, config, raw, read_all, secret, start,
    },
};
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

const REQUEST: &str = "GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
const LINE: &[u8] = b"PROXY TCP4 192.0.2.1 192.0.2.2 5555 80\r\n";

#[tokio::test]
async fn a_client_that_sends_all_before_it_reads_gets_an_early_answer() {
    let (web, mut limited) = (Backend::named("web").await, route("/limited", |_| ()));
    limited.limits.body_bytes = Some(1 << 20);
    let (ingress, body) = (serve([limited], [pool("web", &[&web])]), vec![b'x'; 16 << 20]);
    for (path, end, status) in [
        ("/limited", "\r\n\r\n", 413),
        ("/none", "\r\n\r\n", 404),
        ("/", "\r\nx: ", 431),
    ] {
        let mut stream = TcpStream::connect(ingress.http_addresses()[0]).await.unwrap();
        let head = format!("POST {path} HTTP/1.1\r\nhost: a\r\ncontent-length: {}{end}", body.len());
        stream.write_all(head.as_bytes()).await.unwrap();
        timeout(TEST_TIMEOUT, stream.write_all(&body)).await.unwrap().unwrap();
        let answer = read_all(stream).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
    }
}

#[tokio::test]
async fn the_time_for_a_head_begins_with_its_first_byte() {
    let (web, mut own) = (Backend::named("web").await, config());
    own.timeouts.header = Duration::from_secs(2);
    let ingress = start(own, all_to(&[&web]));
    let to = ingress.http_addresses()[0];
    let mut idle = TestClient::connect(to).await;
    assert_eq!(idle.get("a", "/").await.unwrap().0, 200);
    // The end of this later connection shows that the timeout has passed for both.
    let mut slow = TcpStream::connect(to).await.unwrap();
    slow.write_all(b"HEAD / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        answer.push(timeout(TEST_TIMEOUT, slow.read_u8()).await.unwrap().unwrap());
    }
    slow.write_all(b"GET / HT").await.unwrap();
    read_all(slow).await;
    assert_eq!(idle.get("a", "/").await.unwrap().0, 200);
}

fn behind(senders: &str, web: &Backend) -> TestIngress {
    let mut own = config();
    own.settings.proxy_protocol_senders = vec![senders.parse().unwrap()];
    let table = TableBuilder::default().pool("web", &[(web.address, 1)]);
    start(
        own,
        table.host("", &[("/", "web")]).certificate("shop.test", "shop").done(),
    )
}

fn binary(command: u8, family: u8, fields: &[u8]) -> Vec<u8> {
    let length = u16::try_from(fields.len()).unwrap().to_be_bytes();
    [&b"\r\n\r\n\0\r\nQUIT\n"[..], &[command, family], &length, fields].concat()
}

#[tokio::test]
async fn a_named_sender_must_name_its_client_by_the_proxy_protocol() {
    let web = Backend::named("web").await;
    let ingress = behind("127.0.0.1/32", &web);
    let with_further_field = [192, 0, 2, 3, 192, 0, 2, 2, 0, 1, 0, 80, 4, 0, 1, 0];
    for (header, client) in [
        (LINE.to_vec(), Some("192.0.2.1")),
        (
            b"PROXY TCP6 2001:db8::1 2001:db8::2 1 80\r\n".to_vec(),
            Some("2001:db8::1"),
        ),
        (b"PROXY UNKNOWN\r\n".to_vec(), Some("127.0.0.1")),
        (binary(0x21, 0x11, &with_further_field), Some("192.0.2.3")),
        (
            binary(0x21, 0x21, &[0x20; 36]),
            Some("2020:2020:2020:2020:2020:2020:2020:2020"),
        ),
        (binary(0x20, 0, &[]), Some("127.0.0.1")),
        (Vec::new(), None),
        (b"PROXY TCP6 192.0.2.1 192.0.2.2 1 80\r\n".to_vec(), None),
        (format!("PROXY UNKNOWN {}\r\n", "x".repeat(100)).into_bytes(), None),
        (binary(0x21, 0x11, &[192, 0, 2, 3]), None),
        (binary(0x31, 0x11, &with_further_field), None),
        (binary(0x20, 0, &[0; 5000]), None),
    ] {
        let mut stream = TcpStream::connect(ingress.http_addresses()[0]).await.unwrap();
        stream
            .write_all(&[&header[..], REQUEST.as_bytes()].concat())
            .await
            .unwrap();
        let answer = read_all(stream).await;
        let named = answer.lines().find_map(|line| line.strip_prefix("x-forwarded-for: "));
        assert_eq!((named, answer.is_empty()), (client, client.is_none()), "{header:?}");
    }
}

#[tokio::test]
async fn the_proxy_protocol_goes_before_tls() {
    let (web, authority) = (Backend::named("web").await, TestAuthority::new("test"));
    let ingress = behind("127.0.0.1/32", &web);
    ingress
        .proxy
        .set_certificate(secret("shop"), Some(&authority.issue("shop.test")));
    let mut stream = TcpStream::connect(ingress.https_addresses()[0]).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for byte in LINE {
        stream.write_u8(*byte).await.unwrap();
        tokio::task::yield_now().await;
    }
    let stream = TlsConnector::from(authority.client(None)).connect("shop.test".try_into().unwrap(), stream);
    let mut client = TestClient::over(stream.await.unwrap(), false).await;
    let (_, answer) = client.get("shop.test", "/").await.unwrap();
    assert!(answer.contains("x-real-ip: 192.0.2.1\n"), "{answer}");
}

#[tokio::test]
async fn no_other_sender_can_use_the_proxy_protocol() {
    let web = Backend::named("web").await;
    let ingress = behind("192.0.2.0/24", &web);
    let to = ingress.http_addresses()[0];
    let answer = raw(to, &[str::from_utf8(LINE).unwrap(), REQUEST].concat()).await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    assert!(raw(to, REQUEST).await.contains("x-forwarded-for: 127.0.0.1\n"));
}
