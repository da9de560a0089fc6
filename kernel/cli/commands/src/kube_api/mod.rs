//! Talks to Kubernetes' REST API of clusters that need not be Sampan's: the members of a federation, and the source of an import.
pub mod kubeconfig;
pub mod proxy;
pub mod rest;

pub use kubeconfig::read_kubeconfig;
pub use rest::{Client, Endpoint};
