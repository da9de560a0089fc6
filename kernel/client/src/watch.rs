//! Watches objects of the control plane, and resumes after interruptions.
use crate::{Backoff, ControlPlane};
use sampan_api::{ApiError, Object, Reason, rpc};
use std::collections::HashSet;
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

/// Sends all objects of the selection and then their changes to `changes`, until its receiver is dropped. While the
/// control plane is unreachable nothing is sent; what changed meanwhile is sent afterwards.
pub async fn list_and_watch(plane: ControlPlane, selection: rpc::Selection, changes: mpsc::Sender<WatchEvent>) {
    tokio::select! {
        () = keep_watching(&plane, &selection, &changes) => {}
        // Noticed at once, even if nothing changes or the control plane is unreachable.
        () = changes.closed() => {}
    }
}

/// Watches again after each interruption. Ends only if the receiver of `changes` was dropped.
async fn keep_watching(plane: &ControlPlane, selection: &rpc::Selection, changes: &mpsc::Sender<WatchEvent>) {
    let mut revision = 0;
    let mut backoff = Backoff::default();
    loop {
        let connection = plane.connection();
        let watching = watch_once(plane, selection, &mut revision, &mut backoff, changes);
        match plane.on_connection(connection, watching).await {
            Ok(()) => return,
            Err(error) if error.reason == Reason::Expired => {
                tracing::debug!(
                    resource = selection.resource,
                    "the watch's revision has expired: listing again"
                );
                revision = 0;
            }
            Err(error) => {
                tracing::debug!(resource = selection.resource, %error, "the watch was interrupted");
                plane.failed(connection, &error);
            }
        }
        backoff.wait().await;
    }
}

/// Returns `Ok` when the receiver of `changes` was dropped.
async fn watch_once(
    plane: &ControlPlane,
    selection: &rpc::Selection,
    revision: &mut u64,
    backoff: &mut Backoff,
    changes: &mpsc::Sender<WatchEvent>,
) -> Result<(), ApiError> {
    let request = rpc::WatchRequest {
        selection: Some(selection.clone()),
        revision: *revision,
    };
    let mut stream = plane.objects().watch(request).await?.into_inner();
    // A watch from revision 0 begins with the existing objects, followed by a bookmark.
    let mut initial = (*revision == 0).then(HashSet::new);
    while let Some(event) = stream.message().await? {
        backoff.reset();
        let change = match (event.r#type(), &event.object) {
            (rpc::EventType::Added | rpc::EventType::Modified, Some(object)) => {
                let object = object.object()?;
                if let Some(seen) = &mut initial {
                    seen.insert(object.metadata.uid.clone());
                }
                Some(WatchEvent::Applied(Box::new(object)))
            }
            (rpc::EventType::Deleted, Some(object)) => Some(WatchEvent::Deleted(Box::new(object.object()?))),
            (rpc::EventType::Bookmark, _) => initial.take().map(WatchEvent::Synced),
            _ => None,
        };
        if let Some(change) = change
            && changes.send(change).await.is_err()
        {
            return Ok(());
        }
        // Until the initial list or a revision is complete, a new watch has to repeat it.
        if initial.is_none() && !event.continues {
            *revision = event.revision.max(*revision);
        }
    }
    Err(ApiError::unavailable("the control plane ended the watch"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unreachable_plane::unreachable_plane;
    use std::time::Duration;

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
