//! Tests of the agent with a real kernel, real shims and images, and a fake control plane.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.
mod admitting;
mod certificates;
mod control_plane;
mod deletion;
mod devices;
mod ending;
mod heartbeats;
mod holds;
mod image_records;
mod network_namespace;
mod networking;
mod pinning;
mod pressure;
mod readiness;
mod reboots;
mod renewing;
mod restarts;
mod running;
mod secrets;
mod serving;
mod shutdowns;
mod support;
mod traces;
mod volumes;
mod weights;
