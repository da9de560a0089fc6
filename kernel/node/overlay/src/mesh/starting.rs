//! Tells peers which pods of this node are still starting after a boot. EndpointSlices list them as ready until a server
//! learns otherwise, and the overlay is back before them.
//!
//! Each list is a unidirectional stream of addresses with 16 bytes each, those of IPv4 mapped. A peer allows one stream at
//! a time, so lists arrive in order; an older version allows none. A connection begins with an empty list. The first other one
//! leaves with the last packet of the handshake, so a peer has it when it counts this node as back.
//!
//! Keeps the invariant O6 of `docs/internals/networking.md`.
use quinn_proto::{Connection, Dir, ReadError, StreamId};
use std::net::{IpAddr, Ipv6Addr};

const ADDRESS_BYTES: usize = 16;

/// The longest list. It is the window of a stream, so one write takes all of it.
pub(super) const MAX_LIST_BYTES: u32 = 256 << 10;

/// The lists of one connection.
#[derive(Default)]
pub(super) struct StartingLists {
    /// This node's list differs from the last one that it has sent.
    pub is_outdated: bool,
    /// The list that is arriving.
    incoming: Option<(StreamId, Vec<u8>)>,
    /// The last whole list of the other end. It may name addresses that are not that node's.
    pub received: Vec<IpAddr>,
}

impl StartingLists {
    /// Sends this node's list if it is outdated, and the other end allows a stream.
    pub fn send(&mut self, connection: &mut Connection, own: &[IpAddr]) {
        if self.is_outdated
            && let Some(id) = connection.streams().open(Dir::Uni)
        {
            let bytes = own.iter().flat_map(|address| match address {
                IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
                IpAddr::V6(address) => address.octets(),
            });
            let mut stream = connection.send_stream(id);
            // Both fail only if the other end wants no list.
            let _ = stream.write(&Vec::from_iter(bytes.take(MAX_LIST_BYTES as usize)));
            let _ = stream.finish();
            self.is_outdated = false;
        }
    }

    /// Reads the other end's stream. Returns true if a list has become complete.
    pub fn receive(&mut self, connection: &mut Connection) -> bool {
        let accept = || Some((connection.streams().accept(Dir::Uni)?, Vec::new()));
        let Some((id, mut bytes)) = self.incoming.take().or_else(accept) else {
            return false;
        };
        let mut stream = connection.recv_stream(id);
        let Ok(mut chunks) = stream.read(true) else {
            return false;
        };
        loop {
            match chunks.next(usize::MAX) {
                Ok(Some(chunk)) => bytes.extend(chunk.bytes.iter().take(MAX_LIST_BYTES as usize - bytes.len())),
                Ok(None) => break,
                Err(error) => {
                    self.incoming = (error == ReadError::Blocked).then_some((id, bytes));
                    return false;
                }
            }
        }
        let addresses = bytes.as_chunks::<ADDRESS_BYTES>().0.iter();
        self.received = Vec::from_iter(addresses.map(|octets| Ipv6Addr::from(*octets).to_canonical()));
        true
    }
}
