//! The gRPC service `Cluster`, with the status, the metrics and the clocks of the servers.
mod disk_usage;
mod scrape;
pub mod server_clocks;
pub mod servers;
pub mod service;
