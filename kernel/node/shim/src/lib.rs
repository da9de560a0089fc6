//! The shim: a small process per pod that outlives the agent. It holds the pod's namespaces, starts the containers,
//! waits for them, and writes their logs.
//!
//! The agent uses [`protocol`], [`client`], and the functions for cgroups; the binary `sampan-shim` only
//! calls [`pod::run`]. The process must stay single-threaded, because it forks and runs ordinary Rust in the child, so
//! nothing here may start a thread. The shims of Wasm pods are forked from a [`template`] instead, and run the same code.
//! Other crates reach a fork only through an `unsafe` function, whose caller guarantees the one thread. The private
//! functions that start containers, commands and hooks rely on that.
//!
//! # Framing
//! `DIR/shim.sock` is a stream socket that carries one JSON value per line, at most [`protocol::MAX_LINE`] bytes long.
//! The client sends [`protocol::Call`]s and the shim answers with [`protocol::Message`]s: one reply per call, in the
//! order of completion and matched by `id`, and events in between after the client has sent `watch`.
//! A connection can instead carry one session: see [`protocol::SessionRequest`].
//!
//! # Files in `DIR`
//! `pod.json` (from the agent), `shim.json` (the shim's process: [`protocol::ShimInfo`]), `shim.sock`, `shim.log` (the
//! shim's errors), and for each container `<name>/exit.json` ([`protocol::ContainerState`]) once it has ended.

mod cgroup;
pub mod client;
mod container;
mod container_log;
pub mod descriptors;
mod detached_mount;
mod device;
mod error;
mod files;
mod hooks;
pub mod id_ranges;
pub mod inherited;
mod linked_program;
mod net;
pub mod parts;
mod paths;
pub mod pod;
mod privileges;
mod process;
pub mod protocol;
mod rootfs;
mod seccomp;
mod server;
mod sys;
pub mod template;
mod termination;
mod title;
mod user_namespace;

pub use cgroup::{
    ControllerState, DEFAULT_PERIOD as DEFAULT_CPU_PERIOD, DiskTraffic, Meter as CgroupMeter, RuntimeCgroup,
    Throttling, Usage as CgroupUsage, can_limit_swap, controllers as cgroup_controllers, delegate as delegate_cgroups,
    limit_pod as limit_pod_cgroup, resize as resize_cgroup, set_quota as set_cgroup_quota,
    set_weight as set_cgroup_weight, sweep as sweep_cgroups,
};
pub use client::{Client, ClientError, Launched, launch};
pub use files::read_exit;
pub use linked_program::Main;
pub use privileges::{CAPABILITIES, DEFAULT_CAPABILITIES};
pub use protocol::*;
pub use seccomp::{Filter as SeccompFilter, ProfileError as SeccompProfileError};
pub use user_namespace::has_user_namespaces;
