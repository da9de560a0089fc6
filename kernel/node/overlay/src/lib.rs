//! The encrypted mesh between nodes.
//!
//! Each node has one UDP port and one TUN device. A packet that Linux routes into the device is sent to the peer that
//! has its destination, as a datagram of a QUIC connection with mutual TLS, and leaves that peer's device. `mesh` makes
//! all decisions and does no I/O; `driver` is the thread that does. `packet` segments large packets and joins small
//! ones.
//!
//! Only [`bind_socket`] and [`create_device`] need root. Their descriptors outlive an [`Overlay`] and its process.
mod driver;
mod mesh;
mod output;
mod overlay;
mod packet;
mod prefix_table;
pub mod ranges_as_text;
mod socket;
mod status;
mod tun;

pub use driver::OverlayEvent;
pub use mesh::{FULL_MESH_PEERS, Peer};
pub use overlay::{Config, LEAST_MTU, Overlay, OverlayError, bind_socket, create_device, device_mtu};
#[cfg(fuzzing)]
pub use packet::fuzz::packets;
pub use status::{Connected, Drops, PeerStatus, Reason, Traffic};
