//! Ends the warnings about Ingresses and Gateways whose cause has gone while no leader remembered them.
//!
//! `sampan status` counts such a warning until a `Resolved` event repeats its message. A new leader cannot send that for the
//! warnings of an earlier one, but it repeats all that are still true. So those that it does not repeat are over.
use sampan_api::{
    Key, Selection,
    ingress_references::{GATEWAYS, INGRESSES, LISTENER_SETS},
    time::Timestamp,
    views::Event,
};
use sampan_kinds::event::last_seen;
use sampan_plugin_host::EventRecorder;
use sampan_replica::{ReplicaHandle, leader_loop::while_leading};
use serde_json::Value;
use std::{collections::BTreeSet, time::Duration};
use tokio_util::sync::CancellationToken;

/// The components that repeat their warnings in each term.
const COMPONENTS: [&str; 2] = ["ingress", "acme"];

/// The time that they get for it. A later repetition makes the warning count again.
const REPEATED_WITHIN: Duration = Duration::from_secs(30);

const RESOLVED: &str = "no longer true: ";

pub async fn run(replica: ReplicaHandle, recorder: EventRecorder, closing: CancellationToken) {
    let (replica, recorder) = (&replica, &recorder);
    while_leading("stale-warnings", replica, &closing, |_| async move {
        let begun = Timestamp::from_millis(replica.now_millis()).to_string();
        tokio::time::sleep(REPEATED_WITHIN).await;
        resolve(replica, recorder, &begun);
        std::future::pending().await
    })
    .await;
}

fn resolve(replica: &ReplicaHandle, recorder: &EventRecorder, begun: &str) {
    let state = replica.snapshot();
    let all = Selection::of("events");
    let own = state.list(&all).filter(|(_, event)| {
        let component = event.field_value(Event::REPORTING_COMPONENT.name);
        COMPONENTS.iter().any(|one| component == *one)
    });
    let mut events = Vec::from_iter(own.map(|(_, event)| event));
    events.sort_by_key(|event| event.metadata.resource_version);
    let events = Vec::from_iter(events.iter().map(|event| event.to_value()));

    for event in stale(&events, begun) {
        let object = event.involved_object();
        let resource = match object.kind() {
            "Ingress" => INGRESSES,
            "Gateway" => GATEWAYS,
            "ListenerSet" => LISTENER_SETS,
            _ => continue,
        };
        let about = Key::new(resource, object.namespace(), object.name());
        if state.get(&about).is_some_and(|one| one.metadata.uid == object.uid()) {
            let message = format!("{RESOLVED}{}", event.message());
            recorder
                .of(event.reporting_component())
                .normal(&about, "Resolved", &message);
        }
    }
}

/// Returns the unresolved warnings from before a time, among events in the order of their revisions.
fn stale<'a>(events: &'a [Value], begun: &str) -> Vec<Event<'a>> {
    let mut ended = BTreeSet::new();
    let mut found = Vec::new();
    for event in events.iter().rev().map(Event::new) {
        let message = event.message().strip_prefix(RESOLVED).unwrap_or(event.message());
        let is_last_word = ended.insert((event.involved_object().uid(), message));
        if is_last_word && event.type_() == "Warning" && last_seen(event.json()) < begun {
            found.push(event);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_warning_that_is_neither_repeated_nor_resolved_is_stale() {
        let event = |kind: &str, message: &str, minute: u8| {
            json!({"type": kind, "message": message, "involvedObject": {"uid": "web"},
                "lastTimestamp": format!("2027-01-01T00:0{minute}:00Z")})
        };
        let events = [
            event("Normal", "no longer true: forgotten", 1),
            event("Warning", "forgotten", 2),
            event("Warning", "resolved", 2),
            event("Normal", "no longer true: resolved", 3),
            event("Warning", "repeated", 5),
        ];
        let found = stale(&events, "2027-01-01T00:05:00Z");
        assert_eq!(Vec::from_iter(found.iter().map(|one| one.message())), ["forgotten"]);
    }
}
