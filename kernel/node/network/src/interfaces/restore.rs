//! Configures the node's end of an existing veth pair again.
use super::{Addresses, InterfaceError, VethPair, error::ErrorContext, shared::next_hops, veth::alias_prefix};
use sampan_netlink::{Netlink, REPLACE};
use std::io;

/// Sets up the interface of a pod again, with its addresses, its neighbour and the pod's routes. Blocks.
///
/// # Errors
/// If the interface is gone, or Linux refuses a step.
pub fn restore(owner: &str, interface: &str, uid: &str, node: Addresses, pod: Addresses) -> Result<(), InterfaceError> {
    let mut socket = Netlink::open().context("open a netlink socket")?;
    let (index, alias) = socket.index_and_alias_of(interface).context("find its interface")?;

    let id = alias
        .as_deref()
        .and_then(|alias| alias.strip_prefix(&alias_prefix(owner)))
        .unwrap_or(uid);
    // The interface of a dormant pod is its keeper's.
    let is_shared = id != uid;

    let pair = VethPair {
        owner: owner.to_owned(),
        uid: id.to_owned(),
        addresses: if is_shared { next_hops(node) } else { pod },
        node,
        mtu: 0,
        bandwidth: Default::default(),
    };

    let unless_present = |result: io::Result<()>| match result {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    };
    socket.set_up(index).context("set its interface up")?;
    for ((own, peer), pod) in node.iter().zip(pair.addresses.iter()).zip(pod.iter()) {
        unless_present(socket.add_address(index, own)).context("set the node's address")?;
        unless_present(socket.add_neighbour(index, peer, pair.hardware("pod"))).context("set its neighbour")?;
        let routed = if is_shared {
            socket.add_route_via(index, pod, peer, own)
        } else {
            socket.add_route(REPLACE, index, pod.into(), own)
        };
        routed.context("set its route")?;
    }

    Ok(())
}
