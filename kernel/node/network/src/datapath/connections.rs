//! Removal of conntrack entries that lead to removed backends.
//!
//! Linux remembers the backend chosen at a connection's first packet, together with the connection's ports. An
//! unanswered connection would be sent to a removed backend until its entry times out (two minutes for TCP), and so
//! would a new connection from the same port. A UDP entry lasts as long as the client sends. So these entries are
//! deleted when a backend is removed, and the next packet gets a new backend.
//!
//! Established connections stay, unless their backend is lost: it was removed while its node was silent. Nobody would
//! ever close these, and a client would repeat its packets for a quarter of an hour. Without the entry, the next packet
//! reaches another backend, which answers with a reset.
//!
//! A reply may be under way during a scan. Deleting the entry then would remove its address translation, and the client
//! would get a reset. So an unanswered connection is deleted only if the next scan finds it unanswered again.
use super::{
    changes::RemovedBackends,
    conntrack::{Connection, ConntrackQuery, DST_NAT, SCTP, SEEN_REPLY, TCP, UDP, ask, delete},
    nft::Socket,
    services::Frontends,
};
use rtnetlink::{
    packet_core::NLM_F_DUMP,
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressAttribute, AddressMessage},
    },
};
use sampan_netlink::Netlink;
use sampan_node_plugins::network::{Address, Destination, Family, FrontendKey, Protocol, Range};
use std::{
    collections::{BTreeSet, HashSet},
    io,
    time::{Duration, Instant},
};

/// Maximum number of entries deleted in one scan; the others time out.
const MAX_FORGOTTEN: usize = 100_000;

/// Minimum time between two scans. A scan takes about ten milliseconds for each family and protocol, during which one
/// CPU handles no packets.
const SCAN_INTERVAL: Duration = Duration::from_millis(250);

/// A backend that a frontend has lost together with the backend's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostBackend {
    pub frontend: FrontendKey,
    pub address: Address,
    pub port: u16,
}

/// Deletes stale conntrack entries.
#[derive(Default)]
pub(super) struct Connections {
    /// Changes that no scan has covered yet.
    left: RemovedBackends,
    /// Changes that need a second scan because of `unanswered`.
    again: RemovedBackends,
    /// Connections that the last scan found unanswered.
    unanswered: HashSet<Vec<u8>>,
    /// Backends whose established connections the next scan deletes.
    pub(super) lost: BTreeSet<LostBackend>,
    last: Option<Instant>,
    /// A failure was logged already.
    has_logged_failure: bool,
}

impl Connections {
    /// Records removed backends.
    pub(super) fn note(&mut self, left: RemovedBackends) {
        self.left.frontends.extend(left.frontends);
        self.left.any |= left.any;
    }

    /// Returns the time of the next scan, if one is needed.
    pub(super) fn due(&self) -> Option<Instant> {
        let pause = || self.last.map_or_else(Instant::now, |last| last + SCAN_INTERVAL);
        (!self.left.is_empty() || !self.again.is_empty() || !self.lost.is_empty()).then(pause)
    }

    /// Deletes stale connections, if a scan is due. A failure is logged once, and does not stop the datapath.
    pub(super) fn forget(&mut self, socket: &mut Socket, now: &Frontends, services: &[Range]) {
        if self.due().is_none_or(|due| due > Instant::now()) {
            return;
        }
        let lost = forget_lost(socket, &std::mem::take(&mut self.lost));
        match self.look(socket, now, services).and(lost) {
            Ok(()) => self.has_logged_failure = false,
            Err(_) if self.has_logged_failure => {}
            Err(error) => {
                self.has_logged_failure = true;
                let hint = match error.raw_os_error() {
                    Some(libc::EINVAL | libc::EOPNOTSUPP) => {
                        ": load its module (`modprobe nf_conntrack_netlink`), or boot a kernel that was built with \
                         CONFIG_NF_CT_NETLINK"
                    }
                    _ => "",
                };
                tracing::warn!(
                    %error,
                    "cannot delete conntrack entries, so some connections still go to removed backends{hint}"
                );
            }
        }
        self.last = Some(Instant::now());
    }

    fn look(&mut self, socket: &mut Socket, now: &Frontends, services: &[Range]) -> io::Result<()> {
        let fresh = std::mem::take(&mut self.left);
        let again = std::mem::take(&mut self.again);
        let unanswered = std::mem::take(&mut self.unanswered);
        let own = if fresh.is_at_node() || again.is_at_node() {
            own_addresses()?
        } else {
            BTreeSet::new()
        };

        let [fresh, again] = [fresh, again].map(|left| ConnectionFilter {
            left,
            now,
            services,
            own: &own,
        });

        let questions = &fresh.questions() | &again.questions();
        for (family, question) in questions {
            let mut stale = Vec::new();
            ask(socket, family, question, |connection| {
                let is_fresh = fresh.is_stale(&connection);
                if !is_fresh && !again.is_stale(&connection) {
                    return;
                }
                let named = connection.named();
                if (is_fresh && connection.protocol == UDP) || unanswered.contains(&named) {
                    stale.extend((stale.len() < MAX_FORGOTTEN).then_some(named));
                } else if is_fresh && self.unanswered.len() < MAX_FORGOTTEN {
                    self.unanswered.insert(named);
                }
            })?;

            for named in stale {
                delete(socket, family, &named)?;
            }
        }

        if !self.unanswered.is_empty() {
            self.again = fresh.left;
        }
        Ok(())
    }
}

/// Deletes the TCP connections to these backends.
fn forget_lost(socket: &mut Socket, lost: &BTreeSet<LostBackend>) -> io::Result<()> {
    for family in BTreeSet::from_iter(lost.iter().map(|backend| backend.address.family())) {
        let mut stale = Vec::new();
        ask(socket, family, ConntrackQuery::Redirected, |connection| {
            let is_lost = |destination| {
                let frontend = FrontendKey::new(destination, connection.to.1, Protocol::Tcp);
                let (address, port) = connection.by;
                lost.contains(&LostBackend {
                    frontend,
                    address,
                    port,
                })
            };
            let is_redirected = connection.protocol == TCP && connection.status & DST_NAT != 0;
            let destinations = [Destination::Address(connection.to.0), Destination::Node(family)];
            if is_redirected && destinations.into_iter().any(is_lost) && stale.len() < MAX_FORGOTTEN {
                stale.push(connection.named());
            }
        })?;

        for named in stale {
            delete(socket, family, &named)?;
        }
    }
    Ok(())
}

/// Selects stale connections.
struct ConnectionFilter<'a> {
    left: RemovedBackends,
    now: &'a Frontends,
    services: &'a [Range],
    own: &'a BTreeSet<Address>,
}

impl ConnectionFilter<'_> {
    fn questions(&self) -> BTreeSet<(Family, ConntrackQuery)> {
        let of_key = |key: &FrontendKey| {
            let family = match key.destination {
                Destination::Address(address) => address.family(),
                Destination::Node(family) => family,
            };
            let question = match key.protocol {
                Protocol::Udp => ConntrackQuery::Udp,
                Protocol::Tcp | Protocol::Sctp => ConntrackQuery::Unanswered,
            };
            (family, question)
        };
        if !self.left.any {
            return self.left.frontends.iter().map(of_key).collect();
        }
        let of_service =
            |range: &Range| [ConntrackQuery::Unanswered, ConntrackQuery::Udp].map(|one| (range.address.family(), one));
        let of_services = self.services.iter().flat_map(of_service);
        self.now.keys().map(of_key).chain(of_services).collect()
    }

    /// Returns whether the connection's backend was chosen by entries that have changed since.
    fn is_stale(&self, connection: &Connection<'_>) -> bool {
        let (protocol, decided) = match connection.protocol {
            TCP => (Protocol::Tcp, SEEN_REPLY),
            // An answered connection without DNAT has a live server.
            UDP => (
                Protocol::Udp,
                if connection.status & DST_NAT == 0 {
                    SEEN_REPLY
                } else {
                    0
                },
            ),
            SCTP => (Protocol::Sctp, SEEN_REPLY),
            _ => return false,
        };
        connection.status & decided == 0 && self.has_lost(protocol, connection)
    }

    /// Returns whether the connection uses a frontend that no longer sends to its backend.
    fn has_lost(&self, protocol: Protocol, connection: &Connection<'_>) -> bool {
        let (address, port) = connection.to;
        let frontend = |destination| FrontendKey::new(destination, port, protocol);
        let at_node = self.own.contains(&address).then(|| Destination::Node(address.family()));
        for destination in [Some(Destination::Address(address)), at_node].into_iter().flatten() {
            let key = frontend(destination);
            match self.now.serves(&key, connection.by) {
                Some(serves) => return !serves && self.left.concerns(&key),
                None if self.left.frontends.contains(&key) => return true,
                None => {}
            }
        }
        self.left.any && self.services.iter().any(|range| range.contains(address))
    }
}

/// The addresses of this machine.
pub(super) fn own_addresses() -> io::Result<BTreeSet<Address>> {
    let all = RouteNetlinkMessage::GetAddress(AddressMessage::default());
    let answers = Netlink::open()?.exchange(all, NLM_F_DUMP)?;
    let mut found = BTreeSet::new();
    for answer in answers {
        if let RouteNetlinkMessage::NewAddress(message) = answer {
            for attribute in message.attributes {
                if let AddressAttribute::Local(address) | AddressAttribute::Address(address) = attribute {
                    found.insert(address.into());
                }
            }
        }
    }
    Ok(found)
}
