//! Watches objects: sends the current ones, then the changes that match a selection.
use super::{super::ResponseStream, super::authorization, super::authorization::Verb, ApiServer, read::selected};
use crate::{
    custom::KindVersion,
    pki::{Identity, MASTERS},
    replica::Changes,
};
use sampan_api::{ApiError, Key, Object, Reason, Revision, Selection, rpc};
use sampan_state::{Event, EventKind, Snapshot};
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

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
            serving: self.serving.clone(),
        };
        let first = (request.revision == 0).then_some(state);
        tokio::spawn(watcher.run(first, changes));
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }
}

/// Returns the key of the one object that a selection names by resource, namespace and name.
fn only_object(selection: &Selection) -> Option<Key> {
    let name = selection.fields.name()?;
    let is_one = selection.resource != "*" && !selection.namespace.is_empty();
    is_one.then(|| Key::new(&selection.resource, &selection.namespace, name))
}

fn authorize(who: &Identity, selection: &Selection, state: &Snapshot) -> Result<(), ApiError> {
    crate::api_server::authentication::check_alive(who, state)?;
    authorization::check(who, Verb::Watch, &selected(selection), state)
}

/// The client has disconnected, or has lost its right to watch.
struct Gone;

struct Watcher {
    who: Identity,
    selection: Selection,
    /// The version in which the client sees custom objects, and the server that converts them.
    custom: Option<(KindVersion, Arc<ApiServer>)>,
    events: mpsc::Sender<Result<rpc::WatchEvent, Status>>,
    /// The revision up to which the client has missed nothing.
    told: Revision,
    replica: crate::replica::ReplicaHandle,
    serving: CancellationToken,
}

impl Watcher {
    async fn run(mut self, first: Option<Snapshot>, mut changes: Changes) {
        if let Some(state) = first
            && self.all(state).await.is_err()
        {
            return;
        }
        let mut bookmarks =
            tokio::time::interval_at(tokio::time::Instant::now() + BOOKMARK_INTERVAL, BOOKMARK_INTERVAL);
        bookmarks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let serving = self.serving.clone();
        loop {
            tokio::select! {
                () = self.events.closed() => return,
                () = serving.cancelled() => {
                    let error = ApiError::unavailable("the control plane is shutting down");
                    return drop(self.events.try_send(Err(error.into())));
                }
                // Another server may have newer changes than this one.
                error = self.replica.leader_lost() => return drop(self.events.send(Err(error.into())).await),
                _ = bookmarks.tick() => {
                    self.told = changes.read_up_to().map_or(self.told, |read| read.max(self.told));
                    if self.bookmark().await.is_err() {
                        return;
                    }
                }
                batch = changes.next() => {
                    let Some(batch) = batch else {
                        // A new watch returns the reason.
                        let why = self.replica.watch(self.told).err();
                        let why = why.unwrap_or_else(|| ApiError::unavailable("the watch was interrupted: watch again"));
                        return drop(self.events.send(Err(why.into())).await);
                    };
                    if self.send_changes(&batch.events).await.is_err() {
                        return;
                    }
                    self.told = batch.revision;
                }
            }
        }
    }

    async fn send_changes(&self, events: &[Arc<Event>]) -> Result<(), Gone> {
        let mut viewed = None;
        if let Some((custom, api)) = &self.custom {
            let custom = custom.renewed(&self.replica.snapshot());
            viewed = Some(
                self.or_end(api.view_events(&custom, &self.selection, events).await)
                    .await?,
            );
        }
        for event in viewed.as_deref().unwrap_or(events) {
            if let Some(event) = seen(&self.selection, event) {
                self.send_change(event).await?;
            }
        }
        Ok(())
    }

    /// Ends the watch if a result is an error.
    async fn or_end<T>(&self, result: Result<T, ApiError>) -> Result<T, Gone> {
        if let Err(error) = &result {
            let _ = self.events.send(Err(error.clone().into())).await;
        }
        result.map_err(|_| Gone)
    }

    /// Sends a change, or ends the watch: roles can be taken away, and a node's right to a Secret ends with its last pod that
    /// names it.
    async fn send_change(&self, event: rpc::WatchEvent) -> Result<(), Gone> {
        let may_end = self.selection.resource == "secrets" || (self.who.node().is_none() && !self.who.is_in(MASTERS));
        if let Some(Err(error)) = may_end.then(|| authorize(&self.who, &self.selection, &self.replica.snapshot())) {
            let _ = self.events.send(Err(error.into())).await;
            return Err(Gone);
        }
        self.send(event).await
    }

    async fn send(&self, event: rpc::WatchEvent) -> Result<(), Gone> {
        self.events.send(Ok(event)).await.map_err(|_| Gone)
    }

    async fn bookmark(&self) -> Result<(), Gone> {
        let event = rpc::WatchEvent {
            r#type: rpc::EventType::Bookmark.into(),
            object: None,
            revision: self.told,
        };
        self.send(event).await
    }

    /// Sends all selected objects as added, and a bookmark.
    async fn all(&self, state: Snapshot) -> Result<(), Gone> {
        let mut viewed = Vec::new();
        if let Some((custom, api)) = &self.custom {
            let custom = custom.renewed(&state);
            viewed = self
                .or_end(
                    api.list_custom(&custom, &state, &self.selection, None, usize::MAX)
                        .await,
                )
                .await?;
        }
        let stored = self.custom.is_none().then(|| state.list(&self.selection));
        for (key, object) in viewed.into_iter().chain(stored.into_iter().flatten()) {
            let revision = object.metadata.resource_version;
            let object = Some(rpc::Object::new(&key, &object));
            self.send(rpc::WatchEvent {
                r#type: rpc::EventType::Added.into(),
                object,
                revision,
            })
            .await?;
        }
        self.bookmark().await
    }
}

/// Converts a change for a selection: an object that starts matching is added, one that no longer matches is deleted.
fn seen(selection: &Selection, event: &Event) -> Option<rpc::WatchEvent> {
    if !selection.matches_key(&event.key) {
        return None;
    }
    let selected = |object: &Object| selection.matches(&event.key, object);
    let before = event.previous.as_deref().filter(|object| selected(object));
    let after = Some(&*event.object).filter(|object| event.kind != EventKind::Deleted && selected(object));
    let (kind, object) = match (before, after) {
        (None, None) => return None,
        (None, Some(object)) => (rpc::EventType::Added, rpc::Object::new(&event.key, object)),
        (Some(_), Some(object)) => (rpc::EventType::Modified, rpc::Object::new(&event.key, object)),
        (Some(last), None) => {
            let mut last = last.clone();
            last.metadata.resource_version = event.revision;
            (rpc::EventType::Deleted, rpc::Object::new(&event.key, &last))
        }
    };
    Some(rpc::WatchEvent {
        r#type: kind.into(),
        object: Some(object),
        revision: event.revision,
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
            assert_eq!(
                seen(&selection, &event).map(|event| event.r#type()),
                expected,
                "{event:?}"
            );
        }
        let left = seen(&selection, &change(EventKind::Modified, Some("a"), "b")).unwrap();
        assert_eq!(left.object.unwrap().revision, 7);
    }
}
