//! WebAssembly: policy plugins, which are pure functions without WASI that a thread calls.
//!
//! Workloads run in the crate `sampan-wasm`. They share the compiler, the cache and the limits (`workload`).
pub mod admission;
mod breaker;
mod cache;
mod call_timer;
mod compiler;
pub mod controller;
pub mod conversion;
mod engine;
mod error;
mod figures;
pub mod ingress;
mod inspect;
mod instance;
pub mod ipam;
mod limiter;
mod log;
pub mod network;
mod node_plugin;
mod precompiled;
pub mod scheduler;
pub mod storage;
pub mod tables;
mod ticker;
mod trap;
pub mod workload;

pub use breaker::CircuitBreaker;
pub use cache::digest_of;
pub use compiler::{Compiler, compile_for_parent};
pub use engine::{Limits, Loaded, PluginEngine};
pub use error::{CallError, InvalidAnswer, LoadError};
pub use figures::Figures;
pub use inspect::{Description, Inspection};
pub use log::{LogLevel, LogLine, PluginLog};
pub use precompiled::Precompiled;
