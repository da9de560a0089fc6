//! The queue of a watch, bounded in events and bytes. Its events are encoded when the client reads them.
use super::batch::{Batch, Queued};
use futures::{Stream, StreamExt, channel::mpsc};
use sampan_api::{ApiError, rpc};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const MAX_EVENTS: u32 = 256;

/// Bytes of the queued objects, which stay in memory after the history has dropped them. A larger object is queued alone.
const MAX_BYTES: u32 = 2 << 20;

pub enum Message {
    Event(Queued),
    Batch(Arc<Batch>),
}

impl Message {
    fn bytes(&self) -> usize {
        match self {
            Message::Event(event) => event.bytes(),
            Message::Batch(batch) => batch.bytes,
        }
    }

    /// # Errors
    /// Those of [`Batch::send`].
    pub fn encode(self) -> Result<rpc::WatchEvent, ApiError> {
        match self {
            Message::Event(event) => Ok(event.send()),
            Message::Batch(batch) => batch.send(),
        }
    }
}

type Entry = Result<(Message, OwnedSemaphorePermit), ApiError>;

/// The sending side of a queue.
pub struct Queue {
    /// Bounded by `bytes`. An empty channel of tokio would take four times the memory.
    events: mpsc::UnboundedSender<Entry>,
    bytes: Arc<Semaphore>,
}

impl Queue {
    /// Creates a queue and its receiving side.
    pub fn open() -> (Self, impl Stream<Item = Result<Message, ApiError>>) {
        let (events, receiver) = mpsc::unbounded::<Entry>();
        let bytes = Arc::new(Semaphore::new(MAX_BYTES as usize));
        let received = receiver.map(|item| item.map(|(event, _permit)| event));
        (Queue { events, bytes }, received)
    }

    /// Waits for room, and queues a message. Returns false if the client is gone.
    pub async fn send(&self, message: Message) -> bool {
        let bytes = u32::try_from(message.bytes())
            .unwrap_or(MAX_BYTES)
            .clamp(MAX_BYTES / MAX_EVENTS, MAX_BYTES);
        let Ok(permit) = self.bytes.clone().acquire_many_owned(bytes).await else {
            return false;
        };
        self.events.unbounded_send(Ok((message, permit))).is_ok()
    }

    /// Queues the error that ends the watch.
    pub fn end(&self, error: ApiError) {
        let _ = self.events.unbounded_send(Err(error));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::item::Item, *};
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
        let send = || queue.send(Message::Event(event())).now_or_never();
        assert_eq!([send(), send(), send()], [Some(true), Some(true), None]);
        assert!(received.next().now_or_never().is_some());
        assert_eq!(send(), Some(true));
        drop(received);
        assert_eq!(send(), Some(false));
    }
}
