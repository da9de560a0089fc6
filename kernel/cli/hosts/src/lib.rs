//! Several hosts on one machine, for throwaway clusters, the demo, tests and benchmarks: their network, the first process of
//! a host, and the search for what they leave behind.
pub mod init;
pub mod leftovers;
mod network;

pub use network::{Bridge, Namespace};
