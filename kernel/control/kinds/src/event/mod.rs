//! Events.
pub mod events_api;

use crate::Strategy;
use sampan_api::views::Event;
use sampan_printers::{
    Moment,
    columns::{or_else, standard, wide},
};
use serde_json::Value;

pub(crate) const EVENT: Strategy = Strategy {
    kinds: &["Event"],
    columns: &[
        standard("LAST SEEN", |o, now| now.since(last_seen(o))),
        standard("TYPE", |o, _| Event::new(o).type_().to_owned()),
        standard("REASON", |o, _| Event::new(o).reason().to_owned()),
        standard("OBJECT", |o, _| about(Event::new(o))),
        wide("SUBOBJECT", |o, _| {
            Event::new(o).involved_object().field_path().to_owned()
        }),
        wide("SOURCE", |o, _| source(o)),
        standard("MESSAGE", |o, _| Event::new(o).message().trim().to_owned()),
        wide("FIRST SEEN", |o, now| now.since(first_seen(Event::new(o)))),
        wide("COUNT", |o, _| count(Event::new(o)).to_string()),
        wide("NAME", |o, _| Event::new(o).metadata().name().to_owned()),
    ],
    ..Strategy::DEFAULT
};

/// Returns the time when an event was last seen, in RFC 3339.
pub fn last_seen(event: &Value) -> &str {
    let event = Event::new(event);
    let observed = given(event.series().last_observed_time()).or(given(event.last_timestamp()));
    observed.unwrap_or_else(|| recorded(event))
}

fn given(time: Option<&str>) -> Option<&str> {
    time.filter(|time| !time.is_empty())
}

/// Sort key of events: the time, which is in seconds, then the revision.
pub fn chronology(event: &Value) -> (String, u64) {
    let revision = Event::new(event).metadata().resource_version().parse().unwrap_or(0);
    (last_seen(event).to_owned(), revision)
}

/// Returns the time when an event was first seen, in RFC 3339.
fn first_seen(event: Event<'_>) -> &str {
    given(event.first_timestamp()).unwrap_or_else(|| recorded(event))
}

fn recorded(event: Event<'_>) -> &str {
    let created = event.metadata().creation_timestamp();
    given(event.event_time()).or(created).unwrap_or_default()
}

/// Formats the age of an event, and for a repeated one the count and period: `3m (x5 over 10m)`.
pub fn seen(event: &Value, now: Moment) -> String {
    let last = now.since(last_seen(event));
    let event = Event::new(event);
    match count(event) {
        1 => last,
        times => format!("{last} (x{times} over {})", now.since(first_seen(event))),
    }
}

/// Returns the number of occurrences of an event.
fn count(event: Event<'_>) -> i64 {
    event.series().count().max(event.count()).max(1)
}

/// Returns the component and host that reported an event.
pub fn source(event: &Value) -> String {
    let event = Event::new(event);
    let component = or_else(event.source().component(), event.reporting_component());
    match event.source().host() {
        "" => component,
        host => format!("{component}, {host}"),
    }
}

fn about(event: Event<'_>) -> String {
    let object = event.involved_object();
    format!("{}/{}", object.kind().to_lowercase(), object.name())
}
