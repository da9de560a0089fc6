//! Connections without a client certificate are bounded in number and in idle time.
use crate::test_authority::{Authority, HOST};
use sampan_tls::{AnonymousConnections, Clients, Dialer, Socket, Tcp, TlsIncoming};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::client::TlsStream;
use tokio_stream::{StreamExt, wrappers::TcpListenerStream};
use tower::Service;

/// Starts a listener that echoes.
async fn listen(authority: &Authority, anonymous: Arc<AnonymousConnections>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let credentials = authority.credentials(&authority.good("n1"));
    let incoming = TcpListenerStream::new(listener).map(Result::unwrap);
    let incoming = TlsIncoming::new(incoming, &credentials, Clients::Anybody);
    let mut incoming = incoming.unwrap().with_limit(anonymous);
    tokio::spawn(async move {
        while let Some(stream) = incoming.next().await {
            let (mut reader, mut writer) = tokio::io::split(stream);
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    });
    address
}

async fn dial(authority: &Authority, address: SocketAddr, user: Option<&str>) -> TlsStream<Socket> {
    let tcp = Tcp(address.to_string());
    let mut dialer = match user {
        Some(user) => authority.credentials(&authority.good(user)).dialer(tcp, HOST).unwrap(),
        None => Dialer::of_nobody(&authority.ca_pem, tcp, HOST).unwrap(),
    };
    dialer.call("http://any".parse().unwrap()).await.unwrap().into_inner()
}

async fn echoes(stream: &mut TlsStream<Socket>) -> bool {
    stream.write_all(b"x").await.is_ok() && stream.read_u8().await.is_ok()
}

#[tokio::test]
async fn a_new_connection_replaces_the_oldest_without_a_grant() {
    let authority = Authority::new("sampan cluster a");
    let anonymous = AnonymousConnections::new(3, Duration::from_secs(3600));
    let address = listen(&authority, anonymous.clone()).await;
    let mut streams = Vec::new();
    for user in [Some("anna"), None, None, None, None] {
        let mut stream = dial(&authority, address, user).await;
        assert!(echoes(&mut stream).await);
        if streams.len() == 1 {
            anonymous.note_grant(stream.get_ref().0.local_addr().unwrap());
        }
        streams.push(stream);
    }
    for (stream, is_open) in streams.iter_mut().zip([true, true, false, true, true]) {
        assert_eq!(echoes(stream).await, is_open);
    }
}

#[tokio::test]
async fn a_connection_without_a_grant_ends_though_bytes_flow() {
    let authority = Authority::new("sampan cluster a");
    let address = listen(&authority, AnonymousConnections::new(3, Duration::from_millis(100))).await;
    let mut known = dial(&authority, address, Some("anna")).await;
    let mut stranger = dial(&authority, address, None).await;
    let ends = async { while echoes(&mut stranger).await {} };
    tokio::time::timeout(Duration::from_secs(60), ends).await.unwrap();
    assert!(echoes(&mut known).await);
}
