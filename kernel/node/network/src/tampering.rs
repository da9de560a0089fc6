//! Notices from Linux' notifications that another program may have changed the node's network, and paces the checks.
use crate::{addresses::machine::is_link_local, notifications};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};
use tokio_util::task::AbortOnDropHandle;

/// The least time between two checks, in case another program changes its rules all the time.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// A check lists the whole table. The pause after it is this many times as long, up to a limit: pods may be closed meanwhile.
const PAUSE_FACTOR: u32 = 10;
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Offsets in a message, by `include/uapi/linux/netlink.h`, `rtnetlink.h` and `netconf.h`.
const KIND: usize = 4;
const SENDER: usize = 12;
const FAMILY: usize = 16;
const PREFIX_LENGTH: usize = 17;
const LINK_FLAGS: usize = 24;
const SETTINGS_INTERFACE: usize = 24;

/// `RTM_NEWNETCONF`, and `NETCONFA_IFINDEX_ALL`.
const NEW_SETTINGS: u16 = 80;
const ALL_INTERFACES: u32 = u32::MAX;

/// The part of the network that needs a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suspect {
    /// The interfaces and routes of pods, which have a check of their own.
    Pods,
    Table,
    Everything,
}

/// The subscriptions, and the check that waits for its turn.
#[derive(Default)]
pub struct Tampering {
    waiting: Option<Suspect>,
    not_before: Option<Instant>,
    _subscriptions: Vec<AbortOnDropHandle<()>>,
}

impl Tampering {
    /// Subscribes, and calls `on_suspicion` for each notification that matters. `own_port` is the netlink port of the node's own
    /// changes to nf_tables, and `overlay` the name of an interface. Must be called within a tokio runtime.
    pub fn follow(own_port: Arc<AtomicU32>, overlay: String, on_suspicion: Arc<dyn Fn(Suspect) + Send + Sync>) -> Self {
        let report = on_suspicion.clone();
        let of_tables = move |message: Option<&[u8]>| {
            if message.is_none_or(|message| number(message, SENDER) != Some(own_port.load(Ordering::Relaxed))) {
                report(Suspect::Table);
            }
        };

        let of_routing = move |message: Option<&[u8]>| {
            if message.is_none_or(|message| may_break_routing(message, &overlay)) {
                on_suspicion(Suspect::Everything);
            } else if message.is_some_and(may_cut_pod) {
                on_suspicion(Suspect::Pods);
            }
        };

        let routing = mask(&[
            libc::RTNLGRP_LINK,
            libc::RTNLGRP_IPV4_IFADDR,
            libc::RTNLGRP_IPV4_ROUTE,
            libc::RTNLGRP_IPV4_NETCONF,
            libc::RTNLGRP_IPV6_IFADDR,
            libc::RTNLGRP_IPV6_ROUTE,
            libc::RTNLGRP_IPV6_NETCONF,
        ]);
        let tables = mask(&[libc::NFNLGRP_NFTABLES.cast_unsigned()]);
        let subscriptions = [
            notifications::follow(libc::NETLINK_NETFILTER, tables, Box::new(of_tables)),
            notifications::follow(libc::NETLINK_ROUTE, routing, Box::new(of_routing)),
        ];

        let warn = |error: &std::io::Error| {
            tracing::warn!(%error, "changes of the network by other programs will be noticed late");
        };
        let subscriptions = subscriptions.into_iter().filter_map(|one| one.inspect_err(warn).ok());
        Tampering {
            _subscriptions: subscriptions.collect(),
            ..Self::default()
        }
    }

    pub fn suspect(&mut self, part: Suspect) {
        self.waiting = self.waiting.max(Some(part));
    }

    /// Returns the time of the next check, if one waits.
    pub fn due(&self) -> Option<Instant> {
        self.waiting.and(self.not_before)
    }

    /// Runs the waiting check, unless the pause after the last one lasts.
    pub fn check(&mut self, check: impl FnOnce(Suspect)) {
        let begun = Instant::now();
        let is_due = self.not_before.is_none_or(|time| time <= begun);
        if let Some(part) = self.waiting.take_if(|_| is_due) {
            check(part);
            self.not_before = Some(Instant::now() + (begun.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE));
        }
    }
}

fn mask(groups: &[u32]) -> u32 {
    groups.iter().map(|group| 1 << (group - 1)).sum()
}

fn number(message: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*message.get(offset..)?.first_chunk()?))
}

fn kind(message: &[u8]) -> Option<u16> {
    Some(u16::from_ne_bytes(*message.get(KIND..)?.first_chunk()?))
}

fn is_down(message: &[u8]) -> bool {
    number(message, LINK_FLAGS).is_some_and(|flags| flags & libc::IFF_UP.cast_unsigned() == 0)
}

/// Linux announces no removal of an IPv4 route whose interface goes down.
fn may_cut_pod(message: &[u8]) -> bool {
    match kind(message) {
        Some(libc::RTM_NEWLINK) => is_down(message),
        kind => matches!(kind, Some(libc::RTM_DELLINK | libc::RTM_DELROUTE)),
    }
}

/// Leaves out the notifications that each start and end of a pod causes, and those of the node's own repairs.
fn may_break_routing(message: &[u8], overlay: &str) -> bool {
    let is_overlay = || message.windows(overlay.len()).any(|name| name == overlay.as_bytes());
    match kind(message) {
        Some(libc::RTM_DELLINK) => is_overlay(),
        Some(libc::RTM_NEWLINK) => is_down(message) && is_overlay(),
        Some(libc::RTM_DELADDR) => !is_link_local(message),
        Some(libc::RTM_DELROUTE) => {
            let is_v4 = message
                .get(FAMILY)
                .is_some_and(|family| i32::from(*family) == libc::AF_INET);
            message.get(PREFIX_LENGTH) != Some(if is_v4 { &32 } else { &128 })
        }
        Some(NEW_SETTINGS) => number(message, SETTINGS_INTERFACE) == Some(ALL_INTERFACES),
        _ => false,
    }
}
