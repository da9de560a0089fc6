//! Persistent volumes: the gRPC `service` for their files, the `mover` between nodes, and their `topology` for schedulers.
pub mod mover;
pub mod service;
pub mod topology;
