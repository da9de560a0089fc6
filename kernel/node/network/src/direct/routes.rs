//! Sets and removes direct routes in Linux. Each is two routes for the halves of a range, which take precedence over the
//! overlay's route for the whole.
use super::paths::Path;
use ipnet::Ipv4Net;
use rtnetlink::{
    packet_core::NLM_F_DUMP,
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        route::{RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteType},
    },
};
use sampan_netlink::{Netlink, REPLACE};
use std::{fs, io, net::Ipv4Addr};

/// Distinguishes direct routes from those into the overlay, and from those of other programs.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(202);

fn message() -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet;
    message.header.table = RouteHeader::RT_TABLE_MAIN;
    message.header.protocol = PROTOCOL;
    message.header.kind = RouteType::Unicast;
    message
}

fn halves(path: &Path, source: Ipv4Addr) -> impl Iterator<Item = RouteMessage> {
    let halves = path.range.subnets(path.range.prefix_len() + 1).into_iter().flatten();
    halves.map(move |half: Ipv4Net| {
        let mut message = message();
        message.header.destination_prefix_length = half.prefix_len();
        message.attributes = vec![
            RouteAttribute::Destination(RouteAddress::Inet(half.network())),
            RouteAttribute::Gateway(RouteAddress::Inet(path.next_hop)),
            RouteAttribute::Oif(path.link.index),
            RouteAttribute::PrefSource(RouteAddress::Inet(source)),
        ];
        message
    })
}

/// Sets the route of a path. The node's own packets use `source`. Linux does nothing if the route exists.
pub fn set(node: &mut Netlink, path: &Path, source: Ipv4Addr) -> io::Result<()> {
    halves(path, source).try_for_each(|half| node.request(RouteNetlinkMessage::NewRoute(half), REPLACE))
}

pub fn remove(node: &mut Netlink, path: &Path, source: Ipv4Addr) -> io::Result<()> {
    halves(path, source).try_for_each(|half| delete(node, half))
}

fn delete(node: &mut Netlink, route: RouteMessage) -> io::Result<()> {
    match node.request(RouteNetlinkMessage::DelRoute(route), 0) {
        // It was removed together with its interface.
        Err(error) if matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENODEV)) => Ok(()),
        result => result,
    }
}

/// Removes the direct routes that a killed agent of the node with this address towards pods has left.
///
/// # Errors
/// If Linux refuses.
pub fn clear(source: Ipv4Addr) -> io::Result<()> {
    let mut node = Netlink::open()?;
    let own = RouteAttribute::PrefSource(RouteAddress::Inet(source));
    for answer in node.exchange(RouteNetlinkMessage::GetRoute(message()), NLM_F_DUMP)? {
        if let RouteNetlinkMessage::NewRoute(route) = answer
            && route.header.protocol == PROTOCOL
            && route.attributes.contains(&own)
        {
            let mut plain = message();
            plain.header.destination_prefix_length = route.header.destination_prefix_length;
            plain.attributes = route.attributes;
            delete(&mut node, plain)?;
        }
    }
    Ok(())
}

/// Turns a strict reverse path filter of an interface into a loose one. Two nodes switch at different times, so packets may
/// arrive on one path while the answers take the other. Linux uses the higher of the interface's value and that of `all`.
pub fn loosen_source_check(interface: &str) -> io::Result<()> {
    let path = |interface: &str| format!("/proc/sys/net/ipv4/conf/{interface}/rp_filter");
    let values = [fs::read_to_string(path(interface))?, fs::read_to_string(path("all"))?];
    if values.iter().map(|value| value.trim()).max() == Some("1") {
        tracing::info!(
            interface,
            "direct routes need a loose reverse path filter: setting rp_filter to 2"
        );
        fs::write(path(interface), "2")?;
    }
    Ok(())
}
