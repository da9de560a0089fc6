//! Events.
pub mod events_api;

use crate::{FieldValue, Strategy};
use sampan_printers::{
    Moment,
    columns::{or_else, standard, wide},
};
use serde_json::Value;

pub(crate) const EVENT: Strategy = Strategy {
    kinds: &["Event"],
    columns: &[
        standard("LAST SEEN", |o, now| now.since(last_seen(o))),
        standard("TYPE", |o, _| o["type"].text().to_owned()),
        standard("REASON", |o, _| o["reason"].text().to_owned()),
        standard("OBJECT", |o, _| about(o)),
        wide("SUBOBJECT", |o, _| o["involvedObject"]["fieldPath"].text().to_owned()),
        wide("SOURCE", |o, _| source(o)),
        standard("MESSAGE", |o, _| o["message"].text().trim().to_owned()),
        wide("FIRST SEEN", |o, now| now.since(first_seen(o))),
        wide("COUNT", |o, _| count(o).to_string()),
        wide("NAME", |o, _| o["metadata"]["name"].text().to_owned()),
    ],
    ..Strategy::DEFAULT
};

/// Returns the time when an event was last seen, in RFC 3339.
pub fn last_seen(event: &Value) -> &str {
    let observed = [&event["series"]["lastObservedTime"], &event["lastTimestamp"]].map(Value::text);
    observed
        .into_iter()
        .find(|time| !time.is_empty())
        .unwrap_or_else(|| recorded(event))
}

/// Sort key of events: the time, which is in seconds, then the revision.
pub fn chronology(event: &Value) -> (String, u64) {
    let revision = event["metadata"]["resourceVersion"].text().parse().unwrap_or(0);
    (last_seen(event).to_owned(), revision)
}

/// Returns the time when an event was first seen, in RFC 3339.
fn first_seen(event: &Value) -> &str {
    match event["firstTimestamp"].text() {
        "" => recorded(event),
        time => time,
    }
}

fn recorded(event: &Value) -> &str {
    match event["eventTime"].text() {
        "" => event["metadata"]["creationTimestamp"].text(),
        time => time,
    }
}

/// Formats the age of an event, and for a repeated one the count and period: `3m (x5 over 10m)`.
pub fn seen(event: &Value, now: Moment) -> String {
    let last = now.since(last_seen(event));
    match count(event) {
        1 => last,
        times => format!("{last} (x{times} over {})", now.since(first_seen(event))),
    }
}

/// Returns the number of occurrences of an event.
fn count(event: &Value) -> i64 {
    event["series"]["count"].number().max(event["count"].number()).max(1)
}

/// Returns the component and host that reported an event.
pub fn source(event: &Value) -> String {
    let component = or_else(event["source"]["component"].text(), event["reportingComponent"].text());
    match event["source"]["host"].text() {
        "" => component,
        host => format!("{component}, {host}"),
    }
}

fn about(event: &Value) -> String {
    let object = &event["involvedObject"];
    format!("{}/{}", object["kind"].text().to_lowercase(), object["name"].text())
}
