//! Write Sampan policies in a few lines of Rust.
//!
//! A policy implements the trait of its world: a scheduler filters and scores nodes, a controller turns a key and a
//! snapshot into a plan, and so on. The SDK implements the rest of the contract in `wit/`. Policies can be tested
//! natively, without a cluster; see [`testing`]. Each world is a feature of the crate, and all are on by default.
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
//!
//! # Views
//! Objects are JSON. Read those of built-in kinds through the [`views`], so that a misspelt field does not compile.
//!
//! ```
//! use sampan_sdk::{serde_json::json, views::Pod};
//!
//! let json = json!({"spec": {"nodeName": "a"}});
//! assert_eq!(Pod::new(&json).spec().node_name(), "a");
//! ```
#[cfg(feature = "admission")]
pub mod admission;
mod config;
#[cfg(feature = "controller")]
pub mod controller;
#[cfg(feature = "conversion")]
pub mod conversion;
#[cfg(feature = "admission")]
mod document;
#[cfg(feature = "ingress")]
pub mod ingress_02;
#[cfg(feature = "ipam")]
pub mod ipam;
mod json;
mod lifecycle;
pub mod log;
#[cfg(feature = "network")]
pub mod network;
#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
pub mod panic_hook;
#[cfg(feature = "network")]
pub mod planning;
#[cfg(feature = "scheduler")]
pub mod scheduler;
#[cfg(feature = "storage")]
pub mod storage;
pub mod testing;
pub mod time;
#[cfg(feature = "network")]
mod watched;

pub use config::check_keys;
pub use json::items;
pub use object_views as views;
pub use object_views::metadata_of;
pub use pod_model;
pub use serde_json::{self, Value};
