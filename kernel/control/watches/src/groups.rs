//! The watches of a dispatcher, grouped by their filters. A change is matched once for each group that the index finds.
use crate::{
    filter::{Audience, Change, Filter},
    inbox::{Inbox, Unread},
    index::{term_of, terms_of},
    item::Items,
    resumption::MAX_UNKNOWN_REVISIONS,
};
use sampan_api::Revision;
use sampan_state::Event;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

/// A watch as its dispatcher knows it.
#[derive(Clone)]
pub struct Member {
    pub filter: Arc<Filter>,
    /// Empty unless the client is an agent.
    pub node: Arc<str>,
    pub inbox: Arc<Inbox>,
}

impl Member {
    fn id(&self) -> (Arc<str>, usize) {
        (self.node.clone(), Arc::as_ptr(&self.inbox).addr())
    }
}

struct Group {
    filter: Arc<Filter>,
    /// By [`Member::id`].
    inboxes: BTreeMap<(Arc<str>, usize), Arc<Inbox>>,
    /// All members know this revision, or a later one.
    bookmarked: Revision,
    /// True if a change since then was left out for a member.
    has_skipped: bool,
}

impl Group {
    fn deliver(&mut self, changes: &[Arc<Change>], revision: Revision) {
        let for_all = Vec::from_iter(changes.iter().filter(|change| change.audience == Audience::All));
        self.has_skipped |= for_all.len() < changes.len();
        let for_one = changes.iter().filter(|change| change.audience == Audience::OwnNode);
        let nodes = BTreeSet::from_iter(for_one.map(|change| change.item.node()));
        for &node in &nodes {
            let name = Arc::<str>::from(node);
            for (_, inbox) in self.inboxes.range((name.clone(), 0)..=(name, usize::MAX)) {
                inbox
                    .update(|unread| unread.add(changes.iter().filter(|change| change.concerns(Some(node))), revision));
            }
        }
        if !for_all.is_empty() {
            for (_, inbox) in self.inboxes.iter().filter(|((node, _), _)| !nodes.contains(&**node)) {
                inbox.update(|unread| unread.add(for_all.iter().copied(), revision));
            }
        }
    }
}

#[derive(Default)]
pub struct Groups {
    by_term: HashMap<u64, Vec<Group>>,
    /// True if a group has skipped a change since the last bookmarks.
    pub has_skipped: bool,
}

impl Groups {
    pub fn is_empty(&self) -> bool {
        self.by_term.is_empty()
    }

    /// Adds a watch at a revision. Returns the filter of its group if that has other members.
    pub fn add(&mut self, member: &Member, revision: Revision) -> Option<Arc<Filter>> {
        let groups = self.by_term.entry(term_of(&member.filter.selection)).or_default();
        if let Some(group) = groups.iter_mut().find(|group| group.filter == member.filter) {
            group.inboxes.insert(member.id(), member.inbox.clone());
            return Some(group.filter.clone());
        }
        groups.push(Group {
            filter: member.filter.clone(),
            inboxes: BTreeMap::from([(member.id(), member.inbox.clone())]),
            bookmarked: revision,
            has_skipped: false,
        });
        None
    }

    pub fn remove(&mut self, member: &Member) {
        let (term, id) = (term_of(&member.filter.selection), member.id());
        let Some(groups) = self.by_term.get_mut(&term) else {
            return;
        };
        groups.retain_mut(|group| {
            group.inboxes.remove(&id);
            !group.inboxes.is_empty()
        });
        if groups.is_empty() {
            self.by_term.remove(&term);
        }
    }

    /// Passes on all events up to a revision.
    pub fn deliver(&mut self, events: &[Arc<Event>], revision: Revision) {
        let items = Items::new(usize::MAX);
        let mut found = BTreeMap::<(u64, usize), Vec<Arc<Change>>>::new();
        for event in events {
            for term in terms_of(event) {
                for (at, group) in self.by_term.get(&term).into_iter().flatten().enumerate() {
                    if let Some(change) = group.filter.change(event, &items) {
                        found.entry((term, at)).or_default().push(Arc::new(change));
                    }
                }
            }
        }
        for ((term, at), changes) in found {
            if let Some(groups) = self.by_term.get_mut(&term) {
                groups[at].deliver(&changes, revision);
                self.has_skipped |= groups[at].has_skipped;
            }
        }
    }

    /// Sends bookmarks. A client with a digest gets one only if it would otherwise resume with the objects of skipped changes,
    /// or not at all. The others get the periodic ones.
    pub fn bookmark(&mut self, revision: Revision, is_periodic: bool) {
        self.has_skipped = false;
        for group in self.by_term.values_mut().flatten() {
            let is_due = if group.filter.has_digest {
                group.has_skipped || revision - group.bookmarked > MAX_UNKNOWN_REVISIONS / 8
            } else {
                is_periodic
            };
            if is_due {
                (group.bookmarked, group.has_skipped) = (revision, false);
                for inbox in group.inboxes.values() {
                    inbox.update(|unread| (unread.revision, unread.has_bookmark) = (revision, true));
                }
            }
        }
    }

    pub fn update_all(&self, change: fn(&mut Unread)) {
        let inboxes = self.by_term.values().flatten().flat_map(|group| group.inboxes.values());
        inboxes.for_each(|inbox| inbox.update(change));
    }
}
