//! Recognises the packets that the node's proxy sends to the node's pods.
//!
//! They come from the data plane's worker, which has a user of its own. The worker also [acts for the
//! node](sampan_data_plane::node_sockets), and marks those packets. So a socket without the mark is subject to policies.
//!
//! Keeps the invariant N32 of `docs/internals/networking.md`.
use super::{
    nft::{
        Expression,
        expression::{LOCAL, Meta},
    },
    registers::{PacketRegisters, SCRATCH, number, rule},
    settings::octets,
};
use sampan_data_plane::{node_sockets, signals};
use sampan_node_plugins::network::Range;

/// Matches the proxy's packets to the pods in a range. Their interface would not tell: at the hook `output` it is still the one
/// from before the translation of a Service's address.
pub(super) fn is_sent_to(pods: &Range) -> Vec<Expression> {
    let registers = PacketRegisters(pods.address.family());
    let is_worker = vec![
        Expression::Meta(Meta::User, SCRATCH),
        Expression::Equal(SCRATCH, number(signals::USER)),
    ];
    let is_unmarked = vec![
        registers.load_hop_limit(),
        Expression::Unequal(SCRATCH, vec![node_sockets::HOP_LIMIT]),
    ];

    // No set holds the range, since an emptied one would lift the policies.
    let network = octets(pods.address);
    let mask = !u128::MAX.checked_shr(pods.prefix.into()).unwrap_or(0);
    let mask = mask.to_be_bytes()[..network.len()].to_vec();
    let is_in_range = vec![
        registers.load_destination(),
        Expression::Bits(registers.destination(), mask, vec![0; network.len()]),
        Expression::Equal(registers.destination(), network),
    ];
    let is_not_node = vec![
        Expression::DestinationKind(SCRATCH),
        Expression::Unequal(SCRATCH, number(LOCAL)),
    ];

    rule([registers.is_family(), is_worker, is_unmarked, is_in_range, is_not_node])
}
