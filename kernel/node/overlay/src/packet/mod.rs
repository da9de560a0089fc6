//! Headers, segmentation and joining of IP packets, and ICMP replies. Independent of devices, sockets and time.
mod checksum;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gro;
mod gso;
mod icmp;
mod mss;
mod offload;
#[cfg(test)]
pub(crate) mod samples;

pub(crate) use gro::{GroBuffer, Sink};
pub(crate) use gso::{SegmentError, segment_packet};
pub(crate) use icmp::too_large;
pub(crate) use mss::lower_mss;
pub(crate) use offload::{OFFLOAD, Offload, Segments};
use std::net::IpAddr;

pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;

/// First byte of each datagram between nodes: the state of the packet's checksum.
pub(crate) const CHECKSUM_COMPLETE: u8 = 0;
/// The TCP or UDP checksum covers only the pseudo header. QUIC protects packets between nodes, so Linux computes the
/// rest if anything needs it.
pub(crate) const CHECKSUM_PARTIAL: u8 = 1;

/// The fields of an IP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ip {
    pub source: IpAddr,
    pub destination: IpAddr,
    /// Protocol after this header; in IPv6 possibly an extension header.
    pub protocol: u8,
    /// Length of the header.
    pub header: usize,
    /// The packet is a fragment.
    pub fragment: bool,
    /// The packet must not be fragmented.
    pub whole: bool,
}

impl Ip {
    /// Parses the header. Returns None if the packet is not IP, or shorter than its header says.
    pub fn of(packet: &[u8]) -> Option<Self> {
        match packet.first()? >> 4 {
            4 => Self::v4(packet),
            6 => Self::v6(packet),
            _ => None,
        }
    }

    fn v4(packet: &[u8]) -> Option<Self> {
        let fixed: &[u8; 20] = packet.first_chunk()?;
        let header = usize::from(fixed[0] & 0xf) * 4;
        let length = usize::from(u16::from_be_bytes([fixed[2], fixed[3]]));
        if header < 20 || length < header || length != packet.len() {
            return None;
        }
        let flags = u16::from_be_bytes([fixed[6], fixed[7]]);
        Some(Ip {
            source: <[u8; 4]>::try_from(&fixed[12..16]).ok()?.into(),
            destination: <[u8; 4]>::try_from(&fixed[16..20]).ok()?.into(),
            protocol: fixed[9],
            header,
            fragment: flags & 0x3fff != 0,
            whole: flags & 0x4000 != 0,
        })
    }

    fn v6(packet: &[u8]) -> Option<Self> {
        let fixed: &[u8; 40] = packet.first_chunk()?;
        let length = 40 + usize::from(u16::from_be_bytes([fixed[4], fixed[5]]));
        if length != packet.len() {
            return None;
        }
        Some(Ip {
            source: <[u8; 16]>::try_from(&fixed[8..24]).ok()?.into(),
            destination: <[u8; 16]>::try_from(&fixed[24..40]).ok()?.into(),
            protocol: fixed[6],
            header: 40,
            fragment: fixed[6] == 44,
            whole: true,
        })
    }

    /// Returns the length of this header and that of TCP or UDP. None for other protocols and truncated headers.
    pub fn headers(&self, packet: &[u8]) -> Option<usize> {
        if self.fragment {
            return None;
        }
        let rest = packet.get(self.header..)?;
        let length = match self.protocol {
            TCP => usize::from(*rest.get(12)? >> 4) * 4,
            UDP => 8,
            _ => return None,
        };
        let least = if self.protocol == TCP { 20 } else { 8 };
        (length >= least && length <= rest.len()).then_some(self.header + length)
    }

    /// Returns the offset of the TCP or UDP checksum after this header.
    pub fn checksum_at(&self) -> usize {
        if self.protocol == TCP { 16 } else { 6 }
    }

    /// Returns the sum of the pseudo header for `length` bytes of TCP or UDP.
    pub fn pseudo_header(&self, length: usize) -> u64 {
        let address = |address: IpAddr| match address {
            IpAddr::V4(address) => checksum::sum(&address.octets()),
            IpAddr::V6(address) => checksum::sum(&address.octets()),
        };
        address(self.source) + address(self.destination) + u64::from(self.protocol) + length as u64
    }
}

/// Sets the length in a packet's IP header and updates the header's checksum.
pub(crate) fn set_length(packet: &mut [u8], header: usize, length: usize) {
    let of = |length: usize| u16::try_from(length).unwrap_or(u16::MAX).to_be_bytes();
    if packet[0] >> 4 == 4 {
        packet[2..4].copy_from_slice(&of(length));
        packet[10..12].fill(0);
        let sum = !checksum::folded(checksum::sum(&packet[..header]));
        packet[10..12].copy_from_slice(&sum.to_be_bytes());
    } else {
        packet[4..6].copy_from_slice(&of(length - header));
    }
}

/// Decrements the hop limit. Returns false if the packet must not be forwarded.
pub(crate) fn expire_hop(packet: &mut [u8], ip: &Ip) -> bool {
    let at = if packet[0] >> 4 == 4 { 8 } else { 7 };
    packet[at] = packet[at].saturating_sub(1);
    let length = packet.len();
    set_length(packet, ip.header, length);
    packet[at] > 0
}

/// Completes the TCP or UDP checksum.
pub(crate) fn finish(packet: &mut [u8], ip: &Ip) {
    let at = ip.header + ip.checksum_at();
    if ip.headers(packet).is_none() {
        return;
    }
    packet[at..at + 2].fill(0);
    let length = packet.len() - ip.header;
    let sum = !checksum::folded(ip.pseudo_header(length) + checksum::sum(&packet[ip.header..]));
    // In UDP, zero means that there is no checksum.
    let sum = if sum == 0 && ip.protocol == UDP { u16::MAX } else { sum };
    packet[at..at + 2].copy_from_slice(&sum.to_be_bytes());
}

/// Returns true if the TCP or UDP checksum is correct.
pub(crate) fn has_valid_checksum(packet: &[u8], ip: &Ip) -> bool {
    let length = packet.len() - ip.header;
    checksum::folded(ip.pseudo_header(length) + checksum::sum(&packet[ip.header..])) == u16::MAX
}
