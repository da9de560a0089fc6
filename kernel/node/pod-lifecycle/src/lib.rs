//! The rules by which a node runs a pod. This crate starts no task and calls no shim or server: the agent does.
//!
//! [`reconcile`] decides and does no I/O: desired state, actual state and the time go in, actions come out. [`pod`]
//! evaluates pod specs, and [`pressure`] says when the node is short of a resource.
pub mod host;
pub mod pod;
pub mod pressure;
pub mod reconcile;
pub mod shutdown;
