//! The changes that a watch has yet to read. A dispatcher waits for no watch: a slow one reads from the history.
use super::{difference::Difference, filter::Change};
use parking_lot::Mutex;
use sampan_api::Revision;
use std::sync::Arc;
use tokio::sync::Notify;

/// Bytes of unread objects above which they are dropped. All watches share these objects.
const MAX_BYTES: usize = 4 << 20;

#[derive(Default)]
pub struct Unread {
    /// Whole revisions.
    pub changes: Vec<Arc<Change>>,
    /// Instead of those, for a watch that takes turns.
    pub differences: Vec<Arc<Difference>>,
    bytes: usize,
    /// The changes after this revision were dropped.
    pub dropped_after: Option<Revision>,
    /// The revision of the last change or bookmark; 0 if there is none.
    pub revision: Revision,
    pub has_bookmark: bool,
    /// True if the rights of nodes may have changed.
    pub needs_authorization: bool,
    /// True if the dispatcher has ended.
    pub is_closed: bool,
}

impl Unread {
    /// Adds all changes up to a revision.
    pub fn add<'a>(&mut self, changes: impl Iterator<Item = &'a Arc<Change>>, revision: Revision) {
        self.revision = revision;
        if self.has_room() {
            for change in changes {
                self.bytes += change.item.bytes;
                self.changes.push(change.clone());
            }
        }
    }

    pub fn add_difference(&mut self, difference: &Arc<Difference>) {
        self.revision = difference.revision;
        if self.has_room() {
            self.bytes += difference.bytes + size_of::<Difference>();
            self.differences.push(difference.clone());
        }
    }

    /// Drops the content if that is too much. Returns false from then on.
    fn has_room(&mut self) -> bool {
        if self.bytes > MAX_BYTES {
            let before_changes = self.changes.first().map(|first| first.event.object_revision() - 1);
            self.dropped_after = before_changes.or(self.differences.first().map(|first| first.after));
            (self.changes, self.differences, self.bytes) = (Vec::new(), Vec::new(), 0);
        }
        self.dropped_after.is_none()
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
