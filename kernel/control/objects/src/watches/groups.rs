//! The watches of a dispatcher, grouped by their filters. A change is matched once for each group that the index finds.
use super::{
    filter::{Audience, Change, Filter},
    inbox::{Inbox, Unread},
    index::{term_of, terms_of},
    item::Items,
    resumption::MAX_UNKNOWN_REVISIONS,
    turns::{self, Backlog, Place},
};
use sampan_api::{Revision, watch_delay};
use sampan_state::Event;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

/// A watch as its dispatcher knows it.
#[derive(Clone)]
pub struct WatchMember {
    pub filter: Arc<Filter>,
    /// Empty unless the client is an agent.
    pub node: Arc<str>,
    pub inbox: Arc<Inbox>,
}

impl WatchMember {
    fn id(&self) -> (Arc<str>, usize) {
        (self.node.clone(), Arc::as_ptr(&self.inbox).addr())
    }
}

struct Group {
    filter: Arc<Filter>,
    /// By [`WatchMember::id`].
    places: BTreeMap<(Arc<str>, usize), Place>,
    /// Empty unless the watches take turns.
    backlog: Backlog,
    /// All members know this revision or a later one, or will after their turn.
    bookmarked: Revision,
    /// True if a change since then was left out for a member.
    has_skipped: bool,
}

impl Group {
    fn deliver(&mut self, changes: &[Arc<Change>], revision: Revision) {
        let for_all = Vec::from_iter(changes.iter().filter(|change| change.audience == Audience::All));
        self.has_skipped |= for_all.len() < changes.len();
        if self.filter.takes_turns {
            self.backlog.add(changes);
            return self.pass_on_if_urgent(revision);
        }

        let for_one = changes.iter().filter(|change| change.audience == Audience::OwnNode);
        let nodes = BTreeSet::from_iter(for_one.map(|change| change.item.node()));
        for &node in &nodes {
            let name = Arc::<str>::from(node);
            for (_, Place { inbox, .. }) in self.places.range((name.clone(), 0)..=(name, usize::MAX)) {
                inbox
                    .update(|unread| unread.add(changes.iter().filter(|change| change.concerns(Some(node))), revision));
            }
        }
        if !for_all.is_empty() {
            for (_, place) in self.places.iter().filter(|((node, _), _)| !nodes.contains(&**node)) {
                place
                    .inbox
                    .update(|unread| unread.add(for_all.iter().copied(), revision));
            }
        }
    }

    fn bookmark(&mut self, revision: Revision) {
        (self.bookmarked, self.has_skipped) = (revision, false);
        if self.filter.takes_turns {
            self.backlog.add_bookmark(revision);
            return self.pass_on_if_urgent(revision);
        }
        for Place { inbox, .. } in self.places.values() {
            inbox.update(|unread| (unread.revision, unread.has_bookmark) = (revision, true));
        }
    }

    /// Gives all watches their turn now, if they are few or the backlog is full.
    fn pass_on_if_urgent(&mut self, revision: Revision) {
        if self.places.len() < watch_delay::MIN_NODES || self.backlog.is_full() {
            self.take_turn(usize::MAX, revision);
        }
    }

    fn take_turn(&mut self, size: usize, revision: Revision) {
        let places = self.places.iter_mut().map(|((node, _), place)| (&**node, place));
        self.backlog.take_turn(places, size, revision, self.filter.is_reduced);
    }
}

#[derive(Default)]
pub struct Groups {
    by_term: HashMap<u64, Vec<Group>>,
    /// True if a group has skipped a change since the last bookmarks.
    pub has_skipped: bool,
    /// True if a watch may be waiting for its turn.
    pub has_backlog: bool,
}

impl Groups {
    pub fn is_empty(&self) -> bool {
        self.by_term.is_empty()
    }

    /// Adds a watch at a revision. Returns the filter of its group if that has other members.
    pub fn add(&mut self, member: &WatchMember, revision: Revision) -> Option<Arc<Filter>> {
        let inbox = member.inbox.clone();
        let place = Place { inbox, revision };
        let groups = self.by_term.entry(term_of(&member.filter.selection)).or_default();
        if let Some(group) = groups.iter_mut().find(|group| group.filter == member.filter) {
            group.places.insert(member.id(), place);
            return Some(group.filter.clone());
        }
        groups.push(Group {
            filter: member.filter.clone(),
            places: BTreeMap::from([(member.id(), place)]),
            backlog: Backlog::default(),
            bookmarked: revision,
            has_skipped: false,
        });
        None
    }

    pub fn remove(&mut self, member: &WatchMember) {
        let term = term_of(&member.filter.selection);
        let id = member.id();
        let Some(groups) = self.by_term.get_mut(&term) else {
            return;
        };
        groups.retain_mut(|group| {
            group.places.remove(&id);
            !group.places.is_empty()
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
                self.has_backlog |= !groups[at].backlog.is_empty();
            }
        }
    }

    /// Brings the next watches of each group with a backlog to a revision, up to which all events were delivered.
    pub fn take_turns(&mut self, revision: Revision, longest_round: Duration) {
        self.has_backlog = false;
        let groups = self.by_term.values_mut().flatten();
        for group in groups.filter(|group| !group.backlog.is_empty()) {
            group.take_turn(turns::size(group.places.len(), longest_round), revision);
            self.has_backlog |= !group.backlog.is_empty();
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
                group.bookmark(revision);
                self.has_backlog |= !group.backlog.is_empty();
            }
        }
    }

    pub fn update_all(&self, change: fn(&mut Unread)) {
        let places = self.by_term.values().flatten().flat_map(|group| group.places.values());
        places.for_each(|place| place.inbox.update(change));
    }
}
