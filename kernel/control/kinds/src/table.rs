//! The strategies of all built-in kinds.
use crate::{
    Strategy,
    strategy::{Defaulter, TypeRule},
    type_table::Scope,
};
use sampan_api::{KindInfo, kinds};
use sampan_printers::columns::{Column, Fields};

/// A test checks that each kind of `sampan_api::kinds` has exactly one.
pub static STRATEGIES: &[&Strategy] = &[
    &crate::pod::POD,
    &crate::deployment::DEPLOYMENT,
    &crate::replica_set::REPLICA_SET,
    &crate::replication_controller::REPLICATION_CONTROLLER,
    &crate::stateful_set::STATEFUL_SET,
    &crate::daemon_set::DAEMON_SET,
    &crate::controller_revision::CONTROLLER_REVISION,
    &crate::pod_template::POD_TEMPLATE,
    &crate::job::JOB,
    &crate::cron_job::CRON_JOB,
    &crate::horizontal_pod_autoscaler::AUTOSCALER,
    &crate::metrics::METRICS,
    &crate::service::SERVICE,
    &crate::endpoints::ENDPOINTS,
    &crate::endpoints::ENDPOINT_SLICE,
    &crate::service_cidr::SERVICE_CIDR,
    &crate::service_cidr::IP_ADDRESS,
    &crate::network_policy::NETWORK_POLICY,
    &crate::ingress::INGRESS,
    &crate::ingress::INGRESS_CLASS,
    &crate::node::NODE,
    &crate::namespace::NAMESPACE,
    &crate::config_map::CONFIG_MAP,
    &crate::secret::SECRET,
    &crate::service_account::SERVICE_ACCOUNT,
    &crate::lease::LEASE,
    &crate::event::EVENT,
    &crate::limit_range::LIMIT_RANGE,
    &crate::resource_quota::RESOURCE_QUOTA,
    &crate::role::ROLE,
    &crate::role::ROLE_BINDING,
    &crate::review::REVIEW,
    &crate::certificate_signing_request::SIGNING_REQUEST,
    &crate::custom_resource_definition::DEFINITION,
    &crate::api_service::API_SERVICE,
    &crate::flow_control::FLOW_SCHEMA,
    &crate::flow_control::PRIORITY_LEVEL,
    &crate::webhook_configuration::WEBHOOK_CONFIGURATION,
    &crate::pod_security::CONFIGURATION,
    &crate::admission_policy::MUTATING_POLICY,
    &crate::admission_policy::VALIDATING_POLICY,
    &crate::admission_policy::POLICY_BINDING,
    &crate::network_configuration::CONFIGURATION,
    &crate::eviction_configuration::CONFIGURATION,
    &crate::acme::CONFIGURATION,
    &crate::acme::CERTIFICATE,
    &crate::plugin::PLUGIN,
    &crate::cluster::CLUSTER,
    &crate::revocation::REVOCATION,
    &crate::maintenance::MAINTENANCE,
    &crate::runtime_class::RUNTIME_CLASS,
    &crate::priority_class::PRIORITY_CLASS,
    &crate::pod_disruption_budget::DISRUPTION_BUDGET,
    &crate::pod_group::POD_GROUP,
    &crate::persistent_volume::VOLUME,
    &crate::persistent_volume_claim::CLAIM,
    &crate::storage_class::STORAGE_CLASS,
    &crate::storage_class::ATTRIBUTES_CLASS,
    &crate::volume_snapshot::SNAPSHOT,
    &crate::csi::DRIVER,
    &crate::csi::NODE,
    &crate::csi::CAPACITY,
    &crate::csi::ATTACHMENT,
    &crate::device::CLASS,
    &crate::device::CLAIM,
    &crate::device::CLAIM_TEMPLATE,
    &crate::device::SLICE,
];

/// Returns the strategy of a kind, such as `Pod`; the default one for an unknown name.
pub fn of(kind: &str) -> &'static Strategy {
    let found = STRATEGIES.iter().find(|strategy| strategy.kinds.contains(&kind));
    found.copied().unwrap_or(&Strategy::DEFAULT)
}

/// Returns the strategy of a resource, such as `pods`; the default one for a custom resource.
pub fn of_resource(resource: &str) -> &'static Strategy {
    of(kinds::of_resource(resource).map_or("", |kind| kind.kind))
}

pub fn defaulters() -> impl Iterator<Item = &'static (&'static str, Defaulter)> {
    STRATEGIES.iter().flat_map(|strategy| strategy.defaults)
}

/// Returns the rules between fields that all kinds have, by the name of their type.
pub fn type_rules() -> impl Iterator<Item = &'static (&'static str, Scope, TypeRule)> {
    STRATEGIES.iter().flat_map(|strategy| strategy.type_rules)
}

/// Returns the columns of a kind, with or without those of `-o wide`.
pub fn columns(kind: &KindInfo, wide: bool) -> impl Iterator<Item = &'static Column> + use<> {
    of(kind.kind).columns.iter().filter(move |column| wide || !column.wide)
}

/// Returns the fields that the columns of a kind read.
pub fn column_fields(kind: &KindInfo) -> Fields {
    of(kind.kind).column_fields
}
