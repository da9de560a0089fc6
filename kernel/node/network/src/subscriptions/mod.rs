//! The watches of a node's network. They bring only the objects and fields that the node and the built-in plugins read,
//! unless another plugin asks for a whole resource.
//!
//! `resources` lists the fields, `peers` finds the pods of other nodes that concern this one, and `pods` joins their
//! watches. This module needs no plugin and no privilege, so one process can run it for thousands of nodes.
mod peers;
mod pods;
mod resources;
mod update;
mod watches;

pub use resources::{OF_BUILTIN_INGRESS, partial_resources};
pub use update::{Subscriber, Update};
pub use watches::Subscriptions;
