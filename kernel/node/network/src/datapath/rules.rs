//! The static rules, which do not depend on entries.
//!
//! Keeps the invariants N7 and N31 of `docs/internals/networking.md`.
use super::{
    nft::{Expression, Register, Verdict, expression::*},
    registers::{FAMILIES, MASQUERADE_MARK, PacketRegisters, SCRATCH, act, bits, goto, named, number, rule, verdict},
    settings::{InvalidInterface, Settings, interface, octets},
};
use crate::interfaces::{OVERLAY_PREFIX, POD_PREFIX};
use sampan_node_plugins::network::{Family, Range};

/// The sets, one for each family, of the ranges that nodes have for their pods. The rest of the cluster's range may belong to a
/// network outside, even to that of this machine.
pub(super) const ASSIGNED: &str = "assigned";

const ICMP_V6: u8 = 58;

const TCP: u8 = 6;

pub(super) fn answers_pass() -> Vec<Expression> {
    let known = bits(Expression::State(SCRATCH), STATE_ESTABLISHED | STATE_RELATED, false);
    rule([known, verdict(Verdict::Accept)])
}

/// Matches the packets from the interface with this name, or with this prefix if the name has no terminating zero.
fn arrives_by(name: Vec<u8>) -> Vec<Expression> {
    vec![
        Expression::Meta(Meta::InputName, Register(0)),
        Expression::Equal(Register(0), name),
    ]
}

/// Matches the packets whose source is in a set.
fn has_source_in(set: &str, family: Family) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let is_member = Expression::In(named(set, family), registers.source());
    rule([registers.is_family(), vec![registers.load_source(), is_member]])
}

/// Checks source addresses: packets from a pod must have one of its addresses, and other packets may have the address of a
/// pod only if they come from its node.
pub(super) fn spoofing(settings: &Settings) -> Result<Vec<Vec<Expression>>, InvalidInterface> {
    let prefix = settings.pod_interface_prefix.as_bytes().to_vec();
    let mut rules = vec![
        rule([arrives_by(prefix), goto("spoofing-pods".to_owned())]),
        rule([arrives_by(interface("lo")?), verdict(Verdict::Accept)]),
    ];
    rules.extend(FAMILIES.map(|family| rule([has_source_in(ASSIGNED, family), goto("spoofing-nodes".to_owned())])));
    Ok(rules)
}

/// Checks the packets that have the address of a pod, and come from no pod of this node.
pub(super) fn spoofing_nodes(settings: &Settings) -> Result<Vec<Vec<Expression>>, InvalidInterface> {
    let drop = || vec![Expression::Counter, Expression::Verdict(Verdict::Drop)];
    let mut rules = Vec::from(FAMILIES.map(|family| rule([has_source_in("own", family), drop()])));

    // The overlay has checked the source. Other nodes in this network namespace check that of their own interfaces.
    for prefix in [OVERLAY_PREFIX, POD_PREFIX] {
        rules.push(rule([arrives_by(prefix.into()), verdict(Verdict::Accept)]));
    }

    // Only IPv4 takes direct routes.
    for name in &settings.direct_interfaces {
        let is_v4 = PacketRegisters(Family::V4).is_family();
        rules.push(rule([is_v4, arrives_by(interface(name)?), verdict(Verdict::Accept)]));
    }

    rules.push(drop());
    Ok(rules)
}

pub(super) fn spoofing_pods() -> Vec<Vec<Expression>> {
    let name = || Expression::Meta(Meta::InputName, Register(0));
    let mut rules = Vec::new();
    for family in FAMILIES {
        let registers = PacketRegisters(family);
        let sender = vec![
            name(),
            registers.load_source_to(Register(4)),
            Expression::In(named("senders", family), Register(0)),
        ];
        rules.push(rule([registers.is_family(), sender, verdict(Verdict::Accept)]));
    }

    // Neighbour discovery uses link-local addresses, or none yet.
    let registers = PacketRegisters(Family::V6);
    let mut link = vec![0; 16];
    (link[0], link[1]) = (0xfe, 0x80);
    let mut prefix = vec![0; 16];
    (prefix[0], prefix[1]) = (0xff, 0xc0);
    let is_link = vec![
        registers.load_source_to(Register(4)),
        Expression::Bits(Register(4), prefix, vec![0; 16]),
        Expression::Equal(Register(4), link),
    ];
    let is_none = vec![
        registers.load_source_to(Register(4)),
        Expression::Equal(Register(4), vec![0; 16]),
    ];

    for source in [is_link, is_none] {
        let speaks = vec![name(), Expression::In("speakers".to_owned(), Register(0))];
        rules.push(rule([
            registers.is_family(),
            neighbours(),
            source,
            speaks,
            verdict(Verdict::Accept),
        ]));
    }

    rules.push(rule([vec![Expression::Counter], verdict(Verdict::Drop)]));
    rules
}

/// Matches IPv6 neighbour discovery.
pub(super) fn neighbours() -> Vec<Expression> {
    vec![
        Expression::Meta(Meta::Protocol, SCRATCH),
        Expression::Equal(SCRATCH, vec![ICMP_V6]),
        Expression::Payload(Layer::Transport, 0, 1, SCRATCH),
        Expression::Within(SCRATCH, vec![133], vec![136]),
    ]
}

/// Separates new connections by origin: those of pods and of this node are inside, all others are outside.
pub(super) fn by_origin(what: &str, from_elsewhere: bool) -> Vec<Vec<Expression>> {
    let known = bits(Expression::State(SCRATCH), STATE_NEW, true);
    let mut rules = vec![rule([known, verdict(Verdict::Accept)])];
    for family in FAMILIES {
        let registers = PacketRegisters(family);
        let inside = goto(named(&format!("{what}-inside"), family));
        if from_elsewhere {
            rules.push(rule([has_source_in(ASSIGNED, family), inside]));
            let outside = goto(named(&format!("{what}-outside"), family));
            rules.push(rule([registers.is_family(), outside]));
        } else {
            rules.push(rule([registers.is_family(), inside]));
        }
    }
    rules
}

/// Refuses connections to frontends without backends, and connections from sources that are not allowed.
///
/// While a table is being replaced, its maps are empty. So a failed lookup is not sufficient to refuse a connection:
/// the sentinel frontend, which always exists, must be found as well.
pub(super) fn refuse(side: &str, family: Family) -> Vec<Vec<Expression>> {
    let registers = PacketRegisters(family);
    let look = |map: &str, at_node| {
        let find = Expression::Map(named(map, family), registers.destination(), SCRATCH);
        rule([registers.load_frontend(at_node), vec![find]])
    };
    let mut rules = Vec::new();
    for at_node in [false, true] {
        let local = if at_node { is_local() } else { Vec::new() };
        rules.push(rule([local.clone(), look("sourced", at_node), act("source-lists")]));
        rules.push(rule([local, look(side, at_node), act("refusals")]));
        if !at_node {
            rules.push(rule([look(side, false), verdict(Verdict::Accept)]));
            let of_services = Expression::VerdictMap(named("services", family), registers.destination());
            let is_whole = Expression::Map(named(side, family), registers.destination(), SCRATCH);
            let sentinel = registers.load_sentinel();
            rules.push(rule([
                sentinel,
                vec![is_whole, registers.load_destination(), of_services],
            ]));
            rules.push(rule([registers.is_loopback(), verdict(Verdict::Accept)]));
        }
    }
    rules
}

pub(super) fn is_local() -> Vec<Expression> {
    vec![
        Expression::DestinationKind(SCRATCH),
        Expression::Equal(SCRATCH, number(LOCAL)),
    ]
}

/// Sends connections to the chain of their frontend's shape, which does not return.
pub(super) fn balance(side: &str, family: Family) -> Vec<Vec<Expression>> {
    let registers = PacketRegisters(family);
    let look = |at_node| {
        let find = Expression::Map(named(side, family), registers.destination(), SCRATCH);
        rule([registers.load_frontend(at_node), vec![find]])
    };
    // If the frontend is found but not its shape, the table is being changed. The client retransmits.
    let again = || vec![Expression::Counter, Expression::Verdict(Verdict::Drop)];
    vec![
        rule([look(false), act("shapes")]),
        rule([look(false), again()]),
        rule([registers.is_loopback(), verdict(Verdict::Accept)]),
        rule([is_local(), look(true), act("shapes")]),
        rule([is_local(), look(true), again()]),
    ]
}

pub(super) fn reject() -> Vec<Vec<Expression>> {
    let tcp = vec![
        Expression::Meta(Meta::Protocol, SCRATCH),
        Expression::Equal(SCRATCH, vec![TCP]),
    ];
    vec![
        rule([tcp, vec![Expression::RejectReset]]),
        vec![Expression::RejectUnreachable],
    ]
}

/// Matches packets from a pod to itself through a Service.
pub(super) fn is_hairpin(family: Family) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let pair = Expression::In(named("hairpins", family), registers.source());
    rule([
        registers.is_family(),
        vec![registers.load_source(), registers.load_destination(), pair],
    ])
}

/// Gives connections from outside a source that peers accept: the lowest address of the node's pod range, which no pod
/// has. It differs from the node's own address there, so that policies can admit the node's proxy and no other client.
fn entering_overlay(overlay: &[u8], pods: &Range) -> Vec<Expression> {
    let family = pods.address.family();
    let registers = PacketRegisters(family);
    let address = registers.source();
    let translate = vec![
        Expression::Meta(Meta::OutputName, Register(8)),
        Expression::Equal(Register(8), overlay.to_vec()),
        registers.load_source(),
        Expression::NotIn(named("own", family), address),
        Expression::Value(address, octets(pods.address)),
        Expression::Source {
            v6: family == Family::V6,
            address,
        },
    ];
    rule([registers.is_family(), translate])
}

/// Returns the rules for packets that leave with an address of this node (masquerading).
pub(super) fn leaving(settings: &Settings) -> Result<Vec<Vec<Expression>>, InvalidInterface> {
    let mut rules = Vec::new();
    if let Some(overlay) = &settings.overlay_interface {
        let overlay = interface(overlay)?;
        rules.extend(settings.pod_ranges.iter().map(|pods| entering_overlay(&overlay, pods)));
    }
    for name in &settings.direct_interfaces {
        let ranges = settings.pod_ranges.iter();
        for pods in ranges.filter(|pods| pods.address.family() == Family::V4) {
            rules.push(rule([is_to_pod(Family::V4), entering_overlay(&interface(name)?, pods)]));
        }
    }

    let masquerade = || vec![Expression::Masquerade];
    let marked = bits(Expression::Meta(Meta::Mark, SCRATCH), MASQUERADE_MARK, false);
    let unmark = vec![
        Expression::Meta(Meta::Mark, SCRATCH),
        Expression::Bits(SCRATCH, number(!MASQUERADE_MARK), number(0)),
        Expression::SetMark(SCRATCH),
    ];
    rules.push(rule([marked, unmark, masquerade()]));

    for family in FAMILIES {
        let translated = bits(Expression::Status(SCRATCH), STATUS_DNAT, false);
        rules.push(rule([translated, is_hairpin(family), masquerade()]));
        if settings.masquerade {
            rules.push(rule([leaves_cluster(settings, family)?, masquerade()]));
        }
    }
    Ok(rules)
}

fn is_to_pod(family: Family) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let to_pod = vec![
        registers.load_destination(),
        Expression::In(named("cluster", family), registers.destination()),
    ];
    rule([registers.is_family(), to_pod])
}

/// Matches the packets from this node's pods to other addresses than those of pods, through a real interface.
fn leaves_cluster(settings: &Settings, family: Family) -> Result<Vec<Expression>, InvalidInterface> {
    let registers = PacketRegisters(family);
    let outward = vec![
        registers.load_source(),
        Expression::In(named("own", family), registers.source()),
        registers.load_destination(),
        Expression::NotIn(named("cluster", family), registers.destination()),
    ];

    let not_through = |name: Vec<u8>| {
        vec![
            Expression::Meta(Meta::OutputName, Register(8)),
            Expression::Unequal(Register(8), name),
        ]
    };
    let no_pod = not_through(settings.pod_interface_prefix.as_bytes().to_vec());
    let no_loopback = not_through(interface("lo")?);
    Ok(rule([registers.is_family(), outward, no_pod, no_loopback]))
}
