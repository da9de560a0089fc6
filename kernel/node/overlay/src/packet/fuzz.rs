//! The body of the fuzz target `packets`.
use super::{GroBuffer, Ip, Offload, expire_hop, lower_mss, segment_packet, too_large};
use bytes::{Bytes, BytesMut};

/// Takes a packet as from a peer, and as from the device. Before it, the input has the offload header and a byte with the size
/// of datagrams. Returns whether it can be sent.
pub fn packets(input: &[u8]) -> bool {
    let Some((header, [room, packet @ ..])) = input.split_first_chunk() else {
        return false;
    };
    let Some((offload, ip)) = Offload::read(header).zip(Ip::of(packet)) else {
        return false;
    };
    let room = usize::from(*room);
    let mut packet = packet.to_vec();
    let mut buffer = GroBuffer::new(true);
    let mut sink = |_: &[u8], _: &[Bytes]| {};
    let _ = buffer.push(header[0], packet.clone().into(), |_| Ok(()), &mut sink);
    assert!(Ip::of(&too_large(&packet, &ip, room)).is_some());
    expire_hop(&mut packet, &ip);
    lower_mss(&mut packet, &ip, !offload.unfinished, room);
    let sent = segment_packet(&mut packet, &ip, &offload, room, &mut BytesMut::new(), |datagram| {
        assert!(datagram.len() <= room);
        assert!(
            buffer
                .push(datagram[0], datagram.slice(1..), |_| Ok(()), &mut sink)
                .is_ok()
        );
    });
    buffer.flush(&mut sink);
    sent.is_ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_are_valid() {
        test_support::seeded::check_fuzz_seeds("packets", super::packets);
    }
}
