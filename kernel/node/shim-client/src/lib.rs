//! Starts pods' shims, finds existing ones, and calls them.
//!
//! A shim is a separate process that holds a pod's namespaces and waits for its containers. It does not know the
//! cluster, and outlives the agent: see `sampan-shim`. Dormant pods share a keeper instead: see `sampan-keeper`.
pub mod checkpoint;
mod connection;
mod keeper;
mod keepers;
mod launch;
pub mod logs;
mod proc_net;
mod session;
mod shim_client;
mod template;

pub use connection::{CallError, ShimEvent};
pub use keeper::Keeper;
pub use keepers::Keepers;
pub use launch::{LaunchError, OUTDATED, alive, is_outdated, launch, launch_keeper};
pub use proc_net::{accepted_connections, read_proc_net};
pub use session::{Session, SessionControl, SessionEvents};
pub use shim_client::ShimClient;
pub use template::Template;
