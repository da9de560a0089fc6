//! What the servers report of themselves: the gRPC service `Cluster`, their status, their metrics and their clocks.
mod disk_usage;
mod scrape;
pub mod server_clocks;
pub mod servers;
pub mod service;
