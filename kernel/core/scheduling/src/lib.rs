//! Scheduling: everything around the scheduler plugin, which only decides where pods go.
//!
//! `scheduling_loop` calls the plugin and commits its decisions. It reads pods with `pod_spec`, keeps the waiting ones in
//! `queue`, and the cluster as plugins receive it in `mirror`. `fallback` is the built-in scheduler, and `refusal` words why
//! a pod waits. [`recording`] is the file of a plugin's input and answers; [`replay`] runs plugins without a cluster.
mod classes;
mod fallback;
mod id_allocator;
mod mirror;
mod placement_error;
mod pod_spec;
mod queries;
mod queue;
pub mod recording;
mod refusal;
pub mod replay;
mod scheduling_loop;
mod symbols;

pub use pod_spec::limit_warning;
pub use queries::{QueryRouter, Recorded};
pub use scheduling_loop::SchedulingLoop;
