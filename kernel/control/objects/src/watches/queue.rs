//! The queue of a watch, bounded in events and bytes. Its events are encoded when the client reads them.
use super::item::Item;
use bytes::Bytes;
use futures::{Stream, StreamExt, channel::mpsc};
use sampan_api::{ApiError, Revision, rpc};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const MAX_EVENTS: u32 = 256;

/// Bytes of the queued objects, which stay in memory after the history has dropped them. A larger object is queued alone.
const MAX_BYTES: u32 = 2 << 20;

pub struct Queued {
    pub kind: rpc::EventType,
    /// None for a bookmark.
    pub item: Option<Arc<Item>>,
    /// It is sent instead of the item.
    pub patch: Option<Bytes>,
    pub revision: Revision,
    /// True if the client gets only the parts that the network needs.
    pub is_reduced: bool,
    /// True if more events of the same plan follow.
    pub continues: bool,
}

impl Queued {
    pub fn bookmark(revision: Revision) -> Self {
        Queued {
            kind: rpc::EventType::Bookmark,
            item: None,
            patch: None,
            revision,
            is_reduced: false,
            continues: false,
        }
    }

    pub fn encode(self) -> rpc::WatchEvent {
        let object = self.item.and_then(|item| match &self.patch {
            Some(patch) => {
                item.count_sent(patch.len());
                None
            }
            None => Some(item.message(self.is_reduced)),
        });
        rpc::WatchEvent {
            r#type: self.kind.into(),
            object,
            patch: self.patch.unwrap_or_default(),
            revision: self.revision,
            continues: self.continues,
        }
    }
}

type Entry = Result<(Queued, OwnedSemaphorePermit), ApiError>;

/// The sending side of a queue.
pub struct Queue {
    /// Bounded by `bytes`. An empty channel of tokio would take four times the memory.
    events: mpsc::UnboundedSender<Entry>,
    bytes: Arc<Semaphore>,
}

impl Queue {
    /// Creates a queue and its receiving side.
    pub fn open() -> (Self, impl Stream<Item = Result<Queued, ApiError>>) {
        let (events, receiver) = mpsc::unbounded::<Entry>();
        let bytes = Arc::new(Semaphore::new(MAX_BYTES as usize));
        let received = receiver.map(|item| item.map(|(event, _permit)| event));
        (Queue { events, bytes }, received)
    }

    /// Waits for room, and queues an event. Returns false if the client is gone.
    pub async fn send(&self, event: Queued) -> bool {
        let bytes = event.item.as_ref().map_or(0, |item| item.bytes);
        let bytes = u32::try_from(bytes)
            .unwrap_or(MAX_BYTES)
            .clamp(MAX_BYTES / MAX_EVENTS, MAX_BYTES);
        let Ok(permit) = self.bytes.clone().acquire_many_owned(bytes).await else {
            return false;
        };
        self.events.unbounded_send(Ok((event, permit))).is_ok()
    }

    /// Queues the error that ends the watch.
    pub fn end(&self, error: ApiError) {
        let _ = self.events.unbounded_send(Err(error));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use sampan_api::{Key, Object};

    #[test]
    fn large_objects_fill_the_queue_until_one_is_read() {
        let object = Arc::new(Object::default().with_field("data", &"x".repeat(1_000_000)));
        let item = Item::new(Key::new("configmaps", "default", "a"), object, 1, &Default::default());
        let event = || Queued {
            item: Some(item.clone()),
            ..Queued::bookmark(1)
        };
        let (queue, received) = Queue::open();
        let mut received = Box::pin(received);
        let send = || queue.send(event()).now_or_never();
        assert_eq!([send(), send(), send()], [Some(true), Some(true), None]);
        assert!(received.next().now_or_never().is_some());
        assert_eq!(send(), Some(true));
        drop(received);
        assert_eq!(send(), Some(false));
    }
}
