//! The plugins of a server. The gRPC `service` loads them, from the client or a `source`, and `builtins` installs those in the
//! binary. The `supervisor` runs them, and `controller_api` answers their reads and admits their plans.
pub mod builtins;
pub mod controller_api;
pub mod service;
pub mod source;
pub mod supervisor;
