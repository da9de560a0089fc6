//! FlowSchemas and PriorityLevelConfigurations. The crate `sampan-objects` validates and applies them.
use crate::Strategy;
use sampan_api::views::{
    FlowSchema, FlowSchemaCondition, FlowSchemaSpec, LimitedPriorityLevelConfiguration, PriorityLevelConfiguration,
    QueuingConfiguration,
};
use sampan_printers::{
    columns::{AGE, NAME, or_else, or_none, standard},
    json::{condition, plain},
};
use serde_json::Value;

pub(crate) const FLOW_SCHEMA: Strategy = Strategy {
    kinds: &["FlowSchema"],
    columns: &[
        NAME,
        standard("PRIORITYLEVEL", |o, _| {
            or_none(FlowSchema::new(o).spec().priority_level_configuration().name())
        }),
        standard("MATCHINGPRECEDENCE", |o, _| {
            cell(&o[FlowSchema::SPEC][FlowSchemaSpec::MATCHING_PRECEDENCE])
        }),
        standard("DISTINGUISHERMETHOD", |o, _| {
            or_none(FlowSchema::new(o).spec().distinguisher_method().type_())
        }),
        AGE,
        standard("MISSINGPL", |o, _| {
            or_else(FlowSchemaCondition::new(condition(o, "Dangling")).status(), "?")
        }),
    ],
    ..Strategy::DEFAULT
};

pub(crate) const PRIORITY_LEVEL: Strategy = Strategy {
    kinds: &["PriorityLevelConfiguration"],
    columns: &[
        NAME,
        standard("TYPE", |o, _| {
            or_none(PriorityLevelConfiguration::new(o).spec().type_())
        }),
        standard("NOMINALCONCURRENCYSHARES", |o, _| {
            cell(&limited(o).json()[LimitedPriorityLevelConfiguration::NOMINAL_CONCURRENCY_SHARES])
        }),
        standard("QUEUES", |o, _| queuing(o, QueuingConfiguration::QUEUES.name)),
        standard("HANDSIZE", |o, _| queuing(o, QueuingConfiguration::HAND_SIZE.name)),
        standard("QUEUELENGTHLIMIT", |o, _| {
            queuing(o, QueuingConfiguration::QUEUE_LENGTH_LIMIT.name)
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// Shows `<none>` for an absent number, where a view would have its default.
fn cell(value: &Value) -> String {
    or_none(&plain(value))
}

fn queuing(level: &Value, field: &str) -> String {
    cell(&limited(level).limit_response().queuing().json()[field])
}

fn limited(level: &Value) -> LimitedPriorityLevelConfiguration<'_> {
    PriorityLevelConfiguration::new(level).spec().limited()
}
