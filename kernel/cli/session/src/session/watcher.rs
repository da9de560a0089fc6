//! A watch that reconnects after errors and resumes at its revision, or restarts if that has been compacted.
//!
//! The existing objects are returned once all of them have arrived, so none is returned twice if the connection breaks among
//! them.
use super::{Session, polling::Polling, watch_event::WatchEvent};
use crate::failure::{self, UnusableServer};
use anyhow::Result;
use sampan_api::{
    Key, Reason,
    rpc::{self, EventType},
};
use sampan_manifests::doc::Doc;
use std::{collections::VecDeque, time::Duration};
use tonic::Streaming;

/// Maximum number of consecutive attempts to reconnect, with growing delays: about a minute in total.
const MAX_RETRIES: u32 = 30;

/// The same before a server has accepted the watch: there may be no server at this address.
const MAX_FIRST_RETRIES: u32 = 3;

/// A watch that is silent for this long is opened again. Servers send a bookmark each minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// A watch on the selected objects.
pub struct Watcher {
    session: Session,
    selection: rpc::Selection,
    events: ReceivedEvents,
    stream: Option<Streaming<rpc::WatchEvent>>,
    /// Number of consecutive failures.
    failures: u32,
    /// Number of unusable servers since one has answered.
    unusable: u32,
    /// True once a server has accepted the watch.
    answered: bool,
    /// What replaces the watch of one object if it is forbidden.
    polling: Option<Box<Polling>>,
}

/// The events that have arrived and are not returned yet.
#[derive(Default)]
struct ReceivedEvents {
    /// Revision to resume from; 0 until all existing objects have arrived.
    revision: u64,
    /// Events that are held back: existing objects until their bookmark arrives, or a revision's events until its last arrives.
    incomplete: VecDeque<WatchEvent>,
    ready: VecDeque<WatchEvent>,
}

impl ReceivedEvents {
    fn add(&mut self, event: &rpc::WatchEvent) -> Result<()> {
        self.incomplete.extend(parse(event)?);
        // Initial events have the revisions of their objects, so only the bookmark after them gives a revision to
        // resume from.
        if event.r#type() == EventType::Bookmark || (self.revision != 0 && !event.continues) {
            self.revision = event.revision.max(self.revision);
            self.ready.append(&mut self.incomplete);
        }
        Ok(())
    }

    /// Drops the events that the next stream repeats.
    fn interrupt(&mut self) {
        self.incomplete.clear();
    }
}

impl Watcher {
    pub(super) fn new(session: Session, selection: rpc::Selection, revision: u64) -> Self {
        Watcher {
            session,
            selection,
            events: ReceivedEvents {
                revision,
                ..ReceivedEvents::default()
            },
            stream: None,
            failures: 0,
            unusable: 0,
            answered: false,
            polling: None,
        }
    }

    pub(super) fn or_polling(mut self, key: &Key) -> Self {
        self.polling = Some(Box::new(Polling::of(key)));
        self
    }

    async fn poll(&mut self) -> Result<()> {
        if let Some(polling) = &mut self.polling {
            self.events.ready.extend(polling.changes(&self.session).await?);
        }
        Ok(())
    }

    /// Waits for the next event.
    ///
    /// # Errors
    /// The server's error, or that it can no longer be reached.
    pub async fn next(&mut self) -> Result<WatchEvent> {
        loop {
            if let Some(event) = self.events.ready.pop_front() {
                return Ok(event);
            }
            if self.polling.as_ref().is_some_and(|polling| polling.has_begun) {
                self.poll().await?;
                continue;
            }
            match self.receive().await {
                Ok(event) => {
                    (self.failures, self.unusable) = (0, 0);
                    self.events.add(&event)?;
                }
                Err(error) if failure::reason(&error) == Some(Reason::Expired) => {
                    self.stream = None;
                    self.events = ReceivedEvents::default();
                    return Ok(WatchEvent::Restarted);
                }
                Err(error) if failure::is_forbidden(&error) && self.polling.is_some() => self.poll().await?,
                Err(error) => {
                    self.events.interrupt();
                    self.prepare_retry(error).await?;
                }
            }
        }
    }

    /// Switches to the next server after a delay. Returns the error if it is permanent, or there were too many.
    async fn prepare_retry(&mut self, error: anyhow::Error) -> Result<()> {
        self.stream = None;
        self.failures += 1;
        let others = u32::try_from(self.session.servers.all().len().saturating_sub(1)).unwrap_or(MAX_RETRIES);
        let is_temporary = if error.is::<UnusableServer>() {
            self.unusable += 1;
            self.unusable <= others
        } else {
            if !failure::is_unreachable(&error) {
                self.unusable = 0;
            }
            failure::reason(&error) == Some(Reason::Unavailable)
        };
        let max_retries = if self.answered {
            MAX_RETRIES
        } else {
            MAX_FIRST_RETRIES.max(others)
        };
        if !is_temporary || self.failures > max_retries {
            return Err(error);
        }
        tracing::debug!(%error, "reconnecting the watch");
        self.session.switch_server();
        tokio::time::sleep(Duration::from_millis(100).saturating_mul(self.failures.min(20))).await;
        Ok(())
    }

    /// Receives a message of the stream, and opens the stream if necessary.
    async fn receive(&mut self) -> Result<rpc::WatchEvent> {
        if self.stream.is_none() {
            let request = rpc::WatchRequest {
                selection: Some(self.selection.clone()),
                revision: self.events.revision,
                ..Default::default()
            };
            let stream = self.session.call(async { self.session.objects().watch(request).await });
            self.stream = Some(stream.await.map_err(|failed| failed.error)?);
            self.answered = true;
        }
        let ended = || sampan_api::ApiError::unavailable("the server ended the watch");
        let stream = self.stream.as_mut().ok_or_else(ended)?;
        let message = tokio::time::timeout(IDLE_TIMEOUT, stream.message()).await;
        match message.map_err(|_| sampan_api::ApiError::unavailable("the watch has fallen silent"))? {
            Ok(Some(event)) => Ok(event),
            Ok(None) => Err(ended().into()),
            Err(status) => Err(self.session.error(status)),
        }
    }
}

fn parse(event: &rpc::WatchEvent) -> Result<Option<WatchEvent>> {
    let object = || event.object.as_ref().map(Doc::from_message).transpose();
    Ok(match event.r#type() {
        EventType::Bookmark => Some(WatchEvent::Synced(event.revision)),
        EventType::Added => object()?.map(WatchEvent::Added),
        EventType::Modified => object()?.map(WatchEvent::Modified),
        EventType::Deleted => object()?.map(WatchEvent::Deleted),
        EventType::Unspecified => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventType, revision: u64) -> rpc::WatchEvent {
        rpc::WatchEvent {
            batch: Default::default(),
            patch: Default::default(),
            r#type: kind.into(),
            object: Some(rpc::Object {
                json: r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}}"#.into(),
                ..rpc::Object::default()
            }),
            revision,
            continues: false,
        }
    }

    #[tokio::test]
    async fn a_watch_ends_once_each_server_has_refused_it() {
        let authority = sampan_auth::pki::Authority::make("lab").unwrap();
        let keys = authority.issue_admin().unwrap();
        let access = crate::contexts::Access {
            server: "https://127.0.0.1:1,https://127.0.0.1:2".to_owned(),
            ca_pem: authority.ca_pem(),
            cert_pem: keys.cert_pem,
            key_pem: keys.key_pem,
            ..Default::default()
        };
        let mut watcher = Session::open(&access, IDLE_TIMEOUT)
            .unwrap()
            .watch(rpc::Selection::of("pods"), 0);
        watcher.answered = true;
        let refusal = || anyhow::Error::from(UnusableServer(String::new()));
        for error in [
            refusal(),
            sampan_api::ApiError::unavailable("no leader").into(),
            refusal(),
        ] {
            watcher.prepare_retry(error).await.unwrap();
        }
        watcher.prepare_retry(refusal()).await.unwrap_err();
    }

    #[test]
    fn a_revision_counts_with_its_last_event() {
        let mut received = ReceivedEvents {
            revision: 4,
            ..ReceivedEvents::default()
        };
        let first = rpc::WatchEvent {
            continues: true,
            ..event(EventType::Added, 5)
        };
        received.add(&first).unwrap();
        received.interrupt();
        assert_eq!((received.revision, received.ready.len()), (4, 0));
        received.add(&first).unwrap();
        received.add(&event(EventType::Added, 5)).unwrap();
        assert_eq!((received.revision, received.ready.len()), (5, 2));
    }

    /// Adds events and returns the number of those that are ready.
    fn ready(events: &mut ReceivedEvents, new: &[(EventType, u64)]) -> usize {
        for (kind, revision) in new {
            events.add(&event(*kind, *revision)).unwrap();
        }
        events.ready.drain(..).count()
    }

    #[test]
    fn existing_objects_are_returned_once_although_the_watch_is_interrupted_among_them() {
        let mut events = ReceivedEvents::default();
        assert_eq!(ready(&mut events, &[(EventType::Added, 7), (EventType::Added, 3)]), 0);
        events.interrupt();
        assert_eq!(events.revision, 0, "it starts over");
        let all = [(EventType::Added, 7), (EventType::Added, 3), (EventType::Bookmark, 9)];
        assert_eq!(ready(&mut events, &all), 3);
    }

    #[test]
    fn a_watch_resumes_after_the_existing_objects() {
        let mut events = ReceivedEvents::default();
        ready(&mut events, &[(EventType::Added, 7), (EventType::Bookmark, 9)]);
        assert_eq!(ready(&mut events, &[(EventType::Modified, 12)]), 1);
        events.interrupt();
        assert_eq!(events.revision, 12);
    }
}
