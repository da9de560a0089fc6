//! The node's side of the Container Storage Interface, as the kubelet has it.
//!
//! `registry` finds drivers by their sockets, and `driver` calls them. `publish` and `release` mount and unmount volumes for pods,
//! and `publication` records each such use, with its `calls`, before a driver hears of it. `expand` grows volumes, `upkeep` measures
//! them, and `report` tells the control plane of drivers and volumes. `docs/internals/storage.md` has the steps and the invariants.
mod calls;
mod driver;
mod effects;
mod error;
mod expand;
mod limit;
mod mounts;
mod node;
pub mod protocol;
mod publication;
mod publish;
mod registry;
mod release;
mod report;
mod requests;
mod run;
mod upkeep;

pub use error::CsiError;
pub(crate) use mounts::create_dir;
pub use node::{Csi, CsiConfig, Usage};
pub use publication::{PodIdentity, unmount_all};
pub use publish::{CsiVolumeSource, Published};
