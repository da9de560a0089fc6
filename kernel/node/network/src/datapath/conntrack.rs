//! Conntrack, Linux's table of connections, over netlink.
//!
//! The constants are from Linux's `include/uapi/linux/netfilter/nfnetlink_conntrack.h` and `nf_conntrack_common.h`.
use super::{
    nft::{Bytes, F_DUMP, Socket, attribute},
    places::Target,
    services::protocol,
};
use sampan_node_plugins::network::{Family, Protocol};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// Conntrack's subsystem in a message type, and its message types.
const CONNECTIONS: u16 = 1 << 8;
const GET: u16 = 1;
const DELETE: u16 = 2;

/// Attributes of a connection.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const ID: u16 = 12;
const ZONE: u16 = 18;
const FILTER: u16 = 25;
const STATUS_MASK: u16 = 26;

/// Attributes of a direction of a connection.
const ADDRESSES: u16 = 1;
const TRANSPORT: u16 = 2;
const NUMBER: u16 = 1;

/// Filter flag: compare the protocol number of a direction.
const BY_PROTOCOL: u32 = 1 << 3;

/// Bits of the status.
pub(super) const SEEN_REPLY: u32 = 1 << 1;
pub(super) const DST_NAT: u32 = 1 << 5;

/// IP protocol numbers.
pub(super) const TCP: u8 = protocol(Protocol::Tcp);
pub(super) const UDP: u8 = protocol(Protocol::Udp);
pub(super) const SCTP: u8 = protocol(Protocol::Sctp);

/// Connections to list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ConntrackQuery {
    Unanswered,
    Udp,
    /// Those whose destination is translated.
    Redirected,
}

/// Deletes a connection. It is not an error if the connection has ended meanwhile.
pub(super) fn delete(socket: &mut Socket, family: Family, named: &[u8]) -> io::Result<()> {
    let fill = |bytes: &mut Bytes| bytes.0.extend_from_slice(named);
    match socket.ask_of(CONNECTIONS | DELETE, 0, number(family), fill, |_| {}) {
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(()),
        deleted => deleted,
    }
}

/// Netfilter's number of an address family.
fn number(family: Family) -> u8 {
    match family {
        Family::V4 => 2,
        Family::V6 => 10,
    }
}

/// Lists connections. An older kernel ignores parts of the filter, so the caller must check each connection. `visit`
/// may receive a connection twice if the listing was interrupted.
pub(super) fn ask(
    socket: &mut Socket,
    family: Family,
    question: ConntrackQuery,
    mut visit: impl FnMut(Connection<'_>),
) -> io::Result<()> {
    let fill = |bytes: &mut Bytes| match question {
        ConntrackQuery::Unanswered => {
            bytes.u32(STATUS, 0);
            bytes.u32(STATUS_MASK, SEEN_REPLY);
        }
        ConntrackQuery::Redirected => {
            bytes.u32(STATUS, DST_NAT);
            bytes.u32(STATUS_MASK, DST_NAT);
        }
        ConntrackQuery::Udp => {
            bytes.nested(ORIGINAL, |bytes| {
                bytes.nested(TRANSPORT, |bytes| bytes.u8(NUMBER, UDP));
            });
            bytes.nested(FILTER, |bytes| bytes.bytes(1, &BY_PROTOCOL.to_ne_bytes()));
        }
    };
    socket.again(|socket| {
        socket.ask_of(CONNECTIONS | GET, F_DUMP, number(family), fill, |body| {
            Connection::read(body).into_iter().for_each(&mut visit);
        })
    })
}

/// A conntrack entry.
pub(super) struct Connection<'a> {
    body: &'a [u8],
    pub(super) protocol: u8,
    /// Address and port that the client sends to.
    pub(super) to: Target,
    /// Address and port of the backend that answers.
    pub(super) by: Target,
    pub(super) status: u32,
}

impl<'a> Connection<'a> {
    fn read(body: &'a [u8]) -> Option<Self> {
        let original = attribute(body, ORIGINAL)?;
        let reply = attribute(body, REPLY)?;
        let transport = attribute(original, TRANSPORT)?;
        Some(Connection {
            body,
            protocol: *attribute(transport, NUMBER)?.first()?,
            to: end(original, ConnectionEnd::Destination)?,
            by: end(reply, ConnectionEnd::Source)?,
            status: u32::from_be_bytes(attribute(body, STATUS)?.try_into().ok()?),
        })
    }

    /// Returns the attributes that identify the entry, even if a later one has the same addresses and ports.
    pub(super) fn named(&self) -> Vec<u8> {
        let mut bytes = Bytes::default();
        if let Some(original) = attribute(self.body, ORIGINAL) {
            bytes.nested(ORIGINAL, |bytes| bytes.0.extend_from_slice(original));
        }
        for kind in [ZONE, ID] {
            if let Some(value) = attribute(self.body, kind) {
                bytes.bytes(kind, value);
            }
        }
        bytes.0
    }
}

#[derive(Clone, Copy)]
enum ConnectionEnd {
    Source,
    Destination,
}

fn end(direction: &[u8], end: ConnectionEnd) -> Option<Target> {
    let (v4, v6, port) = match end {
        ConnectionEnd::Source => (1, 3, 2),
        ConnectionEnd::Destination => (2, 4, 3),
    };
    let addresses = attribute(direction, ADDRESSES)?;
    let address = match (attribute(addresses, v4), attribute(addresses, v6)) {
        (Some(bytes), _) => IpAddr::from(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?)),
        (_, Some(bytes)) => IpAddr::from(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?)),
        _ => return None,
    };
    let port = attribute(attribute(direction, TRANSPORT)?, port)?;
    Some((address.into(), u16::from_be_bytes(port.try_into().ok()?)))
}
