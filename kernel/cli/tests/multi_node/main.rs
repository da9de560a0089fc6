//! Tests of several servers and nodes: `sampan` processes on hosts of their own that are killed, stopped, isolated and
//! given bad disks, while clients write and record each answer.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod address_change;
mod capture;
mod clock_skew;
mod cluster_status;
mod csi_driver;
mod csi_volumes;
mod disk_faults;
mod dns_resolvers;
mod dual_stack;
mod endpoint_churn;
mod fault_schedule;
mod federation;
mod group;
mod ingress_filters;
mod join_refusals;
mod leader_partition;
#[path = "../single_node/leftovers.rs"]
mod leftovers;
mod linearizability;
mod load;
mod monitoring;
mod network;
mod network_failover;
mod network_leftovers;
mod network_recipes;
mod network_restarts;
mod nodes;
mod plugin_swap;
mod pod_connectivity;
mod restore;
mod rolling_update;
mod rolling_upgrade;
mod server_crashes;
mod server_isolation;
mod server_startup;
mod sessions;
mod shared_volumes;
mod stalled_disk;
mod steady_clients;
#[path = "../single_node/tools.rs"]
mod tools;
mod volume_moves;
mod volume_trial;
