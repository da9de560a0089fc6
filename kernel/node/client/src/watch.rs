//! Watches objects of the control plane, and resumes after interruptions.
use crate::{Backoff, ControlPlane};
use sampan_api::{ApiError, Object, Reason, rpc};
use std::{collections::HashSet, num::NonZeroU64};
use tokio::sync::mpsc;

/// A change of the watched objects.
#[derive(Debug)]
pub enum WatchEvent {
    /// The object was created or changed, and is now this.
    Applied(Box<Object>),
    /// The object was deleted. This is its last state.
    Deleted(Box<Object>),
    /// The initial list is complete: the uids of all its objects. All others are gone.
    Synced(HashSet<String>),
}

/// How far the receiver has got, and so where the next watch begins.
#[derive(Clone, Copy)]
enum State {
    /// The receiver needs a list: it has had none, or its revision has expired.
    Empty,
    /// The receiver has all changes up to this revision.
    Watching(NonZeroU64),
}

impl State {
    /// Returns the revision for a request. In the protocol, 0 asks for a list first.
    fn revision(self) -> u64 {
        match self {
            State::Empty => 0,
            State::Watching(revision) => revision.get(),
        }
    }

    /// Records that the receiver has all changes up to a revision.
    fn advance(&mut self, revision: u64) {
        *self = NonZeroU64::new(revision.max(self.revision())).map_or(State::Empty, State::Watching);
    }
}

/// Sends all objects of the selection and then their changes to `changes`, until its receiver is dropped. While the
/// control plane is unreachable nothing is sent; what changed meanwhile is sent afterwards.
pub async fn list_and_watch(plane: ControlPlane, selection: rpc::Selection, changes: mpsc::Sender<WatchEvent>) {
    let (revisions, mut receiver) = mpsc::channel::<Vec<WatchEvent>>(1);
    let pass_on = async {
        while let Some(events) = receiver.recv().await {
            for event in events {
                let _ = changes.send(event).await;
            }
        }
    };
    tokio::select! {
        () = watch_revisions(plane, selection, revisions) => {}
        () = pass_on => {}
        () = changes.closed() => {}
    }
}

/// Like [`list_and_watch`], but each message is a whole list or a whole revision, so the receiver sees only states that
/// the cluster has had. For example, one revision deactivates a plugin and activates its successor.
pub async fn watch_revisions(plane: ControlPlane, selection: rpc::Selection, revisions: mpsc::Sender<Vec<WatchEvent>>) {
    tokio::select! {
        () = keep_watching(&plane, &selection, &revisions) => {}
        // Noticed at once, even if nothing changes or the control plane is unreachable.
        () = revisions.closed() => {}
    }
}

/// Watches again after each interruption. Ends only if the receiver of `revisions` was dropped.
async fn keep_watching(plane: &ControlPlane, selection: &rpc::Selection, revisions: &mpsc::Sender<Vec<WatchEvent>>) {
    let mut state = State::Empty;
    let mut backoff = Backoff::default();
    loop {
        let connection = plane.connection();
        let watching = watch_once(plane, selection, &mut state, &mut backoff, revisions);
        match plane.on_connection(connection, watching).await {
            Ok(()) => return,
            Err(error) if error.reason == Reason::Expired => {
                tracing::debug!(
                    resource = selection.resource,
                    "the watch's revision has expired: listing again"
                );
                state = State::Empty;
            }
            Err(error) => {
                tracing::debug!(resource = selection.resource, %error, "the watch was interrupted");
                plane.failed(connection, &error);
            }
        }
        backoff.wait().await;
    }
}

/// Returns `Ok` when the receiver of `revisions` was dropped.
async fn watch_once(
    plane: &ControlPlane,
    selection: &rpc::Selection,
    state: &mut State,
    backoff: &mut Backoff,
    revisions: &mpsc::Sender<Vec<WatchEvent>>,
) -> Result<(), ApiError> {
    let request = rpc::WatchRequest {
        selection: Some(selection.clone()),
        revision: state.revision(),
    };
    let mut stream = plane.objects().watch(request).await?.into_inner();
    let mut pending = PendingEvents::new(*state);
    while let Some(event) = stream.message().await? {
        backoff.reset();
        let Some(events) = pending.push(&event)? else { continue };
        if !events.is_empty() && revisions.send(events).await.is_err() {
            return Ok(());
        }
        state.advance(event.revision);
    }
    Err(ApiError::unavailable("the control plane ended the watch"))
}

/// The events of a list or a revision that is not complete yet. After an interruption, the next watch repeats them.
struct PendingEvents {
    events: Vec<WatchEvent>,
    /// The uids of the initial list, until the bookmark that ends it.
    listed: Option<HashSet<String>>,
}

impl PendingEvents {
    fn new(state: State) -> Self {
        PendingEvents {
            events: Vec::new(),
            listed: matches!(state, State::Empty).then(HashSet::new),
        }
    }

    /// Adds an event. Returns all events if it completes the list or its revision.
    fn push(&mut self, event: &rpc::WatchEvent) -> Result<Option<Vec<WatchEvent>>, ApiError> {
        match (event.r#type(), &event.object) {
            (rpc::EventType::Added | rpc::EventType::Modified, Some(object)) => {
                let object = object.object()?;
                if let Some(listed) = &mut self.listed {
                    listed.insert(object.metadata.uid.clone());
                }
                self.events.push(WatchEvent::Applied(Box::new(object)));
            }
            (rpc::EventType::Deleted, Some(object)) => {
                self.events.push(WatchEvent::Deleted(Box::new(object.object()?)))
            }
            (rpc::EventType::Bookmark, _) => self.events.extend(self.listed.take().map(WatchEvent::Synced)),
            _ => {}
        }
        let is_complete = self.listed.is_none() && !event.continues;
        Ok(is_complete.then(|| std::mem::take(&mut self.events)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unreachable_plane::unreachable_plane;
    use sampan_api::kinds;
    use std::time::Duration;

    /// Returns how many events are passed on after each of these.
    fn passed_on(state: State, events: &[(rpc::EventType, bool)]) -> Vec<Option<usize>> {
        let node = Object::new(kinds::of_resource("nodes").unwrap(), "", "a");
        let mut pending = PendingEvents::new(state);
        let push = |&(kind, continues): &(rpc::EventType, bool)| {
            let event = rpc::WatchEvent {
                r#type: kind.into(),
                object: (kind != rpc::EventType::Bookmark).then(|| rpc::Object::new(&node.key().unwrap(), &node)),
                revision: 7,
                continues,
            };
            pending.push(&event).unwrap().map(|events| events.len())
        };
        events.iter().map(push).collect()
    }

    #[test]
    fn the_events_of_a_revision_or_a_list_are_passed_on_together() {
        use rpc::EventType::{Added, Bookmark, Deleted, Modified};
        let revisions = [(Modified, true), (Deleted, true), (Added, false), (Modified, false)];
        assert_eq!(
            passed_on(State::Watching(NonZeroU64::MIN), &revisions),
            [None, None, Some(3), Some(1)]
        );
        let list = [(Added, false), (Added, false), (Bookmark, false), (Bookmark, false)];
        assert_eq!(passed_on(State::Empty, &list), [None, None, Some(3), Some(0)]);
    }

    #[tokio::test]
    async fn a_watch_ends_with_its_receiver_although_the_control_plane_is_unreachable() {
        let (changes, receiver) = mpsc::channel(1);
        let watch = tokio::spawn(list_and_watch(unreachable_plane(), rpc::Selection::default(), changes));
        tokio::time::sleep(Duration::from_millis(50)).await;
        drop(receiver);
        let ended = tokio::time::timeout(Duration::from_secs(10), watch).await;
        assert!(ended.is_ok(), "it still watches");
    }
}
