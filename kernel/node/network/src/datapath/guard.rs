//! A second table, which drops the new connections of pods while the main table is missing, as after `nft flush ruleset`.
//!
//! The main table marks the packets that it checks. The guard drops those without the mark, and then removes the mark. The guard
//! belongs to a socket, so no other program can change or flush it. The main table cannot be protected in that way: it must
//! outlive all processes of Sampan, and before Linux 6.9 an owned table ends with its socket.
//!
//! Keeps the invariant N26 of `docs/internals/networking.md`.
use super::{
    nft::{Batch, Expression, Hook, HookPoint, Register, Socket, Verdict, expression::Meta},
    proxy,
    registers::{SCRATCH, bits, number, rule, verdict},
    rules::answers_pass,
    settings::Settings,
};
use std::{io, os::fd::OwnedFd};

/// The priority of the main table's chains that check policies. The guard's chains follow directly, and the host's firewall is
/// unlikely to use these numbers, so none of its rules can overwrite the mark in between.
pub(super) const POLICY_PRIORITY: i32 = 7;

/// The bit of the packet mark for packets that the main table has seen.
const CHECKED_MARK: u32 = 0x1000;

/// Matches if this interface of a packet is a pod's.
pub(super) fn is_pod(end: Meta, settings: &Settings) -> Vec<Expression> {
    vec![
        Expression::Meta(end, Register(0)),
        Expression::Equal(Register(0), settings.pod_interface_prefix.as_bytes().to_vec()),
    ]
}

/// Returns a rule for each way in which a packet at a hook can be subject to the policies of a pod.
pub(super) fn at_pods(hook: Hook, settings: &Settings, rest: &[Expression]) -> Vec<Vec<Expression>> {
    let by = |end| is_pod(end, settings);
    let matches = match hook {
        Hook::Forward => vec![by(Meta::InputName), by(Meta::OutputName)],
        Hook::Output => settings.pod_ranges.iter().map(proxy::is_sent_to).collect(),
        _ => vec![by(Meta::InputName)],
    };
    matches.into_iter().map(|one| rule([one, rest.to_vec()])).collect()
}

/// Sets or clears the mark with which a packet passes the guard.
pub(super) fn set_checked(is_checked: bool) -> Vec<Expression> {
    let value = if is_checked { CHECKED_MARK } else { 0 };
    vec![
        Expression::Meta(Meta::Mark, SCRATCH),
        Expression::Bits(SCRATCH, number(!CHECKED_MARK), number(value)),
        Expression::SetMark(SCRATCH),
    ]
}

fn has_mark(has: bool) -> Vec<Expression> {
    bits(Expression::Meta(Meta::Mark, SCRATCH), CHECKED_MARK, !has)
}

pub(super) fn drop_unchecked() -> Vec<Expression> {
    rule([has_mark(false), vec![Expression::Counter], verdict(Verdict::Drop)])
}

/// Returns the rules that remove the mark. A packet to a pod of another node on this machine must keep it until it has passed
/// both guards.
fn unmark(hook: Hook, settings: &Settings) -> Vec<Vec<Expression>> {
    // Each packet passes these rules, and few have the mark. Its test comes first, since that of the pod can need a route lookup.
    let rules = at_pods(hook, settings, &set_checked(false)).into_iter();
    rules.map(|rest| rule([has_mark(true), rest])).collect()
}

/// Creates a guard for the main table of these settings, which must exist. The guard lasts until all copies of the returned
/// socket are closed. Its name is random, so that it can be created before that of an earlier agent ends.
///
/// # Errors
/// If the kernel refuses the table.
pub fn create_guard(settings: &Settings) -> io::Result<OwnedFd> {
    let mut batch = Batch::new(&format!("{}-guard-{:08x}", settings.table, rand::random::<u32>()), None);
    batch.owned_table();

    let mut chain = |name: &str, hook, priority, is_nat, rules: Vec<Vec<Expression>>| {
        batch.chain(name, Some(HookPoint { hook, priority, is_nat }));
        rules.iter().for_each(|rule| batch.rule(name, rule));
    };
    let drop = drop_unchecked();
    for (name, hook) in [
        ("forwarding", Hook::Forward),
        ("entering", Hook::Input),
        ("proxying", Hook::Output),
    ] {
        let dropping = [vec![answers_pass()], at_pods(hook, settings, &drop)].concat();
        chain(name, hook, POLICY_PRIORITY + 1, false, dropping);
        let unmarking = unmark(hook, settings);
        chain(&format!("{name}-unmark"), hook, POLICY_PRIORITY + 2, false, unmarking);
    }

    // Linux translates the packets of open connections only while some table has a chain for NAT.
    chain("translating", Hook::Prerouting, -100, true, Vec::new());

    let mut socket = Socket::open()?;
    socket.submit(&mut batch)?;
    socket.descriptor()
}
