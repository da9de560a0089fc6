//! Columns of the kinds that configure the Kubernetes API: APIServices, and those of flow control.
use super::{AGE, Column, NAME, or_else, or_none, plainly};
use crate::json::{at, condition, plain, text};
use serde_json::Value;

pub static API_SERVICES: &[Column] = &[
    NAME,
    plainly("SERVICE", |o, _| match text(o, "/spec/service/name") {
        "" => "Local".to_owned(),
        name => format!("{}/{name}", text(o, "/spec/service/namespace")),
    }),
    plainly("AVAILABLE", |o, _| {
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
    plainly("PRIORITYLEVEL", |o, _| cell(o, "/spec/priorityLevelConfiguration/name")),
    plainly("MATCHINGPRECEDENCE", |o, _| cell(o, "/spec/matchingPrecedence")),
    plainly("DISTINGUISHERMETHOD", |o, _| cell(o, "/spec/distinguisherMethod/type")),
    AGE,
    plainly("MISSINGPL", |o, _| {
        or_else(text(condition(o, "Dangling"), "/status"), "?")
    }),
];

pub static PRIORITY_LEVELS: &[Column] = &[
    NAME,
    plainly("TYPE", |o, _| cell(o, "/spec/type")),
    plainly("NOMINALCONCURRENCYSHARES", |o, _| {
        cell(o, "/spec/limited/nominalConcurrencyShares")
    }),
    plainly("QUEUES", |o, _| queuing(o, "/queues")),
    plainly("HANDSIZE", |o, _| queuing(o, "/handSize")),
    plainly("QUEUELENGTHLIMIT", |o, _| queuing(o, "/queueLengthLimit")),
    AGE,
];

fn cell(object: &Value, pointer: &str) -> String {
    or_none(&plain(at(object, pointer)))
}

fn queuing(level: &Value, pointer: &str) -> String {
    cell(at(level, "/spec/limited/limitResponse/queuing"), pointer)
}
