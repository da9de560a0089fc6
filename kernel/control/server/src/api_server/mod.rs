//! The server's port: accepts connections, and routes each call to its gRPC service. A service is a struct with what it
//! needs, in the folder of its subject; `server/services.rs` creates them.
mod connections;
mod listener;
pub(crate) mod transport_threads;

pub use listener::{LocalService, RunningServer};
pub(crate) use listener::{Services, serve};
pub use sampan_objects::NodeLiveness;
