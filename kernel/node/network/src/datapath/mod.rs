//! The node's datapath in the kernel: turns the entries of `network` plugins into one nf_tables table and a few routes.
//!
//! Services and endpoints are map elements, not rules. So a change costs what it changes, however many Services there
//! are. A connection to a Service is looked up in the map `inside` or `outside`, depending on where it comes from. The
//! value is the number of a *shape*: a number of places for backends, with or without session affinity. The shape's
//! chain draws a place at random and finds its backend in the map `places`. The maps contain numbers instead of jumps,
//! because the kernel checks all jumps of a table again when one is added.
//!
//! [`KernelDatapath`] is the entry point. `state` holds the wanted state and computes differences (`frontends`,
//! `policies`, `pods`); `layout`, `rules`, `enforcing`, `silent` and `service_chains` define the table; `nft` accesses
//! nf_tables, `routes`, `forwarding` and `connections` the rest of the kernel.
//!
//! Invariants:
//! - a change is one transaction; if it is refused, the previous state remains;
//! - a connection to a socket that the cluster itself listens on is never redirected, whatever is wanted (`listeners`);
//! - a packet sees the table before or after a change; one in between is dropped, and must be retransmitted;
//! - established connections keep their backend, unless it is lost with its node; unanswered connections to a removed
//!   backend, and UDP flows, get a new one;
//! - the table is found by its name and the routes by their protocol number, so the next start replaces whatever a
//!   crash has left.
mod changes;
mod connections;
mod conntrack;
mod enforcing;
mod error;
mod forwarding;
mod further;
mod guard;
mod half_closed;
mod holding;
mod intervals;
mod kernel;
mod layout;
mod listeners;
mod masquerade;
mod nft;
mod places;
mod pods;
mod policies;
mod proxy;
mod registers;
mod replacement;
mod routes;
mod rules;
mod service_chains;
mod services;
mod settings;
mod silent;
mod state;
mod tracking_size;

pub use connections::LostBackend;
pub use error::DatapathError;
pub use guard::create_guard;
pub(crate) use holding::HoldingTable;
pub use kernel::{ChangeResult, KernelDatapath};
pub use listeners::Listener;
pub use masquerade::Masquerade;
pub(crate) use nft::{DroppingChain, PacketQueue, dropping_chains};
pub use pods::PodLink;
pub(crate) use policies::{MOST_RULES, kernel_rules};
pub use settings::Settings;

/// Checks that the kernel has nf_tables, and that this process may use it.
///
/// # Errors
/// What is missing, and how to fix it.
pub fn available() -> Result<(), DatapathError> {
    let mut socket = nft::Socket::open().map_err(DatapathError::of_nftables)?;
    socket.generation().map(drop).map_err(DatapathError::of_nftables)
}
