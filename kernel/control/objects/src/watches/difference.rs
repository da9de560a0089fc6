//! Several changes as one revision, with at most one event for each object. A Node changes several times while it joins, and an
//! EndpointSlice for each pod of a rollout.
use super::{
    batch::{Batch, Queued},
    filter::{Audience, Change},
};
use sampan_api::{Revision, rpc::EventType};
use std::{collections::HashMap, sync::Arc};

/// The events that bring the watches of a group up to a revision.
pub struct Difference {
    /// The revision before the first change.
    pub after: Revision,
    pub revision: Revision,
    /// The events that only the node of their object gets, before the others.
    pub of_own_nodes: Vec<Queued>,
    /// The events for all, and a bookmark, without which the client would resume from a state that it does not have.
    pub batches: Vec<Arc<Batch>>,
    is_for_all: bool,
    /// The size of the objects in memory.
    pub bytes: usize,
}

/// The changes of one object.
struct Span<'a> {
    first: &'a Change,
    last: &'a Change,
    /// The position of the last among all changes.
    end: usize,
    is_for_all: bool,
}

impl Difference {
    /// `changes` are all up to `revision` that a watch of the group sees.
    pub fn of(changes: &[Arc<Change>], revision: Revision, is_reduced: bool) -> Self {
        let mut for_all = Vec::new();
        let mut of_own_nodes = Vec::new();
        for span in spans(changes) {
            let events = if span.is_for_all {
                &mut for_all
            } else {
                &mut of_own_nodes
            };
            events.extend(span.event(revision, is_reduced));
        }

        Difference {
            after: changes
                .first()
                .map_or(revision, |first| first.event.object_revision() - 1),
            revision,
            is_for_all: !for_all.is_empty(),
            bytes: for_all.iter().chain(&of_own_nodes).map(Queued::bytes).sum(),
            batches: Batch::split(for_all.into_iter().chain([Queued::bookmark(revision)])),
            of_own_nodes,
        }
    }

    /// Returns whether a node gets more than the bookmark.
    pub fn concerns(&self, node: &str) -> bool {
        self.is_for_all || self.of_own_nodes.iter().any(|event| event.is_reduced_of(Some(node)))
    }
}

/// Sorts the objects by their last changes, so that one is deleted before another gets its name.
fn spans(changes: &[Arc<Change>]) -> Vec<Span<'_>> {
    let mut by_uid = HashMap::new();
    for (end, change) in changes.iter().enumerate() {
        let span = by_uid.entry(&change.event.object.metadata.uid).or_insert(Span {
            first: change,
            last: change,
            end,
            is_for_all: false,
        });
        span.last = change;
        span.end = end;
        span.is_for_all |= change.audience == Audience::All;
    }

    let mut spans = Vec::from_iter(by_uid.into_values());
    spans.sort_unstable_by_key(|span| span.end);
    spans
}

impl Span<'_> {
    /// Returns None for an object that has come and gone.
    fn event(&self, revision: Revision, is_reduced: bool) -> Option<Queued> {
        let Span { first, last, .. } = *self;
        let (kind, patch) = match (first.kind, last.kind) {
            (EventType::Added, EventType::Deleted) => return None,
            (EventType::Added, _) => (EventType::Added, None),
            (_, EventType::Deleted) => (EventType::Deleted, None),
            _ if std::ptr::eq(first, last) => (EventType::Modified, last.patch.clone()),
            _ => (
                EventType::Modified,
                first.base.as_ref().and_then(|base| last.item.patch_of(base)),
            ),
        };

        Some(Queued {
            kind,
            item: Some(last.item.clone()),
            // A patch has no other place for the revision of its object.
            revision: if patch.is_some() {
                last.event.object_revision()
            } else {
                revision
            },
            patch,
            is_reduced,
            continues: true,
        })
    }
}
