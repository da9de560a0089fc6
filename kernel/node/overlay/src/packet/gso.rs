//! Segments large packets to the size that the path to a peer carries (GSO).
//!
//! TCP can be cut anywhere, since the stream stays the same. UDP is cut only into the datagrams of its sender. IPv4
//! packets that may be fragmented are; all others must fit.
use super::{
    CHECKSUM_COMPLETE, CHECKSUM_PARTIAL, Ip, Offload, Segments, TCP, UDP, checksum, finish, has_valid_checksum,
    set_length,
};
use bytes::{BufMut, Bytes, BytesMut};

const FIN_PSH: u8 = 0x09;
const CWR: u8 = 0x80;

/// Why a packet was not segmented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentError {
    /// It must not be cut, and is larger than the path carries.
    TooLarge,
    /// Its headers are invalid.
    Malformed,
}

/// Cuts a packet into datagrams of at most `room` bytes and passes each to `emit`. Their bytes are allocated in
/// `arena`.
pub(crate) fn segment_packet(
    packet: &mut [u8],
    ip: &Ip,
    offload: &Offload,
    room: usize,
    arena: &mut BytesMut,
    mut emit: impl FnMut(Bytes),
) -> Result<(), SegmentError> {
    let room = room.saturating_sub(1);
    let mut lay = |kind: u8, parts: [&[u8]; 2]| {
        arena.reserve(1 + parts[0].len() + parts[1].len());
        arena.put_u8(kind);
        arena.put_slice(parts[0]);
        arena.put_slice(parts[1]);
        emit(arena.split().freeze());
    };

    if offload.segments == Segments::One && packet.len() <= room {
        if offload.unfinished && ip.headers(packet).is_none() {
            return Err(SegmentError::Malformed);
        }
        let kind = if offload.unfinished {
            CHECKSUM_PARTIAL
        } else {
            CHECKSUM_COMPLETE
        };
        lay(kind, [packet, &[]]);
        return Ok(());
    }

    let headers = ip.headers(packet);
    match (offload.segments, ip.protocol, headers) {
        (Segments::One | Segments::Tcp, TCP, Some(headers)) if headers < room => {
            let room = room - headers;
            let size = match offload.segments {
                Segments::Tcp => room.min(usize::from(offload.size)),
                _ => room,
            };
            // A packet with a wrong checksum must not leave with a correct one.
            if size == 0 || (!offload.unfinished && !has_valid_checksum(packet, ip)) {
                return Err(SegmentError::Malformed);
            }
            segments(packet, ip, headers, size, lay);
            Ok(())
        }
        (Segments::Udp, UDP, Some(headers)) if offload.size > 0 => {
            let size = usize::from(offload.size);
            if headers + size.min(packet.len() - headers) > room {
                return Err(SegmentError::TooLarge);
            }
            segments(packet, ip, headers, size, lay);
            Ok(())
        }
        (Segments::One, ..) if !ip.whole => {
            if offload.unfinished {
                finish(packet, ip);
            }
            fragments(packet, ip, room, lay)
        }
        (Segments::One, ..) => Err(SegmentError::TooLarge),
        _ => Err(SegmentError::Malformed),
    }
}

/// Emits segments with `size` bytes of payload. Updates the header in place.
fn segments(packet: &mut [u8], ip: &Ip, headers: usize, size: usize, mut lay: impl FnMut(u8, [&[u8]; 2])) {
    let (header, payload) = packet.split_at_mut(headers);
    let tcp = ip.protocol == TCP;
    let (sequence, flags) = if tcp {
        (word(header, ip.header + 4), header[ip.header + 13])
    } else {
        (0, 0)
    };

    // Packets that are never fragmented need no identification (RFC 6864, section 4.1).
    let numbered = header[0] >> 4 == 4 && !ip.whole;
    let id = u16::from_be_bytes([header[4], header[5]]);
    let last = payload.len().saturating_sub(1) / size;

    let checksum = ip.header + ip.checksum_at();
    let mut at = 0u32;
    let mut stated = usize::MAX;
    for (number, part) in payload.chunks(size).enumerate() {
        let transport = headers - ip.header + part.len();

        if numbered {
            let id = id.wrapping_add(u16::try_from(number).unwrap_or_default());
            header[4..6].copy_from_slice(&id.to_be_bytes());
        }
        if numbered || stated != part.len() {
            set_length(header, ip.header, headers + part.len());
        }

        if stated != part.len() {
            let sum = checksum::folded(ip.pseudo_header(transport));
            header[checksum..checksum + 2].copy_from_slice(&sum.to_be_bytes());
            if !tcp {
                let length = u16::try_from(transport).unwrap_or(u16::MAX);
                header[ip.header + 4..ip.header + 6].copy_from_slice(&length.to_be_bytes());
            }
            stated = part.len();
        }

        if tcp {
            header[ip.header + 4..ip.header + 8].copy_from_slice(&sequence.wrapping_add(at).to_be_bytes());
            let ends = if number == last { FIN_PSH } else { 0 };
            let begins = if number == 0 { CWR } else { 0 };
            header[ip.header + 13] = flags & (!(FIN_PSH | CWR) | ends | begins);
        }

        lay(CHECKSUM_PARTIAL, [header, part]);
        at = at.wrapping_add(u32::try_from(part.len()).unwrap_or_default());
    }
}

fn word(bytes: &[u8], at: usize) -> u32 {
    let word = bytes.get(at..at + 4).and_then(|word| word.try_into().ok());
    u32::from_be_bytes(word.unwrap_or_default())
}

/// Emits fragments of an IPv4 packet (RFC 791, section 3.2). Only the first one has the options, as no option in use
/// must be copied to all.
fn fragments(packet: &mut [u8], ip: &Ip, room: usize, mut lay: impl FnMut(u8, [&[u8]; 2])) -> Result<(), SegmentError> {
    let (header, payload) = packet.split_at_mut(ip.header);
    let size = room.saturating_sub(ip.header) & !7;
    if size == 0 {
        return Err(SegmentError::TooLarge);
    }
    let flags = u16::from_be_bytes([header[6], header[7]]);
    let more = flags & 0x2000;
    let offset = flags & 0x1fff;
    // No datagram reaches so far, and the offsets would spill into the flags.
    if usize::from(offset) * 8 + payload.len() > usize::from(u16::MAX) {
        return Err(SegmentError::Malformed);
    }
    let last = payload.len().saturating_sub(1) / size;
    for (number, part) in payload.chunks(size).enumerate() {
        let more = if number == last { more } else { 0x2000 };
        let at = u16::try_from(number * size / 8).unwrap_or_default();
        header[6..8].copy_from_slice(&(more | (offset + at)).to_be_bytes());
        set_length(header, ip.header, ip.header + part.len());
        lay(CHECKSUM_COMPLETE, [header, part]);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packet::samples::{Sample, finished, pieces};
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn a_packet_that_fits_is_not_segmented() {
        let mut packet = Sample::udp(100).made();
        let before = packet.clone();
        let cut = pieces(&mut packet, Offload::default(), 1200).unwrap();
        assert_eq!(
            (cut.len(), cut[0][0], &cut[0][1..]),
            (1, CHECKSUM_COMPLETE, &before[..])
        );
    }

    #[test]
    fn tcp_is_the_same_stream_wherever_it_is_cut() {
        let mut random = StdRng::seed_from_u64(1);
        for round in 0..300 {
            let length = random.random_range(1..60_000);
            let sample = Sample::tcp(length).flags(0x99).options(random.random_range(0..=10) * 4);
            let mut packet = sample.made();
            let whole = packet.clone();
            let room = random.random_range(300..1500);
            let one = round % 3 == 0;
            let offload = Offload {
                unfinished: !one,
                segments: if one { Segments::One } else { Segments::Tcp },
                size: random.random_range(500..1460),
                ..Offload::default()
            };
            let cut = pieces(&mut packet, offload, room).unwrap();
            let mut stream = Vec::new();
            for (number, piece) in cut.iter().enumerate() {
                assert!(piece.len() <= room);
                let piece = finished(piece);
                let ip = Ip::of(&piece).unwrap();
                assert!(has_valid_checksum(&piece, &ip), "of {length} in {room}");
                let headers = ip.headers(&piece).unwrap();
                let start = word(&whole, 24);
                if cut.len() > 1 {
                    assert_eq!(word(&piece, 24), start.wrapping_add(stream.len() as u32));
                    assert_eq!(piece[33] & FIN_PSH != 0, number == cut.len() - 1);
                    assert_eq!(piece[33] & CWR != 0, number == 0);
                }
                stream.extend_from_slice(&piece[headers..]);
            }
            assert_eq!(stream, whole[whole.len() - length..]);
        }
    }

    #[test]
    fn udp_is_cut_only_at_its_senders_segment_size() {
        let offload = Offload {
            unfinished: true,
            segments: Segments::Udp,
            size: 1000,
            ..Offload::default()
        };
        let cut = pieces(&mut Sample::udp(3500).made(), offload, 1200).unwrap();
        let lengths: Vec<usize> = cut.iter().map(|piece| piece.len() - 29).collect();
        assert_eq!(lengths, [1000, 1000, 1000, 500]);
        for piece in &cut {
            let piece = finished(piece);
            assert!(has_valid_checksum(&piece, &Ip::of(&piece).unwrap()));
            assert_eq!(
                usize::from(u16::from_be_bytes([piece[24], piece[25]])),
                piece.len() - 20
            );
        }
        assert_eq!(
            pieces(&mut Sample::udp(3500).made(), offload, 900),
            Err(SegmentError::TooLarge)
        );
    }

    #[test]
    fn fragments_result_in_the_original_packet() {
        let mut packet = Sample::udp(4000).fragmentable().made();
        let whole = packet.clone();
        let cut = pieces(&mut packet, Offload::default(), 1201).unwrap();
        let mut together = vec![0; 4008];
        for piece in &cut {
            let ip = Ip::of(&piece[1..]).unwrap();
            assert!(ip.fragment && piece.len() <= 1201);
            let at = usize::from(u16::from_be_bytes([piece[7], piece[8]]) & 0x1fff) * 8;
            together[at..at + piece.len() - 21].copy_from_slice(&piece[21..]);
        }
        assert_eq!(together, whole[20..]);
        assert_eq!(
            pieces(&mut Sample::udp(4000).made(), Offload::default(), 1201),
            Err(SegmentError::TooLarge)
        );
    }

    #[test]
    fn a_fragment_that_ends_beyond_the_largest_datagram_is_refused() {
        for (offset, expected) in [(7688u16, Ok(4)), (0x1fff, Err(SegmentError::Malformed))] {
            let mut packet = Sample::udp(4000).fragmentable().made();
            packet[6..8].copy_from_slice(&offset.to_be_bytes());
            set_length(&mut packet, 20, 4028);
            assert_eq!(
                pieces(&mut packet, Offload::default(), 1201).map(|cut| cut.len()),
                expected
            );
        }
    }

    #[test]
    fn a_wrong_checksum_is_not_made_right() {
        let mut packet = Sample::tcp(3000).made();
        packet[200] ^= 1;
        assert_eq!(
            pieces(&mut packet, Offload::default(), 1200),
            Err(SegmentError::Malformed)
        );
    }

    #[test]
    fn rubbish_is_refused_and_never_panics() {
        let mut random = StdRng::seed_from_u64(2);
        for _ in 0..20_000 {
            let mut packet = match random.random_range(0..3) {
                0 => Sample::tcp(random.random_range(0..2000)).made(),
                1 => Sample::udp(random.random_range(0..2000)).fragmentable().made(),
                _ => (0..random.random_range(0..200)).map(|_| random.random()).collect(),
            };
            for _ in 0..random.random_range(0..6) {
                let at = random.random_range(0..60usize);
                if let Some(byte) = packet.get_mut(at) {
                    *byte = random.random();
                }
            }
            let mut header = [0; super::super::OFFLOAD];
            random.fill(&mut header);
            header[1] %= 6;
            let Some(offload) = Offload::read(&header) else {
                continue;
            };
            let room = random.random_range(0..1500);
            for piece in pieces(&mut packet, offload, room).unwrap_or_default() {
                assert!(piece.len() <= room && Ip::of(&piece[1..]).is_some());
            }
        }
    }
}
