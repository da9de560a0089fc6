//! The calls of node agents (`service`, `wake`, `image_sources`), and the calls of users that are forwarded to them (`runtime`).
pub mod image_sources;
pub mod runtime;
pub mod service;
mod wake;
