//! The data plane of a node: the overlay, the DNS server and the ingress, in processes that outlive the agent. It holds
//! tables and sockets, and decides nothing.
//!
//! ```text
//! agent ──rows──▶ supervisor (root; keeps the rows) ──rows──▶ worker (no privileges; serves)
//! ```
//!
//! The agent opens the sockets, and writes them and all else as rows of [`tables`] through a [`DataPlane`]. The
//! [`supervisor`] keeps the rows without reading them, and forks a `worker` that has them, again whenever one ends.
//! `frame` is the protocol between the three.
pub mod announcer;
mod avoided;
mod client;
mod counters;
pub mod dns;
mod failures;
mod frame;
pub mod held;
pub mod ingress;
mod join;
pub mod node_sockets;
mod ports;
mod process;
mod report;
mod reporter;
mod rows;
pub mod signals;
pub mod sockets;
pub mod supervisor;
pub mod tables;
mod worker;

pub use avoided::{AvoidedAddresses, Reachability};
pub use client::{DataPlane, Program, Status, is_running, stop};
pub use failures::{LastingFailure, Subject};
pub use join::join;
pub use report::{Event, OverlayStatus};
pub use rows::{Changes, Entry, Table};
