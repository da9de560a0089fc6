//! WebAssembly: policy plugins, which are pure functions without WASI that a thread calls.
//!
//! Schedulers, controllers and conversion are here. Another crate adds a world by implementing [`instance::World`], and
//! passes its [`Contract`] to the engine.
//!
//! Workloads run in the crate `sampan-wasm-host`. They share the compiler, the cache and the limits (`workload`).
#![cfg_attr(not(target_os = "linux"), allow(dead_code))] // The client has no cache, child process or precompiled code.
mod breaker;
mod cache;
mod call_timer;
mod code;
mod compiler;
mod contract;
pub mod controller;
pub mod conversion;
mod engine;
mod error;
mod figures;
mod inspect;
pub mod instance;
mod limiter;
mod linked;
mod log;
mod precompiled;
pub mod scheduler;
#[cfg(target_os = "linux")]
mod skeleton;
mod ticker;
mod trap;
#[cfg(target_os = "linux")]
pub mod workload;

pub use breaker::CircuitBreaker;
pub use code::digest_of;
pub use compiler::Compiler;
#[cfg(target_os = "linux")]
pub use compiler::child::run as compile_for_parent;
pub use contract::{Contract, Declaration, Description};
pub use engine::{Loaded, PluginEngine};
pub use error::{CallError, InvalidAnswer, LoadError, bounded};
pub use figures::Figures;
pub use inspect::Inspection;
pub use limiter::Limits;
pub use log::{LOGGING, LogLevel, LogLine, PluginLog};
pub use precompiled::Precompiled;
