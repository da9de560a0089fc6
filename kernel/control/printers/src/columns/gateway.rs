//! Columns of the kinds that configure the Kubernetes API: APIServices, and those of flow control.
use super::{AGE, Column, NAME, or_else, or_none, standard};
use crate::json::{at, condition, plain, text};
use serde_json::Value;

pub static API_SERVICES: &[Column] = &[
    NAME,
    standard("SERVICE", |o, _| match text(o, "/spec/service/name") {
        "" => "Local".to_owned(),
        name => format!("{}/{name}", text(o, "/spec/service/namespace")),
    }),
    standard("AVAILABLE", |o, _| {
        let available = condition(o, "Available");
        match (text(available, "/status"), text(available, "/reason")) {
            (status @ ("" | "True"), _) | (status, "") => or_else(status, "Unknown"),
            (status, reason) => format!("{status} ({reason})"),
        }
    }),
    AGE,
];

pub static FLOW_SCHEMAS: &[Column] = &[
    NAME,
    standard("PRIORITYLEVEL", |o, _| cell(o, "/spec/priorityLevelConfiguration/name")),
    standard("MATCHINGPRECEDENCE", |o, _| cell(o, "/spec/matchingPrecedence")),
    standard("DISTINGUISHERMETHOD", |o, _| cell(o, "/spec/distinguisherMethod/type")),
    AGE,
    standard("MISSINGPL", |o, _| {
        or_else(text(condition(o, "Dangling"), "/status"), "?")
    }),
];

pub static PRIORITY_LEVELS: &[Column] = &[
    NAME,
    standard("TYPE", |o, _| cell(o, "/spec/type")),
    standard("NOMINALCONCURRENCYSHARES", |o, _| {
        cell(o, "/spec/limited/nominalConcurrencyShares")
    }),
    standard("QUEUES", |o, _| queuing(o, "/queues")),
    standard("HANDSIZE", |o, _| queuing(o, "/handSize")),
    standard("QUEUELENGTHLIMIT", |o, _| queuing(o, "/queueLengthLimit")),
    AGE,
];

fn cell(object: &Value, pointer: &str) -> String {
    or_none(&plain(at(object, pointer)))
}

fn queuing(level: &Value, pointer: &str) -> String {
    cell(at(level, "/spec/limited/limitResponse/queuing"), pointer)
}
