//! Reads the header in which a load balancer of TCP names its client: versions 1 and 2 of HAProxy's PROXY protocol.
//!
//! Keeps the invariants I4 and I5 of `docs/internals/networking.md`.
use sampan_wasm::BoxError;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tokio::{io::AsyncReadExt, net::TcpStream};

const TEXT_START: &[u8] = b"PROXY ";
const BINARY_START: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";

/// The protocol's limit for a line of version 1, in bytes.
const MAX_LINE: usize = 107;

/// Limit of the addresses and the further fields of version 2, in bytes.
const MAX_FIELDS: usize = 4 << 10;

/// None: the connection is the load balancer's own, as for a health check, or its client has no IP address.
type Client = Result<Option<IpAddr>, BoxError>;

/// Takes the header from a connection, and no byte after it. The caller limits the time.
pub async fn read_client(stream: &mut TcpStream) -> Client {
    // Both versions have longer headers than this.
    let mut start = [0; BINARY_START.len()];
    stream.read_exact(&mut start).await?;

    if start == *BINARY_START {
        let mut head = [0; 4];
        stream.read_exact(&mut head).await?;
        let [command, family, high, low] = head;
        let length = usize::from(u16::from_be_bytes([high, low]));
        if length > MAX_FIELDS {
            return Err("the header of the PROXY protocol is too long".into());
        }
        let mut fields = vec![0; length];
        stream.read_exact(&mut fields).await?;
        return of_fields(command, family, &fields).ok_or_else(invalid);
    }

    if !start.starts_with(TEXT_START) {
        return Err("a sender in --ingress-proxy-protocol has sent no header of the PROXY protocol".into());
    }

    let mut line = start.to_vec();
    let mut buffer = [0; MAX_LINE];
    while !line.ends_with(b"\n") {
        let room = &mut buffer[line.len()..];
        let arrived = if room.is_empty() { 0 } else { stream.peek(room).await? };
        if arrived == 0 {
            return Err(invalid());
        }
        let count = memchr::memchr(b'\n', &room[..arrived]).map_or(arrived, |end| end + 1);
        stream.read_exact(&mut room[..count]).await?;
        line.extend_from_slice(&room[..count]);
    }

    of_line(&line).ok_or_else(invalid)
}

fn invalid() -> BoxError {
    "the header of the PROXY protocol is invalid".into()
}

fn of_line(line: &[u8]) -> Option<Option<IpAddr>> {
    let words = Vec::from_iter(str::from_utf8(line).ok()?.strip_suffix("\r\n")?.split(' '));
    match words[..] {
        [_, "UNKNOWN", ..] => Some(None),
        [_, family @ ("TCP4" | "TCP6"), client, server, client_port, server_port] => {
            let (client, _) = client.parse::<IpAddr>().ok().zip(server.parse::<IpAddr>().ok())?;
            let has_ports = [client_port, server_port]
                .iter()
                .all(|port| port.parse::<u16>().is_ok());
            (has_ports && client.is_ipv4() == (family == "TCP4")).then_some(Some(client))
        }
        _ => None,
    }
}

/// The high half of `command` is the version. That of `family` is the address family, and its low half the transport.
fn of_fields(command: u8, family: u8, fields: &[u8]) -> Option<Option<IpAddr>> {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    // Two addresses are followed by two ports.
    match (command, family >> 4) {
        (LOCAL, _) | (PROXY, 0 | 3) => Some(None),
        (PROXY, 1) if fields.len() >= 12 => Some(Some(Ipv4Addr::from(*fields.first_chunk::<4>()?).into())),
        (PROXY, 2) if fields.len() >= 36 => Some(Some(Ipv6Addr::from(*fields.first_chunk::<16>()?).into())),
        _ => None,
    }
}
