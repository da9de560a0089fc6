//! Write Sampan policies in a few lines of Rust.
//!
//! A policy implements the trait of its world: a scheduler filters and scores nodes, a controller turns a key and a
//! snapshot into a plan, and so on. The SDK implements the rest of the contract in `wit/`. Policies can be tested
//! natively, without a cluster; see [`testing`].
//!
//! ```
//! use sampan_sdk::scheduler::{Description, Node, Pod, Scheduler, description};
//!
//! /// Prefers the node with the lowest number.
//! #[derive(Default)]
//! struct First;
//!
//! impl Scheduler for First {
//!     fn describe() -> Description {
//!         description("first", env!("CARGO_PKG_VERSION"), "The first node that fits.")
//!     }
//!     fn score(&self, _pod: &Pod<'_>, node: &Node<'_>) -> i64 {
//!         -i64::from(node.id())
//!     }
//! }
//!
//! sampan_sdk::export_scheduler!(First);
//!
//! use sampan_sdk::testing::{cluster, node, pod};
//! assert_eq!(cluster::<First>([node("a"), node("b")]).place(&pod()).unwrap(), "a");
//! ```
pub mod admission;
mod config;
pub mod controller;
pub mod conversion;
mod document;
mod index;
pub mod ingress;
pub mod ipam;
pub mod network;
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub mod panic_hook;
pub mod planning;
pub mod scheduler;
pub mod scheduler_01;
pub mod storage;
pub mod testing;
pub mod time;

pub use config::check_keys;
pub use pod_model;
pub use serde_json;
pub use serde_json::Value;
