//! Names of the cluster.
use crate::dns::support::*;
use hickory_proto::{
    op::ResponseCode,
    rr::RecordType::{A, AAAA, SRV},
};
use sampan_data_plane::dns::{Dns, DnsConfig};
use std::time::{Duration, Instant};
use tokio::{
    io::AsyncReadExt,
    net::{TcpStream, UdpSocket},
    time::{sleep, timeout},
};
use tokio_util::task::TaskTracker;

const WEB: &str = "web.prod.svc.cluster.local.";

#[tokio::test]
async fn answered_without_any_other_server() {
    let dns = dns(&[]);
    let server = dns.address;
    let web = by_udp(server, WEB, A).await;
    assert_eq!(data(&web), ["10.96.0.10"]);
    assert!(by_udp(server, WEB, AAAA).await.answers.is_empty());
    assert_eq!(
        data(&by_udp(server, "db-7.db.prod.svc.cluster.local.", A).await),
        ["10.42.0.7"]
    );
    let none = by_udp(server, "none.prod.svc.cluster.local.", A).await;
    assert_eq!(none.metadata.response_code, ResponseCode::NXDomain);
    let other = by_udp(server, "example.org.", A).await;
    assert_eq!(other.metadata.response_code, ResponseCode::ServFail);

    dns.server.zone().put_service("prod", "web", None);
    assert_eq!(
        by_udp(server, WEB, A).await.metadata.response_code,
        ResponseCode::NXDomain
    );
    dns.server.zone().put_service("prod", "db", None);
    let db = by_udp(server, "db.prod.svc.cluster.local.", A).await;
    assert_eq!(db.metadata.response_code, ResponseCode::NXDomain);
    let counted = |kind: &str| figure(&dns, &format!("sampan_dns_answers_total{{kind=\"{kind}\"}}"));
    assert_eq!((counted("found"), counted("nodata"), counted("nxdomain")), (2, 1, 3));
}

#[tokio::test]
async fn a_truncated_answer_is_whole_by_tcp() {
    let dns = dns(&[]);
    let server = dns.address;
    let of = "db.prod.svc.cluster.local.";
    assert!(by_udp(server, of, A).await.metadata.truncation);
    let mut stream = TcpStream::connect(server).await.unwrap();
    let whole = by_tcp(&mut stream, of, A).await;
    assert_eq!((whole.metadata.truncation, whole.answers.len()), (false, 200));
    // One connection, several requests.
    let ports = by_tcp(&mut stream, "_http._tcp.db.prod.svc.cluster.local.", SRV).await;
    assert_eq!((ports.answers.len(), ports.additionals.len()), (200, 200));
    assert_eq!(figure(&dns, "sampan_dns_truncated_total"), 1);
}

#[tokio::test]
async fn rubbish_is_survived() {
    let dns = dns(&[]);
    let server = dns.address;
    let socket = UdpSocket::bind(anywhere()).await.unwrap();
    for rubbish in [&b""[..], b"x", &[0; 12], &[0xff; 3000], &[0; 6000]] {
        socket.send_to(rubbish, server).await.unwrap();
    }
    assert_eq!(data(&by_udp(server, WEB, A).await), ["10.96.0.10"]);
    // A request above the maximum size ends the connection.
    let mut stream = TcpStream::connect(server).await.unwrap();
    tokio::io::AsyncWriteExt::write_u16(&mut stream, 60_000).await.unwrap();
    let end = timeout(TIMEOUT, stream.read(&mut [0; 8])).await.unwrap();
    assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
}

#[tokio::test]
async fn one_client_cannot_take_all_connections() {
    let dns = dns(&[]);
    let server = dns.address;
    let mut held = Vec::new();
    for _ in 0..16 {
        let mut stream = TcpStream::connect(server).await.unwrap();
        by_tcp(&mut stream, WEB, A).await;
        held.push(stream);
    }
    let mut more = TcpStream::connect(server).await.unwrap();
    let end = timeout(TIMEOUT, more.read(&mut [0; 8])).await.unwrap();
    assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
    assert_eq!(figure(&dns, "sampan_dns_overload_total"), 1);
    held.clear();
    // Connections that have ended no longer count.
    let begun = Instant::now();
    loop {
        let mut stream = TcpStream::connect(server).await.unwrap();
        write(&mut stream, &query(WEB, A)).await;
        if timeout(TIMEOUT, read(&mut stream)).await.unwrap().is_some() {
            break;
        }
        assert!(begun.elapsed() < TIMEOUT, "connections count after their end");
        sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn a_server_needs_a_valid_domain() {
    let wrong = DnsConfig {
        domain: "a..b".into(),
        ..config(&[])
    };
    assert!(Dns::new(wrong, TaskTracker::new()).is_err());
}

#[tokio::test]
async fn a_name_resolves_whatever_the_status_holds() {
    let dns = TestDns::start(anywhere(), &[]);
    let web = crate::dns::support::service("web", serde_json::json!({"clusterIP": "10.96.0.10"}));
    dns.put_service(&web.with_field("status", &serde_json::json!({"conditions": [{"type": "Seen"}, 7]})));
    assert_eq!(data(&by_udp(dns.address, WEB, A).await), ["10.96.0.10"]);
}
