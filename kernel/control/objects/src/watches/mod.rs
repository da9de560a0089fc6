//! A server's watches. A change is matched, projected and encoded once, and wakes only the watches that it concerns.
//!
//! A *dispatcher* reads the changes of one resource, finds the *groups* of watches whose *filter* they pass, and puts them into
//! the *inbox* of each. The task of a watch checks its client's rights, and sends them on. Each node follows all Nodes
//! and EndpointSlices, so their watches take *turns*, and get the *difference* since their last one.
mod batch;
mod difference;
mod dispatcher;
mod filter;
mod groups;
mod hash;
mod inbox;
mod index;
mod item;
mod metrics;
mod open;
mod pages;
mod projection;
mod queue;
mod resumption;
mod shared_resumptions;
mod start;
#[cfg(test)]
mod tests;
mod turns;
mod watcher;

pub use open::Watches;
pub use watcher::Conversion;

/// Objects, sorted by key.
pub type Objects = Vec<(sampan_api::Key, std::sync::Arc<sampan_api::Object>)>;
