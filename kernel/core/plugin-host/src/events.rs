//! Records what was done to objects and why, as Kubernetes Event objects. Callers never wait for the write.
//!
//! One thread writes all events. Those that arrive while it waits for the disk share the next sync.
use sampan_api::{
    Key, Object, Operation, Plan, Write, kinds,
    time::Timestamp,
    views::{Event, ObjectReference},
};
use sampan_replica::ReplicaHandle;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    time::Duration,
};

/// Maximum number of events that wait to be written; more are dropped, since events must not delay other work.
const QUEUE_CAPACITY: usize = 4096;

/// Reasons and messages are cut at this length, which bounds the queue in bytes. Plugins and webhooks choose some of them.
const MAX_TEXT_BYTES: usize = 4096;

/// Maximum number of events in one Raft entry.
const MAX_BATCH: usize = 128;

/// Pause after a full batch, which limits the rate of events.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum number of events remembered to detect repetitions.
const MAX_REMEMBERED: usize = 8192;

/// Records events of one component; clones are cheap.
#[derive(Clone)]
pub struct EventRecorder {
    component: Arc<str>,
    /// Boxed, since the channel allocates room for all of its items at once.
    sender: SyncSender<Box<PendingEvent>>,
    /// By the hash of the object's key, so that an entry keeps no memory of a deleted object.
    last_warnings: Arc<parking_lot::Mutex<HashMap<u64, u64>>>,
}

/// An event that is recorded, and not written yet.
pub struct PendingEvent {
    component: Arc<str>,
    pub about: Key,
    /// `Normal` or `Warning`.
    pub kind: &'static str,
    pub reason: String,
    pub message: String,
}

impl EventRecorder {
    /// Starts the thread that writes events; it ends when the last recorder is dropped.
    pub fn start(replica: ReplicaHandle, component: &str) -> Self {
        let (recorder, receiver) = Self::unwritten(component);
        let spawned = std::thread::Builder::new().name("events".to_owned()).spawn(move || {
            Writer {
                replica,
                counts: HashMap::new(),
            }
            .run(&receiver)
        });
        if let Err(error) = spawned {
            sampan_tasks::supervision::fail(format!("events cannot be written: {error}"));
        }
        recorder
    }

    /// Returns a recorder whose events are not written, and the queue that has them.
    pub fn unwritten(component: &str) -> (Self, Receiver<Box<PendingEvent>>) {
        let (sender, receiver) = sync_channel(QUEUE_CAPACITY);
        let recorder = EventRecorder {
            component: component.into(),
            sender,
            last_warnings: Arc::default(),
        };
        (recorder, receiver)
    }

    /// Returns a recorder for another component.
    pub fn of(&self, component: &str) -> Self {
        EventRecorder {
            component: component.into(),
            ..self.clone()
        }
    }

    pub fn normal(&self, about: &Key, reason: &str, message: &str) {
        self.record("Normal", about, reason, message);
    }

    pub fn warning(&self, about: &Key, reason: &str, message: &str) {
        self.record("Warning", about, reason, message);
    }

    /// Records a warning unless the last one about this object was the same. Returns whether it was recorded.
    pub fn warning_once(&self, about: &Key, reason: &str, message: &str) -> bool {
        let mark = hash(&[&self.component, reason, message]);
        let mut last_warnings = self.last_warnings.lock();
        if last_warnings.len() >= MAX_REMEMBERED {
            last_warnings.clear();
        }
        if last_warnings.insert(hash(&[&about.path()]), mark) == Some(mark) {
            return false;
        }
        drop(last_warnings);
        self.warning(about, reason, message);
        true
    }

    fn record(&self, kind: &'static str, about: &Key, reason: &str, message: &str) {
        let cut = |text: &str| text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned();
        let pending = PendingEvent {
            component: self.component.clone(),
            about: about.clone(),
            kind,
            reason: cut(reason),
            message: cut(message),
        };
        if let Err(TrySendError::Full(pending)) = self.sender.try_send(Box::new(pending)) {
            tracing::debug!(about = %pending.about, pending.reason, "an event was dropped: too many wait");
        }
    }
}

struct Writer {
    replica: ReplicaHandle,
    /// The counts of the current batch, which are not in the state yet.
    counts: HashMap<String, u32>,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Box<PendingEvent>>) {
        while let Ok(first) = queue.recv() {
            let batch: Vec<_> = std::iter::once(first)
                .chain(queue.try_iter().take(MAX_BATCH - 1))
                .collect();
            if batch.len() == MAX_BATCH {
                // A flood of events must not take the disk from other work: the queue drops the excess.
                std::thread::sleep(BATCH_INTERVAL);
            }
            let plans = batch.iter().map(|pending| self.plan(pending)).collect();
            self.counts.clear();
            if let Err(error) = self.replica.commit_blocking(plans) {
                tracing::debug!(%error, "events could not be written");
            }
        }
    }

    fn plan(&mut self, pending: &PendingEvent) -> Plan {
        let object = self.replica.snapshot().get(&pending.about);
        let uid = object
            .as_ref()
            .map(|object| object.metadata.uid.clone())
            .unwrap_or_default();

        let namespace = match &*pending.about.namespace {
            "" => sampan_api::DEFAULT_NAMESPACE,
            namespace => namespace,
        };
        let mark = hash(&[
            &pending.about.path(),
            &uid,
            &pending.reason,
            &pending.message,
            &pending.component,
        ]);
        let name = format!("{}.{mark:016x}", pending.about.name);
        let key = Key::new("events", namespace, &name);

        let known = self.replica.snapshot().get(&key);
        let so_far = known
            .as_ref()
            .and_then(|event| event.field_value(Event::COUNT.name).as_u64());
        let so_far = so_far.and_then(|count| u32::try_from(count).ok()).unwrap_or(0);
        let count = self.counts.entry(name).or_default();
        *count = so_far.max(*count).saturating_add(1);

        let now = Timestamp::from_millis(self.replica.now_millis());
        let operation = match known {
            Some(_) => Operation::Merge(json!({"count": *count, "lastTimestamp": now})),
            None => Operation::Create(self.event(&key, pending, &uid, now)),
        };
        Plan::from(Write::new(key, operation))
    }

    fn reference(&self, about: &Key, uid: &str) -> Value {
        let mut reference = ObjectReference::builder().name(&*about.name).uid(uid);
        if let Some(kind) = kinds::of_resource(&about.resource) {
            reference = reference.kind(kind.kind).api_version(kind.api_version);
        } else if let Some(custom) = self.replica.snapshot().get(about) {
            reference = reference.kind(&custom.kind).api_version(&custom.api_version);
        }
        if !about.namespace.is_empty() {
            reference = reference.namespace(&*about.namespace);
        }
        reference.build()
    }

    fn event(&self, key: &Key, pending: &PendingEvent, uid: &str, now: Timestamp) -> Object {
        let mut event = Object {
            api_version: "v1".to_owned(),
            kind: "Event".to_owned(),
            metadata: sampan_api::Meta {
                name: key.name.to_string(),
                namespace: key.namespace.to_string(),
                ..Default::default()
            },
            ..Object::default()
        };

        event.set_field(Event::INVOLVED_OBJECT.name, &self.reference(&pending.about, uid));
        event.set_field(Event::REASON.name, &pending.reason);
        event.set_field(Event::MESSAGE.name, &pending.message);
        event.set_field(Event::TYPE.name, pending.kind);
        event.set_field(Event::COUNT.name, &1);
        event.set_field(Event::FIRST_TIMESTAMP.name, &now);
        event.set_field(Event::LAST_TIMESTAMP.name, &now);
        event.set_field(Event::SOURCE.name, &json!({ "component": &*pending.component }));
        event.set_field(Event::REPORTING_COMPONENT.name, &*pending.component);
        event
    }
}

fn hash(parts: &[&str]) -> u64 {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update(part.len().to_le_bytes());
        hasher.update(part);
    }
    let digest = hasher.finalize();
    digest.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_is_cut_before_it_is_queued() {
        let (sender, queue) = sync_channel(1);
        let recorder = EventRecorder {
            component: "test".into(),
            sender,
            last_warnings: Arc::default(),
        };
        recorder.warning(&Key::new("pods", "default", "a"), "Failed", &"€".repeat(1 << 20));
        assert_eq!(queue.recv().unwrap().message, "€".repeat(MAX_TEXT_BYTES / 3));
    }
}
