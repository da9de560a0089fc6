//! The listener, and the gRPC services that are not in `sampan-objects`. Each service is a struct with what it needs;
//! `server/services.rs` creates them.
pub(crate) mod aggregation;
pub(crate) mod certificates;
pub(crate) mod cluster;
mod connections;
mod disk_usage;
pub(crate) mod image_sources;
pub(crate) mod join;
pub(crate) mod keys;
mod listener;
pub(crate) mod membership;
pub(crate) mod nodes;
pub(crate) mod plugins;
mod removed;
pub(crate) mod runtime;
mod scrape;
mod server_clocks;
mod snapshot;
pub(crate) mod status;
mod trace;
pub(crate) mod tunnels;
pub(crate) mod volumes;
mod wake;

pub use listener::{LocalService, RunningServer};
pub(crate) use listener::{Services, serve};
pub(crate) use removed::serve_unavailable;
pub use sampan_objects::NodeLiveness;
pub(crate) use server_clocks::keep_time;

pub(crate) use join::spec_of;
use sampan_auth::authentication::caller;
use sampan_objects::RpcResult;
