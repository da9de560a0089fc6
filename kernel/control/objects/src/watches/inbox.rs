//! The changes that a watch has yet to read. A dispatcher waits for no watch: a slow one reads from the history.
use super::filter::Change;
use parking_lot::Mutex;
use sampan_api::Revision;
use std::{sync::Arc, time::Duration};
use tokio::sync::Notify;

/// Bytes of unread objects above which they are dropped. All watches share these objects.
const MAX_BYTES: usize = 4 << 20;

#[derive(Default)]
pub struct Unread {
    /// Whole revisions.
    pub changes: Vec<Arc<Change>>,
    bytes: usize,
    /// The changes after this revision were dropped.
    pub dropped_after: Option<Revision>,
    /// The revision of the last change or bookmark; 0 if there is none.
    pub revision: Revision,
    pub has_bookmark: bool,
    /// Time for which the watch gathers further changes after it has sent these.
    pub pause: Duration,
    /// True if the rights of nodes may have changed.
    pub needs_authorization: bool,
    /// True if the dispatcher has ended.
    pub is_closed: bool,
}

impl Unread {
    /// Adds all changes up to a revision.
    pub fn add<'a>(&mut self, changes: impl Iterator<Item = &'a Arc<Change>>, revision: Revision) {
        self.revision = revision;
        if self.bytes > MAX_BYTES {
            self.dropped_after = self.changes.first().map(|first| first.event.object_revision() - 1);
            (self.changes, self.bytes) = (Vec::new(), 0);
        }
        if self.dropped_after.is_none() {
            for change in changes {
                self.bytes += change.item.bytes;
                self.changes.push(change.clone());
            }
        }
    }
}

#[derive(Default)]
pub struct Inbox {
    unread: Mutex<Unread>,
    changed: Notify,
}

impl Inbox {
    /// Changes the content, and wakes the watch.
    pub fn update(&self, change: impl FnOnce(&mut Unread)) {
        change(&mut self.unread.lock());
        self.changed.notify_one();
    }

    /// Waits for an update, and empties the inbox.
    pub async fn take(&self) -> Unread {
        self.changed.notified().await;
        std::mem::take(&mut *self.unread.lock())
    }
}
