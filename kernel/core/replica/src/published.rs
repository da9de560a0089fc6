//! The state and status that the driver publishes, and notifications of changes.
use crate::{
    ReplicaStatus,
    listeners::{Listener, Listeners},
};
use parking_lot::{Mutex, RwLock};
use sampan_api::{ApiError, Key, Revision};
use sampan_state::{Event, Snapshot};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::sync::watch;

/// The matching changes up to a revision.
#[derive(Clone, Debug)]
pub struct Batch {
    pub events: Vec<Arc<Event>>,
    pub revision: Revision,
}

/// Published by the driver after each batch.
pub struct Published {
    pub snapshot: RwLock<Arc<Snapshot>>,
    pub status: RwLock<ReplicaStatus>,
    pub leadership: watch::Receiver<Option<u64>>,
    pub has_leader: watch::Receiver<bool>,
    /// Held while the snapshot is replaced, so that listeners and snapshot are consistent.
    listeners: Mutex<Listeners>,
    /// The revision before the last changes, and those changes. Most readers need no others, and so no snapshot.
    latest: RwLock<Option<(Revision, Arc<Batch>)>>,
    closed: AtomicBool,
}

impl Published {
    /// Returns whether the replica has ended.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Adds a listener for changes of resources, or only of one of their objects, after a revision.
    pub fn listen(&self, after: Revision, resources: &[String], only: Option<Key>) -> Arc<Listener> {
        let mut listeners = self.listeners.lock();
        let missed = after < self.snapshot.read().revision();
        let listener = Listener::since(missed.then_some(after + 1));
        match only {
            Some(key) => listeners.add_for_key(key, &listener),
            None => listeners.add(resources, &listener),
        }
        listener
    }

    /// Returns the changes after a revision that `wanted` selects.
    ///
    /// # Errors
    /// `Expired` if some changes are no longer kept.
    pub fn since(&self, after: Revision, wanted: impl Fn(&Event) -> bool) -> Result<Batch, ApiError> {
        let latest = self.latest.read().clone();
        if let Some((_, latest)) = latest.filter(|(before, _)| *before <= after) {
            let unread = &latest.events[latest.events.partition_point(|event| event.object_revision() <= after)..];
            return Ok(Batch {
                events: unread.iter().filter(|event| wanted(event)).cloned().collect(),
                revision: latest.revision.max(after),
            });
        }
        let snapshot = self.snapshot.read().clone();
        let mut events = snapshot.since(after)?;
        events.retain(|event| wanted(event));
        Ok(Batch {
            events,
            revision: snapshot.revision(),
        })
    }

    /// Returns the revision up to which a listener has read all its changes, if it has.
    pub fn seen_by(&self, listener: &Listener) -> Option<Revision> {
        let _listeners = self.listeners.lock();
        listener.has_seen_all().then(|| self.snapshot.read().revision())
    }
}

/// The driver's side of [`Published`]. Dropping it marks it closed.
pub struct Publisher {
    pub published: Arc<Published>,
    leadership: watch::Sender<Option<u64>>,
    pub has_leader: watch::Sender<bool>,
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.published.closed.store(true, Ordering::Release);
        // The thread for heartbeats keeps the channel open for a moment.
        self.has_leader.send_replace(false);
        self.published
            .listeners
            .lock()
            .all()
            .for_each(|listener| listener.wake());
    }
}

impl Publisher {
    /// Publishes the initial state.
    pub fn new(snapshot: Snapshot, status: ReplicaStatus, leads: Option<u64>) -> Self {
        let (leadership, terms) = watch::channel(leads);
        let (has_leader, whether) = watch::channel(true);
        let published = Published {
            snapshot: RwLock::new(Arc::new(snapshot)),
            status: RwLock::new(status),
            leadership: terms,
            has_leader: whether,
            listeners: Mutex::default(),
            latest: RwLock::default(),
            closed: AtomicBool::new(false),
        };
        Publisher {
            published: Arc::new(published),
            leadership,
            has_leader,
        }
    }

    /// Publishes a new state, and returns the listeners to wake. Leadership comes last, so a task woken by it sees
    /// everything committed before.
    #[must_use]
    pub fn publish(
        &self,
        snapshot: Snapshot,
        status: ReplicaStatus,
        leads: Option<u64>,
        has_leader: bool,
    ) -> Vec<Arc<Listener>> {
        let before = self.published.snapshot.read().revision();
        let revision = snapshot.revision();
        let new_events = snapshot.since(before).ok();
        let new_events = new_events.map(|events| Arc::new(Batch { events, revision }));

        let mut listeners = self.published.listeners.lock();
        // The snapshot first: a listener that is already running reads it as soon as it is notified.
        *self.published.snapshot.write() = Arc::new(snapshot);
        if revision != before {
            *self.published.latest.write() = new_events.clone().map(|new_events| (before, new_events));
        }
        let woken = match new_events {
            Some(new_events) => listeners.note(&new_events.events),
            // The history was cut off meanwhile: every listener must check.
            None => listeners.note_gap(before + 1),
        };
        drop(listeners);

        *self.published.status.write() = status;
        self.leadership
            .send_if_modified(|known| std::mem::replace(known, leads) != leads);
        self.has_leader
            .send_if_modified(|known| std::mem::replace(known, has_leader) != has_leader);
        woken
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Changes, listeners::EVERY},
        *,
    };
    use sampan_api::{Key, Object, Operation, Write, kinds};
    use sampan_state::{Command, Store, features};

    /// Adds an object, and so a revision.
    fn grow(store: &mut Store) {
        let index = store.applied() + 1;
        let name = format!("n{index}");
        let object = Object::new(kinds::of_manifest("v1", "Namespace").unwrap(), "", &name);
        let write = Write::new(Key::new("namespaces", "", &name), Operation::Create(object));
        let command = Command {
            plans: vec![write.into()],
            now_ms: index,
            ..Command::default()
        };
        store.apply(index, command);
    }

    #[test]
    fn a_reader_that_is_behind_gets_all_changes_of_a_plan() {
        let create = |resource: &str, name: &str| {
            let object = Object::new(kinds::of_resource(resource).unwrap(), "", name);
            let object = object.with_field("status", &serde_json::json!({"level": features::LEVEL}));
            Write::new(Key::new(resource, "", name), Operation::Create(object))
        };
        let mut store = Store::new("test");
        let publisher = Publisher::new(store.snapshot(), ReplicaStatus::default(), None);
        let mut changes = Changes::new(publisher.published.clone(), 0, vec!["namespaces".to_owned()], None);

        for writes in [
            vec![create(features::RESOURCE, features::NAME)],
            vec![create("namespaces", "a"), create("namespaces", "b")],
            vec![create("namespaces", "c")],
        ] {
            let command = Command {
                plans: vec![writes.into()],
                ..Command::default()
            };
            store.apply(store.applied() + 1, command);
            drop(publisher.publish(store.snapshot(), ReplicaStatus::default(), None, true));
        }

        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let std::task::Poll::Ready(Some(batch)) = std::pin::pin!(changes.next()).poll(&mut context) else {
            panic!("the reader has no changes");
        };
        assert_eq!(
            String::from_iter(batch.events.iter().map(|event| &*event.key.name)),
            "abc"
        );
    }

    /// A change published while a reader is just checking must not be missed, so the snapshot is published before the
    /// notification.
    #[test]
    fn readers_that_never_sleep_miss_nothing() {
        const REVISIONS: u64 = 5_000;
        let mut store = Store::new("test");
        let publisher = Publisher::new(store.snapshot(), ReplicaStatus::default(), None);
        let published = publisher.published.clone();
        std::thread::scope(|scope| {
            for _ in 0..2 {
                let mut changes = Changes::new(published.clone(), 0, vec![EVERY.to_owned()], None);
                scope.spawn(move || {
                    let mut seen = Vec::new();
                    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
                    loop {
                        match std::pin::pin!(changes.next()).poll(&mut context) {
                            std::task::Poll::Ready(Some(batch)) => {
                                seen.extend(batch.events.iter().map(|event| event.revision));
                            }
                            std::task::Poll::Ready(None) => break,
                            std::task::Poll::Pending => std::thread::yield_now(),
                        }
                    }
                    assert_eq!(seen, (1..=REVISIONS).collect::<Vec<_>>());
                });
            }
            for _ in 0..REVISIONS {
                grow(&mut store);
                let woken = publisher.publish(store.snapshot(), ReplicaStatus::default(), None, true);
                woken.into_iter().for_each(|listener| listener.wake());
            }
            drop(publisher);
        });
    }
}
