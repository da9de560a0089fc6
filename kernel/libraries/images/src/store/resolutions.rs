//! Lets the pulls of one name that run at the same time share the manifest that the first has fetched.
use crate::{reference::Reference, selection::Selected};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};
use tokio::sync::OwnedMutexGuard;

/// The first pull holds the lock until it has the manifest, or has failed.
type Slot = tokio::sync::Mutex<Option<Selected>>;

/// The pulls in progress, by registry or mirror, and name.
#[derive(Default)]
pub(crate) struct Resolutions(Mutex<HashMap<(String, String), Weak<Slot>>>);

/// Keeps the manifest available to later pulls until it is dropped.
pub(crate) struct Share {
    _slot: Option<Arc<Slot>>,
    /// Only the first pull has this.
    unfilled: Option<OwnedMutexGuard<Option<Selected>>>,
    received: Option<Selected>,
}

impl Resolutions {
    /// Waits for the manifest of an earlier pull, if there is one. After its failure, the others do not wait for each other.
    pub(crate) async fn join(&self, source: &str, image: &Reference) -> Share {
        let (slot, unfilled) = self.slot((source.to_owned(), image.to_string()));
        let received = match unfilled {
            Some(_) => None,
            None => slot.lock().await.clone(),
        };
        Share {
            _slot: (unfilled.is_some() || received.is_some()).then_some(slot),
            unfilled,
            received,
        }
    }

    fn slot(&self, key: (String, String)) -> (Arc<Slot>, Option<OwnedMutexGuard<Option<Selected>>>) {
        let mut slots = self.0.lock();
        if let Some(slot) = slots.get(&key).and_then(Weak::upgrade) {
            return (slot, None);
        }
        slots.retain(|_, slot| slot.strong_count() > 0);
        let slot = Arc::new(Slot::default());
        slots.insert(key, Arc::downgrade(&slot));
        (slot.clone(), slot.try_lock_owned().ok())
    }
}

impl Share {
    pub(crate) fn received(&mut self) -> Option<Selected> {
        self.received.take()
    }

    pub(crate) fn offer(&mut self, selected: &Selected) {
        if let Some(mut slot) = self.unfilled.take() {
            *slot = Some(selected.clone());
        }
    }
}
