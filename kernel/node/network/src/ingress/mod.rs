//! The agent's part of the ingress: its ports and sockets, the rows of its routes, and the data of the Secrets that these name.
//! The proxy is in the data plane.
mod credentials;
pub(crate) mod gateway_sockets;
pub(crate) mod ports;
pub(crate) mod routes;
pub(crate) mod server;
mod sources;
