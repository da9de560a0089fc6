//! Kubernetes events. A repeated event increases the count of one object.
use crate::Millis;
use sampan_api::{DEFAULT_NAMESPACE, Key, Object, Operation, Plan, Write, kinds, time::Timestamp, views::Event};
use serde_json::json;
use std::{
    borrow::Cow,
    collections::HashMap,
    hash::{Hash, Hasher},
};

/// The object that an event is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectReference {
    pub api_version: &'static str,
    pub kind: &'static str,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

impl ObjectReference {
    pub fn pod(namespace: &str, name: &str, uid: &str) -> Self {
        Self::new("v1", "Pod", [namespace, name, uid])
    }

    pub fn service(key: &Key, uid: &str) -> Self {
        Self::new("v1", "Service", [&*key.namespace, &*key.name, uid])
    }

    pub fn ingress(key: &Key, uid: &str) -> Self {
        Self::new("networking.k8s.io/v1", "Ingress", [&*key.namespace, &*key.name, uid])
    }

    /// As the kubelet does, it gives the name as the uid.
    pub fn node(name: &str) -> Self {
        Self::new("v1", "Node", ["", name, name])
    }

    pub fn plugin(name: &str, uid: &str) -> Self {
        Self::new("sampan.dev/v1", "Plugin", ["", name, uid])
    }

    fn new(api_version: &'static str, kind: &'static str, identity: [&str; 3]) -> Self {
        let [namespace, name, uid] = identity.map(str::to_owned);
        ObjectReference {
            api_version,
            kind,
            namespace,
            name,
            uid,
        }
    }
}

/// An event of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEvent {
    pub about: ObjectReference,
    /// `spec.containers{web}`, or empty.
    pub field_path: String,
    pub warning: bool,
    pub reason: Cow<'static, str>,
    pub message: String,
    pub at: Millis,
}

impl NodeEvent {
    /// Creates a warning about a whole object, with the current time.
    pub fn warning(about: ObjectReference, reason: &'static str, message: String) -> Self {
        NodeEvent {
            about,
            field_path: String::new(),
            warning: true,
            reason: reason.into(),
            message,
            at: crate::unix_millis(),
        }
    }
}

/// Number of events whose repetitions are counted. Above it the counts are forgotten, and repetitions create new
/// objects.
const MAX_COUNTED_EVENTS: usize = 4096;

/// Turns events into writes, and counts repetitions.
pub(super) struct EventCorrelator {
    node: String,
    /// Makes the names of this run's events differ from those of earlier runs.
    salt: u64,
    /// How often each event has occurred, by the name of its object.
    counts: HashMap<String, u32>,
}

impl EventCorrelator {
    pub(super) fn new(node: &str, salt: u64) -> Self {
        EventCorrelator {
            node: node.to_owned(),
            salt,
            counts: HashMap::new(),
        }
    }

    /// Counts the event, and returns the write that creates its object, or updates the count there.
    pub(super) fn plan(&mut self, event: &NodeEvent) -> Plan {
        if self.counts.len() >= MAX_COUNTED_EVENTS {
            self.counts.clear();
            self.salt = self.salt.wrapping_add(1);
        }
        let name = self.name(event);
        let namespace = match event.about.namespace.as_str() {
            "" => DEFAULT_NAMESPACE,
            namespace => namespace,
        };
        let key = Key::new("events", namespace, &name);
        let count = self.counts.entry(name).or_default();
        *count += 1;
        if *count > 1 {
            let patch = json!({"count": *count, "lastTimestamp": Timestamp::from_millis(event.at)});
            return Write::new(key, Operation::Merge(patch)).into();
        }
        let object = self.object(event, &key);
        Write::new(key, Operation::Create(object)).into()
    }

    /// Forgets an event whose object does not exist: its next plan creates another.
    pub(super) fn forget(&mut self, event: &NodeEvent) {
        let name = self.name(event);
        self.counts.remove(&name);
    }

    fn object(&self, event: &NodeEvent, key: &Key) -> Object {
        let about = &event.about;
        let time = Timestamp::from_millis(event.at);
        let kind = kinds::of_resource("events");
        let mut object = kind
            .map(|kind| Object::new(kind, &key.namespace, &key.name))
            .unwrap_or_default();

        object.set_field(
            Event::INVOLVED_OBJECT.name,
            &json!({
                "apiVersion": about.api_version, "kind": about.kind, "namespace": about.namespace, "name": about.name,
                "uid": about.uid, "fieldPath": event.field_path,
            }),
        );
        object.set_field(Event::TYPE.name, if event.warning { "Warning" } else { "Normal" });
        object.set_field(Event::REASON.name, &*event.reason);
        object.set_field(Event::MESSAGE.name, &shortened(&event.message));

        object.set_field(Event::COUNT.name, &1);
        object.set_field(Event::FIRST_TIMESTAMP.name, &time);
        object.set_field(Event::LAST_TIMESTAMP.name, &time);

        object.set_field(Event::SOURCE.name, &json!({"component": "kubelet", "host": self.node}));
        object.set_field(Event::REPORTING_COMPONENT.name, "kubelet");
        object.set_field(Event::REPORTING_INSTANCE.name, self.node.as_str());
        object
    }

    fn name(&self, event: &NodeEvent) -> String {
        let mut hasher = std::hash::DefaultHasher::new();
        (
            self.salt,
            &event.about.uid,
            &event.field_path,
            &event.reason,
            &event.message,
        )
            .hash(&mut hasher);
        let about: String = event.about.name.chars().take(200).collect();
        format!("{about}.{:016x}", hasher.finish())
    }
}

/// Shortens a message to Kubernetes' limit. It drops the middle, because an error ends with its cause or its consequence.
fn shortened(message: &str) -> String {
    const MAX_CHARS: usize = 1024;
    const TAIL_CHARS: usize = 256;
    let length = message.chars().count();
    if length <= MAX_CHARS {
        return message.to_owned();
    }
    let head = message.chars().take(MAX_CHARS - TAIL_CHARS - 1);
    let tail = message.chars().skip(length - TAIL_CHARS);
    head.chain(['…']).chain(tail).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(message: &str) -> NodeEvent {
        NodeEvent {
            about: ObjectReference {
                api_version: "v1",
                kind: "Pod",
                namespace: "default".into(),
                name: "web".into(),
                uid: "u1".into(),
            },
            field_path: "spec.containers{web}".into(),
            warning: true,
            reason: "BackOff".into(),
            message: message.into(),
            at: 1_772_366_400_000,
        }
    }

    /// Returns the only write of the event's plan.
    fn write(correlator: &mut EventCorrelator, event: &NodeEvent) -> Write {
        correlator.plan(event).writes.remove(0)
    }

    #[test]
    fn a_long_message_keeps_its_start_and_its_end() {
        let message = shortened(&format!("it trapped: {}; it is given up", "ü".repeat(2000)));
        assert_eq!(message.chars().count(), 1024);
        assert!(message.starts_with("it trapped: ü") && message.ends_with("ü; it is given up"));
        assert_eq!(shortened(&"ü".repeat(1024)), "ü".repeat(1024));
    }

    #[test]
    fn a_repeated_event_increases_the_count() {
        let mut correlator = EventCorrelator::new("n1", 7);
        let mut event = event("Back-off");
        let first = write(&mut correlator, &event);
        let Operation::Create(object) = &first.operation else {
            panic!("{first:?}")
        };
        let typed: k8s_openapi::api::core::v1::Event = object.typed().unwrap();
        assert_eq!(
            (typed.count, typed.reason.as_deref(), typed.type_.as_deref()),
            (Some(1), Some("BackOff"), Some("Warning"))
        );
        assert_eq!(
            typed.involved_object.field_path.as_deref(),
            Some("spec.containers{web}")
        );
        event.at += 5000;
        let second = write(&mut correlator, &event);
        assert_eq!(second.key, first.key);
        let patch = json!({"count": 2, "lastTimestamp": "2026-03-01T12:00:05Z"});
        assert_eq!(second.operation, Operation::Merge(patch));
        event.message = "other".into();
        assert_ne!(write(&mut correlator, &event).key, first.key);
    }

    #[test]
    fn a_repetition_creates_a_new_object_after_the_counts_were_forgotten() {
        let mut correlator = EventCorrelator::new("n1", 7);
        let first = write(&mut correlator, &event("0"));
        for number in 1..MAX_COUNTED_EVENTS {
            correlator.plan(&event(&number.to_string()));
        }
        let repeated = write(&mut correlator, &event("0"));
        assert_ne!(repeated.key, first.key, "the first object still exists");
        assert!(matches!(repeated.operation, Operation::Create(_)), "{repeated:?}");
    }
}
