//! Tests of the shim as the agent uses it, with real pods of busybox in namespaces and cgroups.
//!
//! Needs root and `busybox` (Debian: busybox-static). Tests print a message and pass where one is missing.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a panic is the test failing

mod basics;
mod confinement;
mod exec;
mod hooks;
mod inherited;
mod latency;
mod lifecycle;
mod limits;
mod logs;
mod mounts;
mod sharing;
mod test_pod;
mod users;
