//! Tests of whole clusters: `sampan up` as a process with a node that runs real pods, images and components of other
//! tools, and failures of a machine.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod addresses;
mod applications;
mod autoscaling;
mod cluster;
mod crashes;
mod csi_calls;
#[path = "../multi_node/csi_driver.rs"]
mod csi_driver;
mod dashboard;
mod database;
mod debian_images;
mod drivers;
mod forwarding;
mod full_disk;
mod host_network;
mod http_applications;
mod inherited;
mod installing;
mod leftovers;
mod listening;
mod log_shipping;
mod logs;
mod manifests;
#[allow(dead_code)] // These tests need only one host.
#[path = "../multi_node/network.rs"]
mod network;
mod nginx;
mod pod_lifecycle;
mod proxies;
mod registry;
mod resources;
mod restarts;
mod rootless;
mod scale_to_zero;
mod sessions;
mod stored_volumes;
#[path = "../../../core/sandbox/tests/support/mod.rs"]
mod support;
mod systemd;
#[path = "../commands/test_server.rs"]
mod test_server;
mod toolchains;
mod tools;
mod volume_files;
mod volumes;
mod wasm_fields;
mod wasm_pods;
mod workloads;
mod wrong_clock;
