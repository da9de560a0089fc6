//! The watches of a dispatcher, grouped by their filters. A change is matched once for each group that the index finds.
use super::{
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
    time::Duration,
};

/// Watches of agents from which on a group pauses between its messages, and the pause for each of them.
const MIN_PACED: u32 = 64;
const PAUSE_PER_WATCH: Duration = Duration::from_micros(500);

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
    inboxes: BTreeMap<(Arc<str>, usize), Arc<Inbox>>,
    /// All members know this revision, or a later one.
    bookmarked: Revision,
    /// True if a change since then was left out for a member.
    has_skipped: bool,
}

impl Group {
    /// A packet costs both sides more than an event does, so frequent changes that go to many nodes share their packets.
    fn pause(&self) -> Duration {
        let watches = u32::try_from(self.inboxes.len()).unwrap_or(u32::MAX);
        let longest_ms = match self.filter.selection.resource.as_str() {
            _ if watches < MIN_PACED || !self.filter.has_digest => 0,
            "nodes" => 500,
            // A pod is stopped 500 ms after its own node has seen it leave the slices.
            "endpointslices.discovery.k8s.io" => 200,
            // A pod must not overtake its policies and Services.
            _ => 0,
        };
        (PAUSE_PER_WATCH * watches).min(Duration::from_millis(longest_ms))
    }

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
            let pause = self.pause();
            for (_, inbox) in self.inboxes.iter().filter(|((node, _), _)| !nodes.contains(&**node)) {
                inbox.update(|unread| {
                    unread.add(for_all.iter().copied(), revision);
                    unread.pause = pause;
                });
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
    pub fn add(&mut self, member: &WatchMember, revision: Revision) -> Option<Arc<Filter>> {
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

    pub fn remove(&mut self, member: &WatchMember) {
        let term = term_of(&member.filter.selection);
        let id = member.id();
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use sampan_api::{Key, Selection};
    use sampan_state::EventKind;

    fn pause_ms(resource: &str, watches: usize) -> u128 {
        let filter = Arc::new(Filter {
            selection: Selection::of(resource),
            has_digest: true,
            ..Filter::default()
        });
        let (mut groups, inbox) = (Groups::default(), Arc::<Inbox>::default());
        for number in 0..watches {
            let (filter, node, inbox) = (filter.clone(), number.to_string().into(), inbox.clone());
            groups.add(&WatchMember { filter, node, inbox }, 0);
        }
        let event = Event {
            cause: Default::default(),
            kind: EventKind::Added,
            revision: 1,
            key: Key::new(resource, "", "a"),
            object: Arc::default(),
            previous: None,
        };
        groups.deliver(&[Arc::new(event)], 1);
        inbox.take().now_or_never().unwrap().pause.as_millis()
    }

    #[test]
    fn only_large_groups_pause_and_never_those_of_policies() {
        assert_eq!([10, 100, 2000].map(|watches| pause_ms("nodes", watches)), [0, 50, 500]);
        assert_eq!(pause_ms("networkpolicies.networking.k8s.io", 2000), 0);
    }
}
