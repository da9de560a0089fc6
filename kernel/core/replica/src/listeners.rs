//! Wakes listeners of changes: each listener is woken only by changes of its resources, or of its one object.
use parking_lot::Mutex;
use sampan_api::{Key, Revision};
use sampan_state::Event;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};
use tokio::sync::Notify;

/// Stands for all resources.
pub const EVERY: &str = "*";

/// A listener for changes of some resources.
#[derive(Default)]
pub struct Listener {
    /// The revision of the object of the first change that it has not read.
    unseen: Mutex<Option<Revision>>,
    woken: Notify,
}

impl Listener {
    /// Creates a listener whose first unread change is `first`.
    pub fn since(first: Option<Revision>) -> Arc<Self> {
        Arc::new(Listener {
            unseen: Mutex::new(first),
            woken: Notify::new(),
        })
    }

    /// Returns the first unread change, and marks all as read.
    pub fn take(&self) -> Option<Revision> {
        self.unseen.lock().take()
    }

    pub fn has_seen_all(&self) -> bool {
        self.unseen.lock().is_none()
    }

    /// Waits until there may be unread changes.
    pub async fn woken(&self) {
        self.woken.notified().await;
    }

    pub fn wake(&self) {
        self.woken.notify_one();
    }
}

/// All listeners by resource or key. Dropped ones are removed at their next change, and before a collection grows.
#[derive(Default)]
pub struct Listeners {
    by_resource: HashMap<String, Vec<Weak<Listener>>>,
    /// Nodes watch each ConfigMap and Secret of their pods, so a change must not wake the listeners of all others.
    by_key: HashMap<Key, Vec<Weak<Listener>>>,
}

impl Listeners {
    pub fn add(&mut self, resources: &[String], listener: &Arc<Listener>) {
        for resource in resources {
            push(self.by_resource.entry(resource.clone()).or_default(), listener);
        }
    }

    pub fn add_for_key(&mut self, key: Key, listener: &Arc<Listener>) {
        if self.by_key.len() == self.by_key.capacity() {
            self.by_key.retain(|_, listeners| listeners.iter().any(is_alive));
        }
        push(self.by_key.entry(key).or_default(), listener);
    }

    /// Marks changes as unread for their listeners, and returns those to wake.
    pub fn note(&mut self, events: &[Arc<Event>]) -> Vec<Arc<Listener>> {
        let mut woken = Vec::new();
        let Some(first) = events.first() else { return woken };
        self.notify_resource(EVERY, first.object_revision(), &mut woken);
        let mut notified: Vec<&str> = Vec::new();
        for event in events {
            if let Some(listeners) = self.by_key.get_mut(&event.key) {
                mark_unread(listeners, event.object_revision(), &mut woken);
            }
            let resource = &*event.key.resource;
            // A linear search, since few resources change at once.
            if !notified.contains(&resource) {
                notified.push(resource);
                self.notify_resource(resource, event.object_revision(), &mut woken);
            }
        }
        woken
    }

    /// Marks everything since a revision as unread for all listeners, and returns those to wake.
    pub fn note_gap(&mut self, first: Revision) -> Vec<Arc<Listener>> {
        let mut woken = Vec::new();
        for listeners in self.by_resource.values_mut().chain(self.by_key.values_mut()) {
            mark_unread(listeners, first, &mut woken);
        }
        woken
    }

    fn notify_resource(&mut self, resource: &str, first: Revision, woken: &mut Vec<Arc<Listener>>) {
        let Some(listeners) = self.by_resource.get_mut(resource) else {
            return;
        };
        mark_unread(listeners, first, woken);
        if listeners.is_empty() {
            self.by_resource.remove(resource);
        }
    }

    /// Returns all listeners.
    pub fn all(&self) -> impl Iterator<Item = Arc<Listener>> {
        self.by_resource
            .values()
            .chain(self.by_key.values())
            .flatten()
            .filter_map(Weak::upgrade)
    }
}

fn is_alive(listener: &Weak<Listener>) -> bool {
    listener.strong_count() > 0
}

fn push(listeners: &mut Vec<Weak<Listener>>, listener: &Arc<Listener>) {
    if listeners.len() == listeners.capacity() {
        listeners.retain(is_alive);
    }
    listeners.push(Arc::downgrade(listener));
}

fn mark_unread(listeners: &mut Vec<Weak<Listener>>, first: Revision, woken: &mut Vec<Arc<Listener>>) {
    listeners.retain(|listener| {
        let Some(listener) = listener.upgrade() else {
            return false;
        };
        // A listener with unread changes has been woken already.
        let mut unseen = listener.unseen.lock();
        if unseen.is_none() {
            *unseen = Some(first);
            drop(unseen);
            woken.push(listener);
        }
        true
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_state::EventKind;

    #[test]
    fn a_listener_of_one_object_is_woken_only_by_it_and_leaves_nothing_behind() {
        let key = |number: u64| Key::new("secrets", "default", &number.to_string());
        let change = |number: u64| {
            let mut object = sampan_api::Object::default();
            object.metadata.resource_version = number;
            [Arc::new(Event {
                kind: EventKind::Added,
                revision: number,
                key: key(number),
                object: Arc::new(object),
                previous: None,
                cause: Default::default(),
            })]
        };
        let (mut listeners, kept) = (Listeners::default(), Listener::since(None));
        listeners.add_for_key(key(7), &kept);
        (0..1000).for_each(|number| listeners.add_for_key(key(number), &Listener::since(None)));
        assert!(listeners.by_key.len() < 100);
        assert!(listeners.note(&change(6)).is_empty());
        assert_eq!((listeners.note(&change(7)).len(), kept.take()), (1, Some(7)));
        assert_eq!(listeners.note_gap(8).len(), 1);
    }
}
