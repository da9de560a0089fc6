//! The built-in kinds. Each has a folder with its schema, defaults, validation, admission and columns.
//!
//! A kind's folder exports a `Strategy`, and `table.rs` lists them. [`validate`] and [`admission`] call the strategy of a write on
//! a [`Document`], which is parsed once. `docs/internals/extending.md` shows how to add a kind.
mod address_ranges;
pub mod admission;
pub mod agent_level;
pub mod annotations;
mod causes;
pub mod client_rules;
mod constraints;
mod default_class;
mod document;
mod formats;
pub mod go_types;
mod names;
pub mod nginx_settings;
pub mod owners;
pub mod schema;
mod singleton;
mod strategy;
mod table;
#[cfg(test)]
mod testing;
mod type_table;
pub mod validate;
#[cfg(test)]
mod view_generator;
pub mod volume;
mod workload;

mod acme;
mod admission_policy;
mod api_service;
pub mod certificate_signing_request;
mod cluster;
mod config_map;
mod controller_revision;
mod cron_job;
mod csi;
mod custom_resource_definition;
mod daemon_set;
mod deployment;
mod device;
mod endpoints;
pub mod event;
pub mod eviction_configuration;
mod flow_control;
pub mod horizontal_pod_autoscaler;
mod ingress;
mod job;
mod lease;
mod limit_range;
mod maintenance;
mod metrics;
pub mod namespace;
pub mod network_configuration;
mod network_policy;
pub mod node;
pub mod persistent_volume;
mod persistent_volume_claim;
pub mod plugin;
pub mod pod;
mod pod_disruption_budget;
mod pod_group;
pub mod pod_security;
mod pod_template;
pub mod priority_class;
mod replica_set;
mod replication_controller;
mod resource_quota;
mod review;
mod revocation;
mod role;
mod runtime_class;
mod secret;
pub mod service;
mod service_account;
pub mod service_cidr;
mod stateful_set;
pub mod storage_class;
mod volume_snapshot;
mod webhook_configuration;

pub use document::{Document, check_depth};
pub use ingress::{
    hosts::{all_claims, stored_claims},
    owned_hosts::outdated_host_records,
};
pub use names::{is_label_text, is_qualified_name};
pub use strategy::{Request, Strategy};
pub use table::{column_fields, columns, of_resource as strategy_of};

use causes::Causes;
use sampan_api::json::FieldValue;
