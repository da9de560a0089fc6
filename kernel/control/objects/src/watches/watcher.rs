//! The task of one watch: sends what its client lacks, then the changes in its inbox, for as long as the client has the right.
use super::{
    Objects,
    batch::{Batch, Queued},
    difference::Difference,
    dispatcher::{Subscription, interrupted},
    filter::{Change, Filter},
    inbox::Unread,
    item::{Item, Items},
    pages::{self, Pages},
    queue::{Message, Queue},
    start::Start,
};
use futures::{
    FutureExt,
    future::{BoxFuture, OptionFuture},
};
use sampan_api::{ApiError, Reason, Revision, Selection, rpc::EventType};
use sampan_auth::{
    authorization::{self, Verb, Visibility},
    pki::Identity,
};
use sampan_replica::ReplicaHandle;
use sampan_state::{Event, Snapshot};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Time in which a client must read an event after the history has been compacted past its watch. Only the watch then keeps the
/// queued objects in memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Converts custom objects to the version in which a client sees them.
pub trait Conversion: Send + Sync {
    /// Returns the selected objects of a state.
    fn list<'a>(&'a self, selection: &'a Selection, state: &'a Snapshot) -> BoxFuture<'a, Result<Objects, ApiError>>;

    /// Returns the events of the selection's keys.
    fn events<'a>(
        &'a self,
        selection: &'a Selection,
        events: Vec<Arc<Event>>,
    ) -> BoxFuture<'a, Result<Vec<Arc<Event>>, ApiError>>;
}

/// The first events of a watch.
pub enum First {
    List(Box<Start>),
    /// All events after the client's revision.
    History(Vec<Arc<Event>>),
    /// The difference to the client's objects, and all events after it.
    Difference(Vec<Arc<Change>>, Vec<Arc<Event>>),
}

pub fn authorize(who: &Identity, selection: &Selection, state: &Snapshot) -> Result<Visibility, ApiError> {
    if let Some(token) = &who.token {
        token.remaining(state)?;
    }
    authorization::check_selection(who, Verb::Watch, selection, state)
}

pub struct Watcher {
    pub who: Identity,
    /// True if the right to watch can end before the watch does.
    pub is_reauthorized: bool,
    pub filter: Arc<Filter>,
    pub conversion: Option<Box<dyn Conversion>>,
    pub subscription: Subscription,
    pub items: Arc<Items>,
    pub pages: Arc<Pages>,
    pub takes_batches: bool,
    pub events: Queue,
    pub replica: ReplicaHandle,
    /// Cancelled when the server stops, or the client is gone.
    pub serving: CancellationToken,
}

impl Watcher {
    /// Returns the error that ends the watch. `first` leads up to `revision`.
    ///
    /// The futures that send are boxed, so that an idle watch has no room for them.
    pub async fn run(&self, first: First, mut revision: Revision) -> ApiError {
        if let Err(error) = self.send_first(first, revision).boxed().await {
            return error;
        }
        // These last as long as the watch, so that a change does not register them again.
        let mut stopped = pin!(self.serving.cancelled());
        let mut leader_lost = pin!(self.replica.leader_lost());
        let token = self.who.token.as_ref();
        let mut token_ended = OptionFuture::from(token.map(|token| Box::pin(token.ended(&self.replica))));
        loop {
            let unread = tokio::select! {
                () = &mut stopped => return ApiError::unavailable("the control plane is shutting down"),
                // Another server may have newer changes than this one.
                error = &mut leader_lost => return error,
                Some(error) = &mut token_ended, if token.is_some() => return error,
                unread = self.subscription.member.inbox.take() => unread,
            };
            revision = revision.max(unread.revision);
            if let Err(error) = self.send_unread(unread, revision).boxed().await {
                return error;
            }
        }
    }

    async fn send_first(&self, first: First, revision: Revision) -> Result<(), ApiError> {
        // The call was authorized in an earlier state.
        self.check_rights()?;
        match first {
            First::History(events) => return self.send_events(events).await,
            First::Difference(changes, later) => {
                self.send_changes(changes).await?;
                self.send_events(later).await?;
            }
            First::List(start) => self.send_list(&start).await?,
        }
        self.send(Queued::bookmark(revision), revision).await
    }

    async fn send_list(&self, start: &Start) -> Result<(), ApiError> {
        let Filter {
            selection, projection, ..
        } = &*self.filter;
        // Only nodes list the same objects at the same time.
        if start.shared.is_some() && self.who.node().is_some() && self.conversion.is_none() {
            for objects in pages::split(start.list(selection)) {
                let page = self.pages.get(&self.filter, &objects, &self.items);
                self.send_batches(&page.batches, start.state.revision()).await?;
            }
            return Ok(());
        }

        let objects: Box<dyn Iterator<Item = _> + Send + '_> = match &self.conversion {
            Some(conversion) => Box::new(conversion.list(selection, &start.state).await?.into_iter()),
            None => start.list(selection),
        };
        for (key, object) in objects {
            let revision = object.metadata.resource_version;
            let item = Item::new(key, object, revision, projection);
            self.send(self.queued(EventType::Added, item, revision), start.state.revision())
                .await?;
        }
        Ok(())
    }

    async fn send_unread(&self, unread: Unread, revision: Revision) -> Result<(), ApiError> {
        if unread.needs_authorization {
            self.check_rights()?;
        }

        if let Some(after) = unread.dropped_after {
            let mut events = self
                .replica
                .snapshot()
                .since(after)
                .map_err(|error| self.resumable(error))?;
            events.retain(|event| event.revision <= revision);
            self.send_events(events).await?;
        } else if self.conversion.is_some() && !unread.changes.is_empty() {
            let events = Vec::from_iter(unread.changes.iter().map(|change| change.event.clone()));
            self.send_events(events).await?;
        } else {
            self.send_changes(unread.changes).await?;
            for difference in unread.differences {
                self.send_difference(&difference).await?;
            }
        }

        if unread.has_bookmark {
            self.send(Queued::bookmark(revision), revision).await?;
        }
        if unread.is_closed {
            // A new reader returns the reason.
            return Err(self.resumable(self.replica.watch(revision).err().unwrap_or_else(interrupted)));
        }
        Ok(())
    }

    /// Sends events that no dispatcher has filtered for this watch.
    async fn send_events(&self, mut events: Vec<Arc<Event>>) -> Result<(), ApiError> {
        if let Some(conversion) = self.conversion.as_ref().filter(|_| !events.is_empty()) {
            events = conversion.events(&self.filter.selection, events).await?;
        }
        let changes = events
            .into_iter()
            .filter_map(|event| self.filter.change(&event, &self.items))
            .filter(|change| change.concerns(self.who.node()))
            .map(Arc::new)
            .collect();
        self.send_changes(changes).await
    }

    async fn send_changes(&self, changes: Vec<Arc<Change>>) -> Result<(), ApiError> {
        // One check suffices, since all these changes were made before it.
        if self.is_reauthorized && !changes.is_empty() {
            self.check_rights()?;
        }
        let mut changes = changes.into_iter().peekable();
        while let Some(change) = changes.next() {
            let revision = change.event.revision;
            let mut event = self.queued(change.kind, change.item.clone(), revision);
            event.patch.clone_from(&change.patch);
            event.continues = changes.peek().is_some_and(|next| next.event.revision == revision);
            // A patch has no other place for the revision of its object.
            if event.patch.is_some() {
                event.revision = change.event.object_revision();
            }
            self.send(event, revision).await?;
        }
        Ok(())
    }

    async fn send_difference(&self, difference: &Difference) -> Result<(), ApiError> {
        if self.is_reauthorized {
            self.check_rights()?;
        }
        let node = self.who.node();
        for event in &difference.of_own_nodes {
            if event.is_reduced_of(node) {
                self.send(event.clone().for_node(node), difference.revision).await?;
            }
        }
        self.send_batches(&difference.batches, difference.revision).await
    }

    async fn send_batches(&self, batches: &[Arc<Batch>], revision: Revision) -> Result<(), ApiError> {
        let node = self.who.node();
        for batch in batches {
            if self.takes_batches && batch.suits(node) {
                self.send_message(Message::Batch(batch.clone()), revision).await?;
                continue;
            }
            for event in &batch.events {
                self.send(event.clone().for_node(node), revision).await?;
            }
        }
        Ok(())
    }

    /// Roles can be taken away, and a node's right to a Secret ends with its last pod that names it.
    fn check_rights(&self) -> Result<(), ApiError> {
        let visibility = authorize(&self.who, &self.filter.selection, &self.replica.snapshot())?;
        if (visibility != Visibility::Whole) != self.filter.is_reduced {
            return Err(ApiError::new(
                Reason::Expired,
                "the rights of the node have changed: list again",
            ));
        }
        Ok(())
    }

    fn queued(&self, kind: EventType, item: Arc<Item>, revision: Revision) -> Queued {
        Queued {
            kind,
            is_reduced: self.filter.is_reduced && self.who.node() != Some(item.node()),
            item: Some(item),
            patch: None,
            revision,
            continues: false,
        }
    }

    async fn send(&self, event: Queued, revision: Revision) -> Result<(), ApiError> {
        self.send_message(Message::Event(event), revision).await
    }

    /// Queues a message about the state at a revision.
    async fn send_message(&self, message: Message, revision: Revision) -> Result<(), ApiError> {
        let mut sending = pin!(self.events.send(message));
        // Most events find room, and need no timer.
        let mut sent = sending.as_mut().now_or_never();
        while sent.is_none() {
            sent = Box::pin(tokio::time::timeout(STALL_TIMEOUT, sending.as_mut()))
                .await
                .ok();
            if sent.is_none() && revision < self.replica.snapshot().compacted() {
                let message =
                    "the watch was not read, and its events are no longer kept: list again and watch from there";
                return Err(self.resumable(ApiError::new(Reason::Expired, message)));
            }
        }
        if sent == Some(true) { Ok(()) } else { Err(interrupted()) }
    }

    /// Lets a client with a digest try to resume after its events were dropped. `Unavailable` would make it leave this server.
    fn resumable(&self, error: ApiError) -> ApiError {
        if self.filter.has_digest && error.reason == Reason::Expired {
            return ApiError::new(Reason::TooManyRequests, "the watch has fallen behind: watch again");
        }
        error
    }
}
