//! The WebSocket protocols that clients other than kubectl use. They pass through `kubectl proxy`, which adds TLS.
use super::{POD, Running};
use crate::kubernetes_api::clients::Clients;
use harness::test_server::TIMEOUT;
use serde_json::Value;
use std::net::TcpStream;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message, WebSocket};

/// Returns the messages up to the end of the connection.
fn rest(socket: &mut WebSocket<TcpStream>) -> Vec<Vec<u8>> {
    let messages = std::iter::repeat_with(|| socket.read().unwrap()).take_while(|message| !message.is_close());
    messages
        .filter(|message| !message.is_pong())
        .map(|message| message.into_data().to_vec())
        .collect()
}

pub fn check(clients: &Clients) {
    let mut command = clients.command("kubectl");
    command.args(["proxy", "--port=0", "--reject-paths=^$"]);
    let proxy = Running::start(command);
    let address = proxy.after("Starting to serve on ");
    let open = |path: &str, protocol: &str| {
        let stream = TcpStream::connect(&address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let uri = format!("ws://{address}{POD}/web/{path}").parse().unwrap();
        tungstenite::client(ClientRequestBuilder::new(uri).with_sub_protocol(protocol), stream)
            .unwrap()
            .0
    };
    assert_eq!(rest(&mut open("log", "binary.k8s.io")).concat(), b"1\n2\n3\n");

    let echo = "exec?stdout=1&stderr=1&command=echo&command=hi";
    assert_eq!(rest(&mut open(echo, "channel.k8s.io")), [&b"\x01"[..], b"\x01hi\n"]);
    assert_eq!(rest(&mut open(echo, "base64.channel.k8s.io")), [&b"1"[..], b"1aGkK"]);
    let mut socket = open("exec?stdin=1&command=sh", "v4.channel.k8s.io");
    socket.send(Message::text("\0echo unwanted; exit 3\n")).unwrap();
    let [first, last] = &rest(&mut socket)[..] else {
        panic!("expected two messages")
    };
    let status: Value = serde_json::from_slice(&last[1..]).unwrap();
    assert_eq!((&first[..], last[0]), (&[3][..], 3));
    assert_eq!(status["details"]["causes"][0]["message"], "3");

    let mut socket = open("portforward?ports=7000", "v4.channel.k8s.io");
    socket.send(Message::binary(b"\0x".to_vec())).unwrap();
    let [low, high] = 7000u16.to_le_bytes();
    let messages = [(); 3].map(|()| socket.read().unwrap().into_data().to_vec());
    assert_eq!(messages, [&[0, low, high][..], &[1, low, high], b"\0x"]);
    let refused = rest(&mut open("portforward?ports=9", "v4.channel.k8s.io"));
    assert!(refused[2].starts_with(b"\x01error forwarding port 9"), "{refused:?}");
}
