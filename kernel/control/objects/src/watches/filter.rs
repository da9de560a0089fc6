//! Converts the events of the state to the changes that a watch sees.
use super::{
    item::{Item, Items},
    projection::Projection,
};
use bytes::Bytes;
use sampan_api::{Object, Selection, rpc::EventType};
use sampan_state::{Event, EventKind};
use std::sync::Arc;

/// All that decides which events a watch gets, but the name of its node.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Filter {
    pub selection: Selection,
    pub projection: Projection,
    /// True if the client takes a change as a patch. The projection then omits the revision.
    pub patches: bool,
    /// True if the objects of other nodes are reduced.
    pub is_reduced: bool,
    /// True if the client resumes by a digest, and so needs few bookmarks.
    pub has_digest: bool,
    /// True if the watches take turns.
    pub takes_turns: bool,
}

/// The watches of a filter that see a difference in a change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    All,
    /// Those of the object's node.
    OwnNode,
    Nobody,
}

/// An event that has passed a filter.
pub struct Change {
    pub event: Arc<Event>,
    pub kind: EventType,
    pub item: Arc<Item>,
    /// It is sent instead of the item.
    pub patch: Option<Bytes>,
    /// The item that the client has, if it takes patches.
    pub base: Option<Arc<Item>>,
    pub audience: Audience,
}

impl Change {
    pub fn concerns(&self, node: Option<&str>) -> bool {
        self.audience == Audience::All || (self.audience == Audience::OwnNode && node == Some(self.item.node()))
    }
}

impl Filter {
    /// Converts an event: an object that starts matching is added, and one that no longer matches is deleted.
    pub fn change(&self, event: &Arc<Event>, items: &Items) -> Option<Change> {
        let is_selected = |object: &&Arc<Object>| self.selection.matches(&event.key, object);
        let before = event.previous.as_ref().filter(is_selected);
        let after = (event.kind != EventKind::Deleted)
            .then_some(&event.object)
            .filter(is_selected);

        let stored =
            |object: &Arc<Object>| items.get(&event.key, object, object.metadata.resource_version, &self.projection);
        let (kind, item) = match (before, after) {
            (None, None) => return None,
            (None, Some(object)) => (EventType::Added, stored(object)),
            (Some(_), Some(object)) => (EventType::Modified, stored(object)),
            (Some(last), None) => (
                EventType::Deleted,
                items.get(&event.key, last, event.object_revision(), &self.projection),
            ),
        };

        let is_partial = self.is_reduced || !self.projection.is_whole();
        let compared = before.filter(|_| is_partial && kind == EventType::Modified);
        let audience = compared.map_or(Audience::All, |before| self.audience(&stored(before), &item));
        let is_patched = self.patches && !self.is_reduced && kind == EventType::Modified && audience == Audience::All;
        let base = before.filter(|_| is_patched).map(stored);

        Some(Change {
            audience,
            patch: base.as_ref().and_then(|base| item.patch_of(base)),
            base,
            event: event.clone(),
            kind,
            item,
        })
    }

    fn audience(&self, before: &Item, after: &Item) -> Audience {
        let differs = |is_reduced| before.content(is_reduced) != after.content(is_reduced);
        if differs(self.is_reduced) {
            Audience::All
        } else if self.is_reduced && (self.projection.is_whole() || before.node() != after.node() || differs(false)) {
            Audience::OwnNode
        } else {
            Audience::Nobody
        }
    }
}
