//! The Ethernet frames of announced addresses: ARP (RFC 826), neighbour discovery (RFC 4861), and the nodes' claims.
use crate::tables::Mac;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub const ARP: u16 = 0x0806;
pub const IPV6: u16 = 0x86dd;
/// IEEE 802 leaves this EtherType to local use.
pub const CLAIMS: u16 = 0x88b5;

const BROADCAST: Mac = [0xff; 6];

/// Ethernet and IPv4, the lengths of their addresses, and the upper byte of the operation.
const ARP_HEADER: [u8; 7] = [0, 1, 8, 0, 6, 4, 0];
const REQUEST: u8 = 1;
const REPLY: u8 = 2;

pub const ICMP_V6: u8 = 58;
pub const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const SOLICITED: u8 = 0x40;
const OVERRIDE: u8 = 0x20;
/// No router has passed on a packet with this hop limit.
const HOP_LIMIT: u8 = 255;

/// A frame of claims has this name with its version, and then for each claim kind, priority, tie break and address. Its
/// padding is of no kind.
const MAGIC: &[u8] = b"sampan\x01";
const CLAIM_BYTES: usize = 19;
/// So many claims fit the smallest MTU of IPv6.
pub const MAX_CLAIMS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimKind {
    Bid = 1,
    Hold = 2,
    /// The sender has held the address until now.
    Release = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub address: IpAddr,
    pub kind: ClaimKind,
    pub priority: u8,
    pub tie_break: u8,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Message {
    /// A machine at `sender` asks for the hardware address of `target`.
    Question {
        sender: IpAddr,
        target: IpAddr,
    },
    Claims(Vec<Claim>),
}

fn at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Returns the sender of a frame, and its message.
pub fn parse(frame: &[u8]) -> Option<(Mac, Message)> {
    let body = frame.get(14..)?;
    let message = match u16::from_be_bytes(at(frame, 12)?) {
        ARP if at(body, 0)? == ARP_HEADER && at(body, 7)? == [REQUEST] => {
            let [sender, target] = [at::<4>(body, 14)?, at(body, 24)?].map(IpAddr::from);
            // Another holder's announcement is a request, too.
            (sender != target).then_some(Message::Question { sender, target })?
        }
        IPV6 if at(body, 6)? == [ICMP_V6, HOP_LIMIT] && at(body, 40)? == [SOLICITATION, 0] => Message::Question {
            sender: at::<16>(body, 8)?.into(),
            target: at::<16>(body, 48)?.into(),
        },
        CLAIMS => Message::Claims(
            body.strip_prefix(MAGIC)?
                .as_chunks()
                .0
                .iter()
                .filter_map(claim)
                .collect(),
        ),
        _ => return None,
    };
    Some((at(frame, 6)?, message))
}

fn claim(&[kind, priority, tie_break, address @ ..]: &[u8; CLAIM_BYTES]) -> Option<Claim> {
    let mut kinds = [ClaimKind::Bid, ClaimKind::Hold, ClaimKind::Release].into_iter();
    Some(Claim {
        address: Ipv6Addr::from(address).to_canonical(),
        kind: kinds.find(|known| *known as u8 == kind)?,
        priority,
        tie_break,
    })
}

pub fn claims(own: Mac, claims: &[Claim]) -> Vec<u8> {
    let mut frame = ethernet(own, BROADCAST, CLAIMS, &[MAGIC]);
    for claim in claims {
        frame.extend([claim.kind as u8, claim.priority, claim.tie_break]);
        frame.extend(match claim.address {
            IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
            IpAddr::V6(address) => address.octets(),
        });
    }
    frame
}

/// Returns the EtherType of the questions for an address.
pub fn ether_type(address: IpAddr) -> u16 {
    if address.is_ipv4() { ARP } else { IPV6 }
}

/// Returns the multicast group to which questions for an address go.
pub fn solicited_node(address: Ipv6Addr) -> Ipv6Addr {
    Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0) | Ipv6Addr::from_bits(address.to_bits() & 0xff_ffff)
}

/// Returns the frames that tell one machine, or all, that `address` is at `own`.
pub fn answers(own: Mac, address: IpAddr, to: Option<(Mac, IpAddr)>) -> Vec<Vec<u8>> {
    match (address, to) {
        (IpAddr::V4(address), Some((mac, IpAddr::V4(to)))) => vec![arp(REPLY, (own, address), (mac, to))],
        // Some machines learn only from requests, and some only from replies.
        (IpAddr::V4(address), _) => [REQUEST, REPLY]
            .map(|operation| arp(operation, (own, address), (BROADCAST, address)))
            .into(),
        // Duplicate address detection asks from the unspecified address, and gets the answer for all.
        (IpAddr::V6(address), Some((mac, IpAddr::V6(to)))) if !to.is_unspecified() => {
            vec![advertisement(SOLICITED | OVERRIDE, (own, address), (mac, to))]
        }
        (IpAddr::V6(address), _) => {
            let all_nodes = ([0x33, 0x33, 0, 0, 0, 1], Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1));
            vec![advertisement(OVERRIDE, (own, address), all_nodes)]
        }
    }
}

fn ethernet(from: Mac, to: Mac, ether_type: u16, body: &[&[u8]]) -> Vec<u8> {
    [&to[..], &from, &ether_type.to_be_bytes(), &body.concat()].concat()
}

fn arp(operation: u8, (own, address): (Mac, Ipv4Addr), (mac, to): (Mac, Ipv4Addr)) -> Vec<u8> {
    let target = if mac == BROADCAST { own } else { mac };
    ethernet(
        own,
        mac,
        ARP,
        &[
            &ARP_HEADER,
            &[operation],
            &own,
            &address.octets(),
            &target,
            &to.octets(),
        ],
    )
}

fn advertisement(flags: u8, (own, address): (Mac, Ipv6Addr), (mac, to): (Mac, Ipv6Addr)) -> Vec<u8> {
    const LENGTH: u8 = 32;
    const TARGET_OPTION: [u8; 2] = [2, 1];
    let address = address.octets();
    let to = to.octets();
    let mut icmp = [
        &[ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0][..],
        &address,
        &TARGET_OPTION,
        &own,
    ]
    .concat();
    let covered = [&address[..], &to, &[0, LENGTH, 0, ICMP_V6], &icmp].concat();
    let sum = covered.as_chunks().0.iter().fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    });
    icmp[2..4].copy_from_slice(&(!sum).to_be_bytes());
    ethernet(
        own,
        mac,
        IPV6,
        &[&[0x60, 0, 0, 0, 0, LENGTH, ICMP_V6, HOP_LIMIT], &address, &to, &icmp],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_short_frames_and_announcements_say_nothing() {
        let (own, address) = ([2; 6], Ipv4Addr::new(192, 0, 2, 9));
        let claim = Claim {
            address: address.into(),
            kind: ClaimKind::Hold,
            priority: 7,
            tie_break: 1,
        };
        let mut frame = claims(own, &[claim]);
        frame.resize(60, 0);
        assert_eq!(parse(&frame), Some((own, Message::Claims(vec![claim]))));
        let request = arp(REQUEST, (own, Ipv4Addr::new(192, 0, 2, 1)), (BROADCAST, address));
        for length in 0..=request.len() {
            assert_eq!(parse(&request[..length]).is_some(), length == request.len());
        }
        assert!(
            answers(own, address.into(), None)
                .iter()
                .all(|frame| parse(frame).is_none())
        );
    }
}
