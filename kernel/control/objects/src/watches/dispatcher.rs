//! The tasks that read changes for watches: one for each resource, and for each single object, while it is watched.
use super::{
    groups::{Groups, WatchMember},
    index::LabelIndex,
    start::Start,
    turns,
};
use futures::{
    FutureExt, StreamExt,
    channel::{mpsc, oneshot},
};
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Revision, Selection, plugin};
use sampan_replica::{Batch, Changes, ReplicaHandle};
use sampan_state::{Event, EventKind, Snapshot};
use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, Interval, MissedTickBehavior};

/// Interval of bookmarks, which tell the client up to which revision it has missed nothing.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);

/// Shortest interval of the bookmarks after changes that a watch has left out.
const SKIPPED_INTERVAL: Duration = Duration::from_secs(10);

/// Time for which a result of [`turns::longest_round`] is used.
const ROUND_LIFETIME: Duration = Duration::from_secs(10);

/// Each watch sends at most one of each, which bounds their channel.
enum Request {
    Add(WatchMember, oneshot::Sender<Box<Start>>),
    Remove(WatchMember),
}

/// A watch's place in a dispatcher, until it is dropped.
pub struct Subscription {
    pub member: WatchMember,
    requests: mpsc::UnboundedSender<Request>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let _ = self.requests.unbounded_send(Request::Remove(self.member.clone()));
    }
}

/// The running dispatchers, by [`scope_of`] their watches. Clones share them.
#[derive(Clone, Default)]
pub struct Dispatchers(Arc<Mutex<HashMap<Key, mpsc::UnboundedSender<Request>>>>);

/// Returns the key of the one object in a namespace that a selection names, or else a key with only its resource.
fn scope_of(selection: &Selection) -> Key {
    match selection.fields.name() {
        Some(name) if selection.resource != "*" && !selection.namespace.is_empty() => {
            Key::new(&selection.resource, &selection.namespace, name)
        }
        _ => Key::new(&selection.resource, "", ""),
    }
}

pub fn interrupted() -> ApiError {
    ApiError::unavailable("the watch was interrupted: watch again")
}

impl Dispatchers {
    /// # Errors
    /// `Unavailable` if the replica is closed, or has just replaced its state.
    pub async fn subscribe(
        &self,
        replica: &ReplicaHandle,
        member: WatchMember,
    ) -> Result<(Subscription, Box<Start>), ApiError> {
        let (reply, start) = oneshot::channel();
        let mut subscription = {
            let mut running = self.0.lock();
            let requests = match running.entry(scope_of(&member.filter.selection)) {
                Entry::Occupied(entry) => entry.get().clone(),
                Entry::Vacant(entry) => {
                    let dispatcher = Dispatcher::new(replica, entry.key().clone()).map_err(|_| interrupted())?;
                    let (sender, receiver) = mpsc::unbounded();
                    sampan_tasks::supervision::spawn_loop(dispatcher.run(receiver, self.clone()));
                    entry.insert(sender).clone()
                }
            };
            // The lock keeps the dispatcher from ending as idle before it has this request.
            let _ = requests.unbounded_send(Request::Add(member.clone(), reply));
            Subscription { member, requests }
        };
        // A call that is cancelled here drops the subscription, whose `Remove` follows the `Add`.
        let start = start.await.map_err(|_| interrupted())?;
        if let Some(filter) = &start.shared {
            subscription.member.filter = filter.clone();
        }
        Ok((subscription, start))
    }
}

struct Dispatcher {
    replica: ReplicaHandle,
    scope: Key,
    changes: Changes,
    /// The groups and the index have all changes up to here.
    revision: Revision,
    groups: Groups,
    /// Built for the first node that selects by a label: other clients are too few to pay for its memory.
    labels: Option<LabelIndex>,
    /// With the time at which it was read.
    longest_round: Option<(Duration, Instant)>,
}

fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Its methods return `None` if the replica is closed, or changes are lost.
impl Dispatcher {
    fn new(replica: &ReplicaHandle, scope: Key) -> Result<Self, ApiError> {
        let revision = replica.snapshot().revision();
        let changes = if scope.name.is_empty() {
            replica.watch_only(revision, vec![scope.resource.to_string(), plugin::RESOURCE.to_owned()])?
        } else {
            replica.watch_object(revision, scope.clone())?
        };
        Ok(Dispatcher {
            replica: replica.clone(),
            scope,
            changes,
            revision,
            groups: Groups::default(),
            labels: None,
            longest_round: None,
        })
    }

    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<Request>, all: Dispatchers) {
        if self.serve(&mut requests, &all).await.is_none() {
            all.0.lock().remove(&self.scope);
            self.groups.update_all(|unread| unread.is_closed = true);
        }
    }

    /// Runs until no watch is left.
    async fn serve(&mut self, requests: &mut mpsc::UnboundedReceiver<Request>, all: &Dispatchers) -> Option<()> {
        let mut periodic = every(BOOKMARK_INTERVAL);
        let mut skipped = every(SKIPPED_INTERVAL);
        let mut turns = every(turns::INTERVAL);
        loop {
            while self.groups.is_empty() {
                let mut running = all.0.lock();
                let Some(request) = requests.next().now_or_never() else {
                    running.remove(&self.scope);
                    return Some(());
                };
                drop(running);
                self.answer(request?)?;
            }
            tokio::select! {
                batch = self.changes.next() => self.dispatch(batch?),
                request = requests.next() => self.answer(request?)?,
                _ = periodic.tick() => self.bookmark(true)?,
                _ = skipped.tick(), if self.groups.has_skipped => self.bookmark(false)?,
                _ = turns.tick(), if self.groups.has_backlog => self.take_turns(),
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    fn answer(&mut self, request: Request) -> Option<()> {
        match request {
            Request::Remove(member) => self.groups.remove(&member),
            Request::Add(member, reply) => {
                let state = self.catch_up()?;
                let selection = &member.filter.selection;
                let is_indexed = !member.node.is_empty() && self.scope.name.is_empty() && self.scope.resource != "*";
                let label = selection.labels.required_labels().next().filter(|_| is_indexed);
                let build = || LabelIndex::of(&selection.resource, &state);
                let keys = label.map(|label| self.labels.get_or_insert_with(build).keys(selection, label));
                let shared = self.groups.add(&member, self.revision);
                let _ = reply.send(Box::new(Start { state, shared, keys }));
            }
        }
        Some(())
    }

    fn take_turns(&mut self) {
        self.longest_round.take_if(|(_, read)| read.elapsed() > ROUND_LIFETIME);
        let read = || (turns::longest_round(&self.replica.snapshot()), Instant::now());
        let (longest_round, _) = *self.longest_round.get_or_insert_with(read);
        self.groups.take_turns(self.revision, longest_round);
    }

    fn bookmark(&mut self, is_periodic: bool) -> Option<()> {
        self.catch_up()?;
        self.groups.bookmark(self.revision, is_periodic);
        Some(())
    }

    /// Dispatches all changes up to the newest state, and returns that.
    fn catch_up(&mut self) -> Option<Snapshot> {
        // The history may no longer reach back to the last change of a quiet resource, so the reader comes first.
        let batch = loop {
            if let Some(revision) = self.changes.read_up_to() {
                break Batch {
                    events: Vec::new(),
                    revision,
                };
            }
            if let Some(batch) = self.changes.next().now_or_never() {
                break batch?;
            }
        };
        self.dispatch(batch);
        let state = self.replica.snapshot();
        let events = state.since(self.revision).ok()?;
        let revision = state.revision();
        self.dispatch(Batch { events, revision });
        Some(state)
    }

    fn dispatch(&mut self, Batch { mut events, revision }: Batch) {
        events.retain(|event| event.revision > self.revision);
        self.revision = self.revision.max(revision);
        if events.iter().any(|event| changes_rights(event)) {
            self.groups.update_all(|unread| unread.needs_authorization = true);
        }
        events.retain(|event| self.scope.resource == "*" || self.scope.resource == event.key.resource);
        if let Some(labels) = &mut self.labels {
            events.iter().for_each(|event| labels.apply(event));
        }
        self.groups.deliver(&events, self.revision);
    }
}

/// Returns whether the change of a plugin changes what nodes may read.
fn changes_rights(event: &Event) -> bool {
    let opened = |plugin: Option<&sampan_api::Object>| plugin.map(plugin::node_reads::of).unwrap_or_default();
    event.key.resource == plugin::RESOURCE
        && opened(event.previous.as_deref()) != opened((event.kind != EventKind::Deleted).then_some(&event.object))
}
