//! The events of one object from repeated reads, for users who may get it but not watch it.
use super::{Session, WatchEvent};
use anyhow::Result;
use sampan_api::Key;
use sampan_manifests::doc::Doc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Polling {
    key: Key,
    last: Option<Doc>,
    /// True once the client has requested the object.
    pub has_begun: bool,
}

impl Polling {
    pub fn of(key: &Key) -> Self {
        Polling {
            key: key.clone(),
            last: None,
            has_begun: false,
        }
    }

    /// Reads the object, and returns what has changed since the last read.
    pub async fn changes(&mut self, session: &Session) -> Result<Vec<WatchEvent>> {
        if std::mem::replace(&mut self.has_begun, true) {
            tokio::time::sleep(INTERVAL).await;
        }
        let now = session.find(&self.key).await?;
        let synced = WatchEvent::Synced(now.as_ref().map_or(0, Doc::revision));
        let mut events = Vec::new();
        match (std::mem::replace(&mut self.last, now.clone()), now) {
            (Some(last), Some(now)) if last.uid() == now.uid() => {
                events.extend((last.revision() != now.revision()).then_some(WatchEvent::Modified(now)));
            }
            (last, now) => events.extend(
                last.map(WatchEvent::Deleted)
                    .into_iter()
                    .chain(now.map(WatchEvent::Added)),
            ),
        }
        events.push(synced);
        Ok(events)
    }
}
