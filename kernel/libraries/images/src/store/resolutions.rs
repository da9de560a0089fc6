//! Lets the pulls of one name that run at the same time share the manifest that the first has fetched.
use crate::{reference::Reference, selection::Selected};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};
use tokio::sync::OwnedMutexGuard;

/// The first pull holds the lock until it has the manifest, or has failed.
type Resolution = tokio::sync::Mutex<Option<Selected>>;

/// The pulls in progress, by registry or mirror, and name.
#[derive(Default)]
pub(crate) struct Resolutions(Mutex<HashMap<(String, String), Weak<Resolution>>>);

/// Keeps the manifest available to later pulls until it is dropped.
pub(crate) struct Share {
    _resolution: Option<Arc<Resolution>>,
    /// Only the first pull has this.
    unfilled: Option<OwnedMutexGuard<Option<Selected>>>,
    received: Option<Selected>,
}

impl Resolutions {
    /// Waits for the manifest of an earlier pull, if there is one. After its failure, the others do not wait for each other.
    pub(crate) async fn join(&self, source: &str, image: &Reference) -> Share {
        let (resolution, unfilled) = self.resolution((source.to_owned(), image.to_string()));
        let received = match unfilled {
            Some(_) => None,
            None => resolution.lock().await.clone(),
        };
        Share {
            _resolution: (unfilled.is_some() || received.is_some()).then_some(resolution),
            unfilled,
            received,
        }
    }

    fn resolution(&self, key: (String, String)) -> (Arc<Resolution>, Option<OwnedMutexGuard<Option<Selected>>>) {
        let mut all = self.0.lock();
        if let Some(resolution) = all.get(&key).and_then(Weak::upgrade) {
            return (resolution, None);
        }
        all.retain(|_, resolution| resolution.strong_count() > 0);
        let resolution = Arc::new(Resolution::default());
        all.insert(key, Arc::downgrade(&resolution));
        (resolution.clone(), resolution.try_lock_owned().ok())
    }
}

impl Share {
    pub(crate) fn received(&mut self) -> Option<Selected> {
        self.received.take()
    }

    pub(crate) fn offer(&mut self, selected: &Selected) {
        if let Some(mut resolution) = self.unfilled.take() {
            *resolution = Some(selected.clone());
        }
    }
}
