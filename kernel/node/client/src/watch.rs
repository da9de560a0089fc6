//! Watches objects of the control plane, and resumes after interruptions.
use crate::{Backoff, ControlPlane, batches, is_unanswered, patch_bases::PatchBases};
use sampan_api::{ApiError, FEATURE_LEVEL, Object, Reason, rpc, runtime_class::LEVEL_HEADER, uid_digest::UidDigest};
use std::collections::HashSet;
use tokio::sync::mpsc;
use tonic::Streaming;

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

/// Sends all objects of the selection and then their changes to `changes`, until its receiver is dropped. While the
/// control plane is unreachable nothing is sent; what changed meanwhile is sent afterwards, perhaps as one revision.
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
    watch_projected(plane, selection, Vec::new(), false, revisions).await;
}

/// Like [`watch_revisions`], for only these fields, such as `spec.containers.ports`. Changes of others cause no event, so
/// the revision of an object may be outdated. With `patches` the server sends only
/// what differs, and the watch keeps a copy of each object for that.
pub async fn watch_projected(
    plane: ControlPlane,
    selection: rpc::Selection,
    fields: Vec<String>,
    patches: bool,
    revisions: mpsc::Sender<Vec<WatchEvent>>,
) {
    let request = rpc::WatchRequest {
        selection: Some(selection),
        revision: 0,
        fields,
        patches,
        batches: true,
        digest: Some(0),
    };
    tokio::select! {
        () = keep_watching(&plane, request, &revisions) => {}
        // Noticed at once, even if nothing changes or the control plane is unreachable.
        () = revisions.closed() => {}
    }
}

/// Watches again after each interruption. Ends only if the receiver of `revisions` was dropped.
async fn keep_watching(
    plane: &ControlPlane,
    mut request: rpc::WatchRequest,
    revisions: &mpsc::Sender<Vec<WatchEvent>>,
) {
    let mut backoff = Backoff::default();
    let mut bases = PatchBases::new(request.patches);
    let mut objects = 0;
    while let Err(error) = watch_once(plane, &mut request, &mut objects, &mut bases, &mut backoff, revisions).await {
        tracing::debug!(resource = resource_of(&request), %error, "the watch was interrupted");
        if error.reason == Reason::Expired {
            plane
                .watch_counts()
                .update(resource_of(&request), |count| count.repeated_lists += 1);
            (request.revision, request.digest) = (0, Some(0));
        }
        if request.revision == 0 {
            bases.clear();
            objects = 0;
        }
        backoff.wait().await;
    }
}

fn resource_of(request: &rpc::WatchRequest) -> &str {
    request.selection.as_ref().map_or("", |selection| &selection.resource)
}

/// Calls until a server answers. Returns the events with the number of their connection.
async fn open(
    plane: &ControlPlane,
    request: &rpc::WatchRequest,
) -> Result<(u64, Streaming<rpc::WatchEvent>), ApiError> {
    loop {
        let mut backoff = plane.openings.take().await;
        let connection = plane.reachable_connection().await;
        let mut with_level = tonic::Request::new(request.clone());
        with_level.metadata_mut().insert(LEVEL_HEADER, FEATURE_LEVEL.into());
        let call = async { Ok(plane.objects().watch(with_level).await?) };
        match plane.on_connection(connection, call).await {
            Err(error) if is_unanswered(&error) => {
                tracing::debug!(resource = resource_of(request), %error, "cannot open a watch");
                plane.failed(connection, &error);
                backoff.wait().await;
            }
            answer => {
                backoff.reset();
                return Ok((connection, answer?.into_inner()));
            }
        }
    }
}

/// Passes events on, and keeps `request` and the number of `objects` at what the receiver has. Returns `Ok` when that was dropped.
async fn watch_once(
    plane: &ControlPlane,
    request: &mut rpc::WatchRequest,
    objects: &mut usize,
    bases: &mut PatchBases,
    backoff: &mut Backoff,
    revisions: &mpsc::Sender<Vec<WatchEvent>>,
) -> Result<(), ApiError> {
    // The call is boxed, so that an idle watch has no room for it.
    let (connection, mut stream) = Box::pin(open(plane, request)).await?;
    let mut pending = PendingEvents::new(request, *objects);

    let reading = async {
        let mut bytes = 0_u64;
        while let Some(message) = stream.message().await? {
            backoff.reset();
            bytes += batches::bytes_of(&message) as u64;
            for event in batches::events_of(message)? {
                let Some(events) = pending.push(&event, bases.object(&event)?) else {
                    continue;
                };
                if !events.is_empty() && revisions.send(events).await.is_err() {
                    return Ok(());
                }

                request.revision = request.revision.max(event.revision);
                request.digest = Some(pending.digest.0);
                *objects = pending.objects;
                plane.watch_counts().update(resource_of(request), |count| {
                    count.bytes += std::mem::take(&mut bytes);
                    count.most_objects = count.most_objects.max(pending.objects);
                    count.revision = count.revision.max(event.revision);
                });
            }
        }
        Err(ApiError::unavailable("the control plane ended the watch"))
    };

    let ended = plane.on_connection(connection, reading).await;
    ended.inspect_err(|error| plane.failed(connection, error))
}

/// The events of a list or a revision that is not complete yet. After an interruption, the next watch repeats them.
struct PendingEvents {
    events: Vec<WatchEvent>,
    /// The uids of the initial list, until the bookmark that ends it.
    listed: Option<HashSet<String>>,
    /// Of the objects that the receiver has after these events.
    digest: UidDigest,
    objects: usize,
}

impl PendingEvents {
    fn new(request: &rpc::WatchRequest, objects: usize) -> Self {
        PendingEvents {
            events: Vec::new(),
            listed: (request.revision == 0).then(HashSet::new),
            digest: UidDigest(request.digest.unwrap_or_default()),
            objects,
        }
    }

    /// Adds an event. Returns all events if it completes the list or its revision.
    fn push(&mut self, event: &rpc::WatchEvent, object: Option<Object>) -> Option<Vec<WatchEvent>> {
        match (event.r#type(), object) {
            (rpc::EventType::Added | rpc::EventType::Modified, Some(object)) => {
                if event.r#type() == rpc::EventType::Added {
                    self.digest.add(&object.metadata.uid);
                    self.objects += 1;
                }
                if let Some(listed) = &mut self.listed {
                    listed.insert(object.metadata.uid.clone());
                }
                self.events.push(WatchEvent::Applied(Box::new(object)));
            }
            (rpc::EventType::Deleted, Some(object)) => {
                self.digest.remove(&object.metadata.uid);
                self.objects = self.objects.saturating_sub(1);
                self.events.push(WatchEvent::Deleted(Box::new(object)));
            }
            (rpc::EventType::Bookmark, _) => self.events.extend(self.listed.take().map(WatchEvent::Synced)),
            _ => {}
        }
        let is_complete = self.listed.is_none() && !event.continues;
        is_complete.then(|| std::mem::take(&mut self.events))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unreachable_plane::unreachable_plane;
    use sampan_api::kinds;
    use std::time::Duration;

    /// Returns how many events are passed on after each of these.
    fn passed_on(revision: u64, events: &[(rpc::EventType, bool)]) -> Vec<Option<usize>> {
        let node = Object::new(kinds::of_resource("nodes").unwrap(), "", "a");
        let request = rpc::WatchRequest {
            revision,
            ..Default::default()
        };
        let mut pending = PendingEvents::new(&request, 0);
        let push = |&(kind, continues): &(rpc::EventType, bool)| {
            let event = rpc::WatchEvent {
                r#type: kind.into(),
                revision: 7,
                continues,
                ..Default::default()
            };
            let object = (kind != rpc::EventType::Bookmark).then(|| node.clone());
            pending.push(&event, object).map(|events| events.len())
        };
        events.iter().map(push).collect()
    }

    #[test]
    fn the_events_of_a_revision_or_a_list_are_passed_on_together() {
        use rpc::EventType::{Added, Bookmark, Deleted, Modified};
        let revisions = [(Modified, true), (Deleted, true), (Added, false), (Modified, false)];
        assert_eq!(passed_on(1, &revisions), [None, None, Some(3), Some(1)]);
        let list = [(Added, false), (Added, false), (Bookmark, false), (Bookmark, false)];
        assert_eq!(passed_on(0, &list), [None, None, Some(3), Some(0)]);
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
