//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.

#[rustfmt::skip]
mod pod;
pub use pod::*;

#[rustfmt::skip]
mod persistent_volume_claim_volume_source;
pub use persistent_volume_claim_volume_source::*;

#[rustfmt::skip]
mod deployment;
pub use deployment::*;

#[rustfmt::skip]
mod replica_set;
pub use replica_set::*;

#[rustfmt::skip]
mod replication_controller;
pub use replication_controller::*;

#[rustfmt::skip]
mod stateful_set;
pub use stateful_set::*;

#[rustfmt::skip]
mod daemon_set;
pub use daemon_set::*;

#[rustfmt::skip]
mod controller_revision;
pub use controller_revision::*;

#[rustfmt::skip]
mod pod_template;
pub use pod_template::*;

#[rustfmt::skip]
mod job;
pub use job::*;

#[rustfmt::skip]
mod cron_job;
pub use cron_job::*;

#[rustfmt::skip]
mod horizontal_pod_autoscaler;
pub use horizontal_pod_autoscaler::*;

#[rustfmt::skip]
mod pod_metrics;
pub use pod_metrics::*;

#[rustfmt::skip]
mod service;
pub use service::*;

#[rustfmt::skip]
mod endpoint_slice;
pub use endpoint_slice::*;

#[rustfmt::skip]
mod service_cidr;
pub use service_cidr::*;

#[rustfmt::skip]
mod network_policy;
pub use network_policy::*;

#[rustfmt::skip]
mod ingress;
pub use ingress::*;

#[rustfmt::skip]
mod node;
pub use node::*;

#[rustfmt::skip]
mod namespace;
pub use namespace::*;

#[rustfmt::skip]
mod config_map;
pub use config_map::*;

#[rustfmt::skip]
mod secret;
pub use secret::*;

#[rustfmt::skip]
mod token_request;
pub use token_request::*;

#[rustfmt::skip]
mod lease;
pub use lease::*;

#[rustfmt::skip]
mod event;
pub use event::*;

#[rustfmt::skip]
mod limit_range;
pub use limit_range::*;

#[rustfmt::skip]
mod resource_quota;
pub use resource_quota::*;

#[rustfmt::skip]
mod role;
pub use role::*;

#[rustfmt::skip]
mod token_review;
pub use token_review::*;

#[rustfmt::skip]
mod certificate_signing_request;
pub use certificate_signing_request::*;

#[rustfmt::skip]
mod custom_resource_definition;
pub use custom_resource_definition::*;

#[rustfmt::skip]
mod api_service;
pub use api_service::*;

#[rustfmt::skip]
mod flow_schema;
pub use flow_schema::*;

#[rustfmt::skip]
mod validating_webhook_configuration;
pub use validating_webhook_configuration::*;

#[rustfmt::skip]
mod pod_security_configuration;
pub use pod_security_configuration::*;

#[rustfmt::skip]
mod validating_admission_policy;
pub use validating_admission_policy::*;

#[rustfmt::skip]
mod network_configuration;
pub use network_configuration::*;

#[rustfmt::skip]
mod eviction_configuration;
pub use eviction_configuration::*;

#[rustfmt::skip]
mod acme_configuration;
pub use acme_configuration::*;

#[rustfmt::skip]
mod plugin;
pub use plugin::*;

#[rustfmt::skip]
mod member;
pub use member::*;

#[rustfmt::skip]
mod revocation;
pub use revocation::*;

#[rustfmt::skip]
mod maintenance;
pub use maintenance::*;

#[rustfmt::skip]
mod runtime_class;
pub use runtime_class::*;

#[rustfmt::skip]
mod priority_class;
pub use priority_class::*;

#[rustfmt::skip]
mod pod_disruption_budget;
pub use pod_disruption_budget::*;

#[rustfmt::skip]
mod pod_group;
pub use pod_group::*;

#[rustfmt::skip]
mod persistent_volume;
pub use persistent_volume::*;

#[rustfmt::skip]
mod persistent_volume_claim;
pub use persistent_volume_claim::*;

#[rustfmt::skip]
mod storage_class;
pub use storage_class::*;

#[rustfmt::skip]
mod volume_snapshot;
pub use volume_snapshot::*;

#[rustfmt::skip]
mod csi_driver;
pub use csi_driver::*;

#[rustfmt::skip]
mod device_class;
pub use device_class::*;

#[rustfmt::skip]
mod local_object_reference;
pub use local_object_reference::*;
