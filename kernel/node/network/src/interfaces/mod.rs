//! The network of pods: addresses and a veth pair for each.
//!
//! There is no bridge. Each pod has a veth pair: `eth0` inside, `sp…` on the node, with a route to the pod's addresses.
//! Inside, the default route leads to a gateway that is in no network and has a static neighbour entry, so a pod never
//! waits for ARP. Dormant pods share a pair (`shared`). Without root there are no interfaces, and
//! pods use addresses of the loopback.
mod address;
mod bandwidth;
mod error;
mod gateway;
mod ipv6;
mod namespace;
mod overlap;
mod restore;
mod shared;
mod veth;

pub use address::{AddressPool, AddressPoolExhausted, Addresses, PodCidr, UnusableAddress};
pub use bandwidth::{Bandwidth, InvalidBandwidth};
pub use error::InterfaceError;
pub use gateway::Gateway;
pub(crate) use ipv6::own_address;
pub use ipv6::{NoIpv6, available as has_ipv6, beside};
pub use namespace::create_namespace;
pub use overlap::{OverlapError, check_overlap as check_host_overlap, check_service_range};
pub(crate) use restore::restore;
pub use shared::SharedVethPair;
pub(crate) use veth::interface_name;
pub(crate) use veth::{OVERLAY_PREFIX, POD_PREFIX};
pub use veth::{VethPair, mtu, owned_name, pod_prefix, sweep};
