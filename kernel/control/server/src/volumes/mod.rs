//! Persistent volumes: the gRPC `service` for their files, the `mover` between nodes, their `topology` for schedulers, and the
//! data of `deleted` ones.
pub mod deleted;
pub mod mover;
pub mod service;
pub mod topology;
