//! Connections from servers to agents: direct, or through a tunnel that the agent opens, as from behind NAT.
//!
//! 1. Each agent follows the requests for tunnels, on the connection that it has to one of the servers.
//! 2. A server's [`Connector`] dials the agent. If that fails or is slow, it requests a tunnel through all servers
//!    ([`Tunnels`]).
//! 3. The agent connects to that server, and [carries](carry) bytes between it and the agent's own port.
//!
//! The server makes the same TLS handshake in a tunnel as on a direct connection, so neither end trusts the tunnel.
mod connector;
mod pipe;
mod tunnels;

pub use connector::Connector;
pub use pipe::{MAX_MESSAGE_BYTES, carry};
pub use tunnels::{Requests, Tunnels};
