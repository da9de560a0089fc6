//! Watches objects: sends the current ones, then the changes that match a selection.
mod encoding;
mod queue;

pub use encoding::RecentJson;

use super::{
    Reader,
    custom::Kinds,
    hooks::{self, Origin},
    list_at_revision::Listing,
};
use crate::{ResponseStream, api_server::request_span};
use encoding::Queued;
use futures::{FutureExt, TryStreamExt, future::OptionFuture};
use queue::Queue;
use sampan_api::{
    ApiError, Key, Object, Reason, Revision, Selection, ingress_references::is_of_gateway_api, plugin, rpc,
};
use sampan_auth::{
    authorization::{self, Verb, View},
    pki::{Identity, MASTERS},
};
use sampan_custom::KindVersion;
use sampan_kinds::strategy_of;
use sampan_replica::Changes;
use sampan_state::{Event, EventKind, Snapshot};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

/// Interval of bookmarks, which tell the client up to which revision it has missed nothing.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);

/// Time in which a client must read an event after the history has been compacted past its watch. Only the watch then keeps the
/// queued objects in memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

impl Reader {
    pub(super) async fn watch(
        &self,
        who: &Identity,
        request: &rpc::WatchRequest,
    ) -> Result<ResponseStream<rpc::WatchEvent>, ApiError> {
        let (selection, custom) = match request.selection.as_ref() {
            // A node gets these objects as they are stored, so its watch needs no definition and outlasts one.
            Some(asked) if who.node().is_some() && !who.is_rest && is_of_gateway_api(&asked.resource) => {
                (Selection::try_from(asked)?, None)
            }
            asked => self.kinds.resolve_selection(asked).await?,
        };
        request_span::record_selection(&selection);
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        let view = authorize(who, &selection, &state)?;
        if hooks::of(&selection.resource).origin == Origin::Measured {
            return Err(hooks::only_read(&selection.resource));
        }
        let from = if request.revision == 0 {
            state.revision()
        } else {
            request.revision
        };
        if from > state.revision() {
            let message = format!(
                "revision {from} is ahead of the cluster's revision, {}: the cluster was restored; list again",
                state.revision()
            );
            return Err(ApiError::new(Reason::Expired, message));
        }
        authorization::check_resumption(who, &selection, from, &state)?;
        let changes = match only_object(&selection) {
            Some(key) => self.replica.watch_object(from, key)?,
            None => self.replica.watch_only(from, followed(who, &selection))?,
        };
        let (events, receiver) = Queue::open();
        let has_fixed_rights =
            who.token.is_none() && ((who.node().is_some() && selection.fields.name().is_none()) || who.is_in(MASTERS));
        let mut watcher = Watcher {
            who: who.clone(),
            is_reauthorized: !has_fixed_rights || strategy_of(&selection.resource).is_confidential,
            view,
            // A clone has no spare capacity.
            selection: selection.clone(),
            custom: custom.map(|custom| (custom, self.kinds.clone())),
            events,
            synced_revision: from,
            replica: self.replica.clone(),
            // Each watch polls a token of its own, so that they do not wait for one lock.
            serving: self.serving.child_token(),
            recent: self.recent_json.clone(),
        };
        let first = (request.revision == 0).then(|| Box::new(state));
        let stop = watcher.serving.clone().drop_guard();
        tokio::spawn(async move {
            if let Err(End(Some(error))) = watcher.follow(first, changes).await {
                watcher.events.end(error);
            }
        });
        let recent = self.recent_json.clone();
        let events = receiver.map_ok(move |event| {
            let _held = &stop;
            recent.encode(event)
        });
        Ok(Box::pin(events.map_err(tonic::Status::from)))
    }
}

/// Returns the key of the one object that a selection names by resource, namespace and name.
fn only_object(selection: &Selection) -> Option<Key> {
    let name = selection.fields.name()?;
    let is_one = selection.resource != "*" && !selection.namespace.is_empty();
    is_one.then(|| Key::new(&selection.resource, &selection.namespace, name))
}

/// Returns the resources whose changes concern a watch.
fn followed(who: &Identity, selection: &Selection) -> Vec<String> {
    let plugins = authorization::depends_on_plugins(who, selection).then(|| plugin::RESOURCE.to_owned());
    [selection.resource.clone()].into_iter().chain(plugins).collect()
}

fn authorize(who: &Identity, selection: &Selection, state: &Snapshot) -> Result<View, ApiError> {
    if let Some(token) = &who.token {
        token.remaining(state)?;
    }
    authorization::check_selection(who, Verb::Watch, selection, state)
}

/// The end of a watch, with the error for the client unless that has disconnected.
struct End(Option<ApiError>);

impl From<ApiError> for End {
    fn from(error: ApiError) -> Self {
        End(Some(error))
    }
}

struct Watcher {
    who: Identity,
    /// True if the right to watch can end before the watch does.
    is_reauthorized: bool,
    view: View,
    selection: Selection,
    /// The version in which the client sees custom objects, and their conversion.
    custom: Option<(KindVersion, Arc<Kinds>)>,
    events: Queue,
    /// The revision up to which the client has missed nothing.
    synced_revision: Revision,
    replica: sampan_replica::ReplicaHandle,
    /// Cancelled when the server stops, or the client is gone.
    serving: CancellationToken,
    recent: Arc<RecentJson>,
}

impl Watcher {
    /// The futures that send are boxed, so that an idle watch has no room for them.
    async fn follow(&mut self, first: Option<Box<Snapshot>>, mut changes: Changes) -> Result<(), End> {
        if let Some(state) = first {
            Box::pin(self.all(*state)).await?;
        }
        let mut bookmarks =
            tokio::time::interval_at(tokio::time::Instant::now() + BOOKMARK_INTERVAL, BOOKMARK_INTERVAL);
        bookmarks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // These last as long as the watch, so that a change does not register them again.
        let mut stopped = pin!(self.serving.cancelled());
        let mut leader_lost = pin!(self.replica.leader_lost());
        let token = self.who.token.as_ref();
        let mut token_ended = OptionFuture::from(token.map(|token| Box::pin(token.ended(&self.replica))));
        let error = loop {
            tokio::select! {
                () = &mut stopped => break ApiError::unavailable("the control plane is shutting down"),
                // Another server may have newer changes than this one.
                error = &mut leader_lost => break error,
                Some(error) = &mut token_ended, if token.is_some() => break error,
                _ = bookmarks.tick() => {
                    self.recent.clear();
                    self.synced_revision = changes
                        .read_up_to()
                        .map_or(self.synced_revision, |read| read.max(self.synced_revision));
                    Box::pin(self.bookmark()).await?;
                }
                batch = changes.next() => {
                    let Some(batch) = batch else {
                        // A new watch returns the reason.
                        let why = self.replica.watch(self.synced_revision).err();
                        break why.unwrap_or_else(|| ApiError::unavailable("the watch was interrupted: watch again"));
                    };
                    Box::pin(self.send_changes(&batch.events)).await?;
                    self.synced_revision = batch.revision;
                }
            }
        };
        Err(error.into())
    }

    /// Sends changes, or ends the watch: roles can be taken away, and a node's right to a Secret ends with its last pod that
    /// names it.
    async fn send_changes(&self, events: &[Arc<Event>]) -> Result<(), End> {
        let mut viewed = None;
        if let Some((custom, kinds)) = &self.custom {
            let custom = custom.renewed(&self.replica.snapshot());
            viewed = Some(Box::pin(kinds.view_events(&custom, &self.selection, events)).await?);
        }
        let mut unread = viewed.as_deref().unwrap_or(events).iter();
        let mut next = unread.find_map(|event| seen(&self.selection, event));
        let has_plugin = self.who.node().is_some() && events.iter().any(|event| event.key.resource == plugin::RESOURCE);
        // One check suffices, since all these changes were made before it.
        if (has_plugin || (next.is_some() && self.is_reauthorized))
            && authorize(&self.who, &self.selection, &self.replica.snapshot())? != self.view
        {
            return Err(ApiError::new(Reason::Expired, "the rights of the node have changed: list again").into());
        }
        while let Some(mut event) = next {
            next = unread.find_map(|event| seen(&self.selection, event));
            event.continues = next.as_ref().is_some_and(|next| next.revision == event.revision);
            self.send(event).await?;
        }
        Ok(())
    }

    async fn send(&self, mut event: Queued) -> Result<(), End> {
        event.is_reduced = event
            .object
            .as_ref()
            .is_some_and(|(key, object)| self.view.reduces(key, object));
        let mut sending = pin!(self.events.send(event));
        // Most events find room, and need no timer.
        let mut sent = sending.as_mut().now_or_never();
        while sent.is_none() {
            sent = Box::pin(tokio::time::timeout(STALL_TIMEOUT, sending.as_mut()))
                .await
                .ok();
            if sent.is_none() && self.synced_revision < self.replica.snapshot().compacted() {
                let message =
                    "the watch was not read, and its events are no longer kept: list again and watch from there";
                return Err(ApiError::new(Reason::Expired, message).into());
            }
        }
        if sent == Some(true) { Ok(()) } else { Err(End(None)) }
    }

    async fn bookmark(&self) -> Result<(), End> {
        let event = Queued {
            kind: rpc::EventType::Bookmark,
            object: None,
            revision: self.synced_revision,
            is_change: false,
            is_reduced: false,
            continues: false,
        };
        self.send(event).await
    }

    /// Sends all selected objects as added, and a bookmark.
    async fn all(&self, state: Snapshot) -> Result<(), End> {
        let mut viewed = Vec::new();
        if let Some((custom, kinds)) = &self.custom {
            let (custom, listing) = (custom.renewed(&state), Listing::of(state.clone()));
            viewed = kinds
                .list_custom(&custom, &listing, &self.selection, None, usize::MAX)
                .await?;
        }
        let stored = self.custom.is_none().then(|| state.list(&self.selection));
        for (key, object) in viewed.into_iter().chain(stored.into_iter().flatten()) {
            let event = Queued {
                kind: rpc::EventType::Added,
                revision: object.metadata.resource_version,
                object: Some((key, object)),
                is_change: false,
                is_reduced: false,
                continues: false,
            };
            self.send(event).await?;
        }
        self.bookmark().await
    }
}

/// Converts a change for a selection: an object that starts matching is added, one that no longer matches is deleted.
fn seen(selection: &Selection, event: &Event) -> Option<Queued> {
    if !selection.matches_key(&event.key) {
        return None;
    }
    let selected = |object: &Object| selection.matches(&event.key, object);
    let before = event.previous.as_ref().filter(|object| selected(object));
    let after = Some(&event.object).filter(|object| event.kind != EventKind::Deleted && selected(object));
    let (kind, object) = match (before, after) {
        (None, None) => return None,
        (None, Some(object)) => (rpc::EventType::Added, object),
        (Some(_), Some(object)) => (rpc::EventType::Modified, object),
        (Some(last), None) => (rpc::EventType::Deleted, last),
    };
    Some(Queued {
        kind,
        object: Some((event.key.clone(), object.clone())),
        revision: event.revision,
        is_change: true,
        is_reduced: false,
        continues: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Key, LabelSelector};

    fn object(label: &str) -> Arc<Object> {
        let mut object = Object::default();
        object.metadata.labels.insert("app".to_owned(), label.to_owned());
        Arc::new(object)
    }

    #[test]
    fn a_selection_makes_its_own_beginnings_and_ends() {
        use rpc::EventType::{Added, Deleted, Modified};
        let selection = Selection {
            labels: LabelSelector::parse("app=a").unwrap(),
            ..Selection::of("pods")
        };
        let change = |kind, before: Option<&str>, after: &str| Event {
            kind,
            revision: 7,
            key: Key::new("pods", "default", "p"),
            object: object(after),
            previous: before.map(object),
        };
        let cases = [
            (change(EventKind::Added, None, "a"), Some(Added)),
            (change(EventKind::Added, None, "b"), None),
            (change(EventKind::Modified, Some("b"), "a"), Some(Added)),
            (change(EventKind::Modified, Some("a"), "a"), Some(Modified)),
            (change(EventKind::Modified, Some("a"), "b"), Some(Deleted)),
            (change(EventKind::Modified, Some("b"), "b"), None),
            (change(EventKind::Deleted, Some("a"), "a"), Some(Deleted)),
            (change(EventKind::Deleted, Some("b"), "b"), None),
        ];
        for (event, expected) in cases {
            assert_eq!(seen(&selection, &event).map(|event| event.kind), expected, "{event:?}");
        }
        let left = seen(&selection, &change(EventKind::Modified, Some("a"), "b")).unwrap();
        let left = RecentJson::default().encode(left).object.unwrap();
        assert_eq!(left.object().unwrap().metadata.resource_version, 7);
    }
}
