//! The node's address towards its pods, on the interface that leads to other nodes.
use super::{
    address::PodCidr,
    error::{ErrorContext, InterfaceError},
    ipv6,
};
use rtnetlink::packet_route::link::LinkAttribute;
use sampan_api::dual_stack::DualStackRange;
use sampan_netlink::{CREATE, Netlink, REPLACE};
use std::{fs, io, net::IpAddr};

/// Packets that may wait for the overlay's thread. A TUN device drops what exceeds its queue, and its default of 500
/// holds 6 ms of unjoined packets at 1 Gb/s: less than a busy machine may keep a thread waiting.
const QUEUE_LENGTH: u32 = 4096;

/// The interface that leads to other nodes.
#[derive(Clone, Debug)]
pub struct Gateway {
    pub interface: String,
    /// MTU of the overlay, in bytes.
    pub mtu: u32,
    /// The range of this node's pods, whose first address is the node's.
    pub range: PodCidr,
    /// The ranges of Services. The node's own connections to them use its address towards pods, because replies to
    /// other addresses would not return through the overlay.
    pub services: DualStackRange,
}

impl Gateway {
    /// Configures the interface. Blocks for a short time.
    ///
    /// # Errors
    /// Names the step that the kernel refused.
    pub fn raise(&self) -> Result<(), InterfaceError> {
        self.configure(REPLACE)
    }

    /// Like [`Gateway::raise`], but leaves an existing route to Services, which may be that of another node on this machine.
    pub(crate) fn repair(&self) -> Result<(), InterfaceError> {
        self.configure(CREATE)
    }

    fn configure(&self, route_flags: u16) -> Result<(), InterfaceError> {
        let mut node = Netlink::open().context("open a netlink socket")?;
        let index = node.index_of(&self.interface).context("find the overlay's interface")?;

        node.set(index, LinkAttribute::Mtu(self.mtu))
            .context("set the overlay's MTU")?;
        node.set(index, LinkAttribute::TxQueueLen(QUEUE_LENGTH))
            .context("set the overlay's queue length")?;
        if self.range.ranges().is_dual() {
            ipv6::enable(&self.interface).context("enable IPv6 on the overlay's interface")?;
        }

        let own: Vec<IpAddr> = self.range.gateway().iter().collect();
        for address in &own {
            node.add_address(index, *address)
                .context("set the node's address towards pods")?;
        }
        node.set_up(index).context("set the overlay's interface up")?;

        for (services, address) in self.services.iter().zip(own) {
            match node.add_route(route_flags, index, services, address) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                result => result.context("set the route to Services")?,
            }
        }

        // Reject packets to addresses that no pod has. Otherwise they would be routed outside.
        for range in self.range.ranges().iter() {
            node.refuse_range(range)
                .context("make unused pod addresses unreachable")?;
        }

        let forwarding = format!("/proc/sys/net/ipv4/conf/{}/forwarding", self.interface);
        fs::write(forwarding, "1").context("enable forwarding on the overlay's interface")
    }

    /// Removes what remains when the interface is deleted. Blocks for a short time.
    pub fn clear(range: PodCidr) {
        // This fails if nothing remains.
        let forget = |mut node: Netlink| -> io::Result<()> {
            let each = range.ranges().iter().map(|range| node.forget_range(range));
            each.fold(Ok(()), io::Result::and)
        };
        let _ = Netlink::open().and_then(forget);
    }
}
