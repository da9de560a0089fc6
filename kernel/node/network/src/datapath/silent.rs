//! The sets of the pods on silent nodes, which Services avoid while no agent runs that could change their frontends.
//!
//! The data plane's worker has no privilege to change a set. It sends a [signal](sampan_data_plane::signals) to each such
//! address, and a rule records the address and drops the signal.
//!
//! Keeps the invariant N17 of `docs/internals/networking.md`, together with `avoidance`.
use super::{
    nft::{
        Expression, Verdict,
        expression::{Layer, Meta, STATUS_DNAT},
    },
    registers::{PacketRegisters, SCRATCH, bits, named, no_priority, number, rule, verdict},
};
use sampan_data_plane::signals;
use sampan_node_plugins::network::Family;

pub(super) const SILENT: &str = "silent";

const UDP: u8 = 17;

/// Elements that have expired count until Linux collects them.
pub(super) const MAX_ENTRIES: u32 = 2 * signals::MAX_ADDRESSES as u32;

/// The worker repeats its signals each second.
const LIFETIME_SECONDS: u32 = 3;

/// Returns the rule that takes the worker's signals.
pub(super) fn recording(family: Family) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let is_signal = vec![
        Expression::Meta(Meta::User, SCRATCH),
        Expression::Equal(SCRATCH, number(signals::USER)),
        registers.load_hop_limit(),
        Expression::Equal(SCRATCH, vec![signals::HOP_LIMIT]),
        Expression::Meta(Meta::Protocol, SCRATCH),
        Expression::Equal(SCRATCH, vec![UDP]),
        Expression::Payload(Layer::Transport, 2, 2, SCRATCH),
        Expression::Equal(SCRATCH, signals::PORT.to_be_bytes().to_vec()),
    ];
    let note = Expression::Note {
        map: named(SILENT, family),
        key: registers.destination(),
        data: None,
        seconds: LIFETIME_SECONDS,
    };
    let record = vec![registers.load_destination(), note];
    rule([registers.is_family(), is_signal, record, verdict(Verdict::Drop)])
}

/// Matches unless the backend in the registers is silent. The address takes the detour of [`act`](super::registers::act), which
/// has no room for one of IPv6.
pub(super) fn is_heard(family: Family) -> Option<Vec<Expression>> {
    let look = vec![
        Expression::SetPriority(PacketRegisters(family).backend()),
        Expression::Meta(Meta::Priority, SCRATCH),
        Expression::NotIn(named(SILENT, family), SCRATCH),
    ];
    (family == Family::V4).then(|| rule([look, no_priority()]))
}

/// Returns the rule that drops the first packet of a connection whose backend is silent. Linux then forgets the connection, so
/// the retransmission draws another backend.
pub(super) fn dropping(family: Family) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let is_silent = vec![
        registers.load_destination(),
        Expression::In(named(SILENT, family), registers.destination()),
    ];
    let is_translated = bits(Expression::Status(SCRATCH), STATUS_DNAT, false);
    rule([is_translated, registers.is_family(), is_silent, verdict(Verdict::Drop)])
}
