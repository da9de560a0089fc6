//! Watches objects: sends the current ones, then the changes that match a selection.
mod encoding;

pub use encoding::RecentJson;

use super::{
    super::ResponseStream, super::authorization, super::authorization::Verb, ApiServer, list_at_revision::Listing,
    read::selected,
};
use crate::{
    custom::KindVersion,
    pki::{Identity, MASTERS},
    replica::Changes,
};
use encoding::Queued;
use futures::{TryStreamExt, future::OptionFuture};
use sampan_api::{ApiError, Key, Object, Reason, Revision, Selection, rpc};
use sampan_state::{Event, EventKind, Snapshot};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// Interval of bookmarks, which tell the client up to which revision it has missed nothing.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);

/// Events queued for a slow client; later ones are read from the history.
const CHANNEL_CAPACITY: usize = 256;

impl ApiServer {
    pub(super) async fn watch(
        self: &Arc<Self>,
        who: &Identity,
        request: &rpc::WatchRequest,
    ) -> Result<ResponseStream<rpc::WatchEvent>, ApiError> {
        let (selection, custom) = self.resolve_selection(request.selection.as_ref()).await?;
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        authorize(who, &selection, &state)?;
        super::metrics::refuse_unless_read(&selection.resource)?;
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
        let changes = match only_object(&selection) {
            Some(key) => self.replica.watch_object(from, key)?,
            None => self.replica.watch_only(from, vec![selection.resource.clone()])?,
        };
        let (events, receiver) = mpsc::channel(CHANNEL_CAPACITY);
        let watcher = Watcher {
            who: who.clone(),
            selection,
            custom: custom.map(|custom| (custom, self.clone())),
            events,
            told: from,
            replica: self.replica.clone(),
            // Each watch polls a token of its own, so that they do not wait for one lock.
            serving: self.serving.child_token(),
            recent: self.recent_json.clone(),
        };
        let first = (request.revision == 0).then_some(state);
        tokio::spawn(watcher.run(first, changes));
        let recent = self.recent_json.clone();
        let events = ReceiverStream::new(receiver).map_ok(move |event| recent.encode(event));
        Ok(Box::pin(events.map_err(tonic::Status::from)))
    }
}

/// Returns the key of the one object that a selection names by resource, namespace and name.
fn only_object(selection: &Selection) -> Option<Key> {
    let name = selection.fields.name()?;
    let is_one = selection.resource != "*" && !selection.namespace.is_empty();
    is_one.then(|| Key::new(&selection.resource, &selection.namespace, name))
}

fn authorize(who: &Identity, selection: &Selection, state: &Snapshot) -> Result<(), ApiError> {
    if let Some(token) = &who.token {
        token.remaining(state)?;
    }
    authorization::check(who, Verb::Watch, &selected(selection), state)
}

/// The client has disconnected, or has lost its right to watch.
struct Gone;

struct Watcher {
    who: Identity,
    selection: Selection,
    /// The version in which the client sees custom objects, and the server that converts them.
    custom: Option<(KindVersion, Arc<ApiServer>)>,
    events: mpsc::Sender<Result<Queued, ApiError>>,
    /// The revision up to which the client has missed nothing.
    told: Revision,
    replica: crate::replica::ReplicaHandle,
    serving: CancellationToken,
    recent: Arc<RecentJson>,
}

impl Watcher {
    async fn run(mut self, first: Option<Snapshot>, mut changes: Changes) {
        if let Some(state) = first
            && Box::pin(self.all(state)).await.is_err()
        {
            return;
        }
        let mut bookmarks =
            tokio::time::interval_at(tokio::time::Instant::now() + BOOKMARK_INTERVAL, BOOKMARK_INTERVAL);
        bookmarks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // These last as long as the watch, so that a change does not register them again.
        let mut closed = pin!(self.events.closed());
        let mut stopped = pin!(self.serving.cancelled());
        let mut leader_lost = pin!(self.replica.leader_lost());
        let token = self.who.token.as_ref();
        let mut token_ended = OptionFuture::from(token.map(|token| Box::pin(token.ended(&self.replica))));
        let error = loop {
            tokio::select! {
                () = &mut closed => return,
                () = &mut stopped => {
                    let error = ApiError::unavailable("the control plane is shutting down");
                    return drop(self.events.try_send(Err(error)));
                }
                // Another server may have newer changes than this one.
                error = &mut leader_lost => break error,
                Some(error) = &mut token_ended, if token.is_some() => break error,
                _ = bookmarks.tick() => {
                    self.recent.clear();
                    self.told = changes.read_up_to().map_or(self.told, |read| read.max(self.told));
                    if self.bookmark().await.is_err() {
                        return;
                    }
                }
                batch = changes.next() => {
                    let Some(batch) = batch else {
                        // A new watch returns the reason.
                        let why = self.replica.watch(self.told).err();
                        break why.unwrap_or_else(|| ApiError::unavailable("the watch was interrupted: watch again"));
                    };
                    if self.send_changes(&batch.events).await.is_err() {
                        return;
                    }
                    self.told = batch.revision;
                }
            }
        };
        let _ = self.events.send(Err(error)).await;
    }

    /// Sends changes, or ends the watch: roles can be taken away, and a node's right to a Secret ends with its last pod that
    /// names it.
    async fn send_changes(&self, events: &[Arc<Event>]) -> Result<(), Gone> {
        let mut viewed = None;
        if let Some((custom, api)) = &self.custom {
            let custom = custom.renewed(&self.replica.snapshot());
            let events = Box::pin(api.view_events(&custom, &self.selection, events)).await;
            viewed = Some(self.or_end(events).await?);
        }
        let mut unread = viewed.as_deref().unwrap_or(events).iter();
        let mut next = unread.find_map(|event| seen(&self.selection, event));
        let who = &self.who;
        let has_fixed_rights = who.token.is_none() && (who.node().is_some() || who.is_in(MASTERS));
        // One check suffices, since all these changes were made before it.
        if next.is_some() && (self.selection.resource == "secrets" || !has_fixed_rights) {
            let allowed = authorize(who, &self.selection, &self.replica.snapshot());
            self.or_end(allowed).await?;
        }
        while let Some(mut event) = next {
            next = unread.find_map(|event| seen(&self.selection, event));
            event.continues = next.as_ref().is_some_and(|next| next.revision == event.revision);
            self.send(event).await?;
        }
        Ok(())
    }

    /// Ends the watch if a result is an error.
    async fn or_end<T>(&self, result: Result<T, ApiError>) -> Result<T, Gone> {
        if let Err(error) = &result {
            let _ = self.events.send(Err(error.clone())).await;
        }
        result.map_err(|_| Gone)
    }

    async fn send(&self, event: Queued) -> Result<(), Gone> {
        self.events.send(Ok(event)).await.map_err(|_| Gone)
    }

    async fn bookmark(&self) -> Result<(), Gone> {
        let event = Queued {
            kind: rpc::EventType::Bookmark,
            object: None,
            revision: self.told,
            is_change: false,
            continues: false,
        };
        self.send(event).await
    }

    /// Sends all selected objects as added, and a bookmark.
    async fn all(&self, state: Snapshot) -> Result<(), Gone> {
        let mut viewed = Vec::new();
        if let Some((custom, api)) = &self.custom {
            let (custom, listing) = (custom.renewed(&state), Listing::of(state.clone()));
            viewed = self
                .or_end(
                    api.list_custom(&custom, &listing, &self.selection, None, usize::MAX)
                        .await,
                )
                .await?;
        }
        let stored = self.custom.is_none().then(|| state.list(&self.selection));
        for (key, object) in viewed.into_iter().chain(stored.into_iter().flatten()) {
            let event = Queued {
                kind: rpc::EventType::Added,
                revision: object.metadata.resource_version,
                object: Some((key, object)),
                is_change: false,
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
