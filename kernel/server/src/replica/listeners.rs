//! Wakes listeners of changes: each listener is woken only by changes of its resources.
use parking_lot::Mutex;
use sampan_api::Revision;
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
    /// The first change that it has not read.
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

/// All listeners by resource. Dropped ones are removed at the next change of their resource.
#[derive(Default)]
pub struct Listeners {
    by_resource: HashMap<String, Vec<Weak<Listener>>>,
}

impl Listeners {
    pub fn add(&mut self, resources: &[String], listener: &Arc<Listener>) {
        for resource in resources {
            let listeners = self.by_resource.entry(resource.clone()).or_default();
            // Watches come and go with pods, also of resources that never change.
            if listeners.len() == listeners.capacity() {
                listeners.retain(|listener| listener.strong_count() > 0);
            }
            listeners.push(Arc::downgrade(listener));
        }
    }

    /// Marks changes as unread for their listeners, and returns those to wake.
    pub fn note(&mut self, events: &[Arc<Event>]) -> Vec<Arc<Listener>> {
        let mut woken = Vec::new();
        let Some(first) = events.first() else { return woken };
        self.tell(EVERY, first.revision, &mut woken);
        let mut told: Vec<&str> = Vec::new();
        for event in events {
            let resource = &*event.key.resource;
            // A linear search, since few resources change at once.
            if !told.contains(&resource) {
                told.push(resource);
                self.tell(resource, event.revision, &mut woken);
            }
        }
        woken
    }

    /// Marks everything since a revision as unread for all listeners, and returns those to wake.
    pub fn note_gap(&mut self, first: Revision) -> Vec<Arc<Listener>> {
        let mut woken = Vec::new();
        let resources: Vec<String> = self.by_resource.keys().cloned().collect();
        for resource in resources {
            self.tell(&resource, first, &mut woken);
        }
        woken
    }

    fn tell(&mut self, resource: &str, first: Revision, woken: &mut Vec<Arc<Listener>>) {
        let Some(listeners) = self.by_resource.get_mut(resource) else {
            return;
        };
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
        if listeners.is_empty() {
            self.by_resource.remove(resource);
        }
    }

    /// Returns all listeners.
    pub fn all(&self) -> impl Iterator<Item = Arc<Listener>> {
        self.by_resource.values().flatten().filter_map(Weak::upgrade)
    }
}
