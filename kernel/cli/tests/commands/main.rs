//! Tests of `sampan`'s commands against a real control plane without a node.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod applying;
mod bad_input;
mod builtin_plugins;
mod certificates;
mod cluster_commands;
mod config_files;
mod custom_resources;
mod diffs;
mod draining;
mod failover;
mod field_commands;
mod image_builds;
mod kubernetes_manifests;
mod lifecycle;
mod long_lists;
mod lost_files;
mod node_lifecycle;
mod plugin_compiler;
mod problems;
mod read_commands;
mod replay;
mod repository_manifests;
mod several_contexts;
mod snapshots;
mod stored_data;
mod test_server;
mod write_commands;
mod writers;
