//! The agent's part of the ingress: which ports it has, the options of its routes, and its certificates. The proxy is in the
//! data plane.
mod annotated;
mod certificates;
pub mod options;
pub(crate) mod ports;
pub mod rows;
pub(crate) mod server;
#[cfg(test)]
mod table_tests;
