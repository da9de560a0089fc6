//! The static rules that lead the first packet of a connection to the policies of its pods.
//!
//! A packet of a pod passes only if an element or a rule allows it. So an emptied map or chain closes pods, whether another
//! program has flushed it, or Linux empties it under a packet because the table is being removed.
//!
//! Keeps the invariant N27 of `docs/internals/networking.md`.
use super::{
    guard::{at_pods, drop_unchecked, is_pod, set_checked},
    nft::{
        Expression, Hook, Register, Verdict,
        expression::{Meta, STATE_INVALID},
    },
    registers::{FAMILIES, PacketRegisters, SCRATCH, bits, named, rule, verdict},
    rules::{ASSIGNED, answers_pass, is_hairpin, neighbours},
    settings::{Settings, octets},
};
use sampan_node_plugins::network::Family;

/// The sets, one for each family, of the addresses of this node's pods that have no egress policy.
pub(super) const UNRESTRICTED: &str = "unrestricted";

/// The chain to which egress rules send the packets that they allow. They cannot accept them, since the ingress rules of the
/// receiver follow.
pub(super) const ALLOWING: &str = "allowing";

pub(super) fn allowing() -> Vec<Vec<Expression>> {
    vec![set_checked(true)]
}

/// The chain that gives a packet to the ingress rules of its receiver.
pub(super) const RECEIVING: &str = "receiving";

pub(super) fn receiving() -> Vec<Vec<Expression>> {
    FAMILIES.map(|family| rules_of("rules-in", family)).into()
}

fn rules_of(map: &str, family: Family) -> Vec<Expression> {
    let registers = PacketRegisters(family);
    let (load, at) = match map {
        "rules-in" => (registers.load_destination(), registers.destination()),
        _ => (registers.load_source(), registers.source()),
    };
    rule([
        registers.is_family(),
        vec![load, Expression::VerdictMap(named(map, family), at)],
    ])
}

/// Drops packets of pods that conntrack cannot assign to a connection, such as those outside of TCP's window. They would
/// pass untranslated, and their receiver would answer with a reset that ends the real connection.
fn drop_invalid(family: Family) -> [Vec<Expression>; 2] {
    let registers = PacketRegisters(family);
    let ends = [
        (registers.load_source(), registers.source()),
        (registers.load_destination(), registers.destination()),
    ];
    ends.map(|(load, address)| {
        rule([
            bits(Expression::State(SCRATCH), STATE_INVALID, false),
            registers.is_family(),
            vec![
                load,
                Expression::In(named("cluster", family), address),
                Expression::Counter,
            ],
            verdict(Verdict::Drop),
        ])
    })
}

/// Lets open connections pass, and marks the other packets of pods for the guard.
fn beginning(hook: Hook, settings: &Settings) -> Vec<Vec<Expression>> {
    let mut rules = [vec![answers_pass()], at_pods(hook, settings, &set_checked(true))].concat();
    // With one of these sets emptied, a packet could arrive with another source than its own, which a policy may admit.
    for (pods, set) in settings
        .pod_ranges
        .iter()
        .flat_map(|pods| [(pods, "own"), (pods, ASSIGNED), (pods, "cluster")])
    {
        let is_emptied = vec![
            Expression::Value(Register(0), octets(pods.address)),
            Expression::NotIn(named(set, pods.address.family()), Register(0)),
        ];
        rules.extend(at_pods(hook, settings, &rule([is_emptied, verdict(Verdict::Drop)])));
    }
    rules
}

/// Takes the mark from the packets of restricted pods, and drops those to which no egress rule gives it back.
fn egress(settings: &Settings) -> Vec<Vec<Expression>> {
    let from_pod = || is_pod(Meta::InputName, settings);
    let mut rules = Vec::new();
    for family in FAMILIES {
        let registers = PacketRegisters(family);
        let is_restricted = vec![
            registers.load_source(),
            Expression::NotIn(named(UNRESTRICTED, family), registers.source()),
        ];
        rules.push(rule([
            registers.is_family(),
            from_pod(),
            is_restricted,
            set_checked(false),
        ]));
        rules.push(rules_of("rules-out", family));
    }
    rules.push(rule([from_pod(), drop_unchecked()]));
    rules
}

/// Checks forwarded packets.
pub(super) fn forwarding(settings: &Settings) -> Vec<Vec<Expression>> {
    let mut rules = beginning(Hook::Forward, settings);
    rules.extend(FAMILIES.into_iter().flat_map(drop_invalid));
    rules.extend(FAMILIES.map(|family| rule([is_hairpin(family), verdict(Verdict::Accept)])));
    rules.extend(egress(settings));
    // These come last, since they accept a packet.
    rules.extend(receiving());
    let to_pod = is_pod(Meta::OutputName, settings);
    rules.push(rule([to_pod, vec![Expression::Counter], verdict(Verdict::Drop)]));
    rules
}

/// Checks packets to this machine.
pub(super) fn entering(settings: &Settings) -> Vec<Vec<Expression>> {
    let mut rules = beginning(Hook::Input, settings);
    let of_v6 = PacketRegisters(Family::V6).is_family();
    rules.push(rule([of_v6, neighbours(), verdict(Verdict::Accept)]));
    rules.extend(FAMILIES.into_iter().flat_map(drop_invalid));
    rules.extend(egress(settings));
    rules
}

/// Checks the packets of the node's proxy to the node's pods. All other programs of the node reach its pods, as probes must.
pub(super) fn proxying(settings: &Settings) -> Vec<Vec<Expression>> {
    let check = rule([set_checked(true), verdict(Verdict::Jump(RECEIVING.to_owned()))]);
    let drop = rule([vec![Expression::Counter], verdict(Verdict::Drop)]);
    let [checking, dropping] = [check, drop].map(|rest| at_pods(Hook::Output, settings, &rest));
    [vec![answers_pass()], checking, dropping].concat()
}
