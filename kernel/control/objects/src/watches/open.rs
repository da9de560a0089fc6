//! Opens watches: authorizes them, and decides whether they list or resume.
use super::{
    dispatcher::Dispatchers,
    filter::Filter,
    groups::WatchMember,
    item::Items,
    metrics,
    pages::Pages,
    projection::Projection,
    queue::{Message, Queue},
    resumption,
    shared_resumptions::SharedResumptions,
    start::Start,
    turns,
    watcher::{Conversion, First, Watcher, authorize},
};
use futures::{StreamExt, future::OptionFuture, stream::BoxStream};
use sampan_api::{ApiError, FieldSelector, Reason, Selection, rpc, uid_digest::UidDigest};
use sampan_auth::{
    authorization::{self, Visibility},
    pki::{Identity, MASTERS},
};
use sampan_kinds::strategy_of;
use sampan_replica::ReplicaHandle;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Watches of nodes that are opened at a time. After a restart all nodes come at once, and heartbeats must not wait behind them.
const MAX_OPENING: usize = 16;

/// Bytes of the objects that are cached for the lists and resumptions of nodes, and for other clients that read the history.
const NODE_CACHE_BYTES: usize = 256 << 20;
const RECENT_CACHE_BYTES: usize = 1 << 20;

/// The watches of a server.
pub struct Watches {
    replica: ReplicaHandle,
    serving: CancellationToken,
    dispatchers: Dispatchers,
    opening: Semaphore,
    node_items: Arc<Items>,
    recent_items: Arc<Items>,
    pages: Arc<Pages>,
    resumptions: SharedResumptions,
}

impl Watches {
    /// `serving` ends all watches.
    pub fn new(replica: ReplicaHandle, serving: CancellationToken) -> Self {
        Watches {
            replica,
            serving,
            dispatchers: Dispatchers::default(),
            opening: Semaphore::new(MAX_OPENING),
            node_items: Arc::new(Items::new(NODE_CACHE_BYTES)),
            recent_items: Arc::new(Items::new(RECENT_CACHE_BYTES)),
            pages: Arc::default(),
            resumptions: SharedResumptions::default(),
        }
    }

    /// Frees the JSON that watches have shared.
    pub fn clear_caches(&self) {
        self.node_items.clear();
        self.recent_items.clear();
        self.pages.clear();
        self.resumptions.clear();
    }

    /// Opens a watch. `selection` is that of the request, with the resource as it is stored.
    ///
    /// # Errors
    /// `Forbidden`, `Unavailable`, `BadRequest` for malformed fields, and `Expired` if the client must list.
    pub async fn open(
        &self,
        who: &Identity,
        selection: &Selection,
        request: &rpc::WatchRequest,
        conversion: Option<Box<dyn Conversion>>,
    ) -> Result<BoxStream<'static, Result<rpc::WatchEvent, ApiError>>, ApiError> {
        self.replica.barrier().await?;
        let is_node = who.node().is_some();
        let _permit = OptionFuture::from(is_node.then(|| self.opening.acquire())).await;

        let is_stored = conversion.is_none();
        let filter = Arc::new(self.filter(who, selection, request, is_stored)?);
        let member = WatchMember {
            filter: if is_stored {
                filter.clone()
            } else {
                before_conversion(selection)?
            },
            node: who.node().unwrap_or_default().into(),
            inbox: Arc::default(),
        };
        let (subscription, start) = self.dispatchers.subscribe(&self.replica, member).await?;
        let shared = start.shared.clone().filter(|_| is_stored);
        let revision = start.state.revision();

        let items = if is_node && shared.is_some() {
            &self.node_items
        } else {
            &self.recent_items
        };
        let first = first_events(who, &filter, request, start, items, &self.resumptions);
        count_start(&selection.resource, &first);
        let first = first?;

        let (events, receiver) = Queue::open();
        let has_fixed_rights =
            who.token.is_none() && ((is_node && selection.fields.name().is_none()) || who.is_in(MASTERS));
        let watcher = Watcher {
            who: who.clone(),
            is_reauthorized: !has_fixed_rights || strategy_of(&selection.resource).is_confidential,
            filter: shared.unwrap_or(filter),
            conversion,
            subscription,
            items: items.clone(),
            pages: self.pages.clone(),
            takes_batches: request.batches,
            events,
            replica: self.replica.clone(),
            // Each watch polls a token of its own, so that they do not wait for one lock.
            serving: self.serving.child_token(),
        };

        let stop = watcher.serving.clone().drop_guard();
        tokio::spawn(async move { watcher.events.end(watcher.run(first, revision).await) });
        let encode = move |message: Result<Message, ApiError>| {
            let _held = &stop;
            message?.encode()
        };
        Ok(receiver.map(encode).boxed())
    }

    fn filter(
        &self,
        who: &Identity,
        selection: &Selection,
        request: &rpc::WatchRequest,
        is_stored: bool,
    ) -> Result<Filter, ApiError> {
        let has_digest = request.digest.is_some() && is_stored;
        let is_of_all_nodes = who.node().is_some() && selection.fields.name().is_none();
        Ok(Filter {
            is_reduced: authorize(who, selection, &self.replica.snapshot())? != Visibility::Whole,
            selection: selection.clone(),
            projection: Projection::parse(&request.fields)?.omitting_revision(request.patches),
            patches: request.patches && is_stored,
            has_digest,
            takes_turns: has_digest && is_of_all_nodes && turns::RESOURCES.contains(&selection.resource.as_str()),
        })
    }
}

fn count_start(resource: &str, first: &Result<First, ApiError>) {
    let outcome = match first {
        Ok(First::List(_)) => "list",
        Ok(_) => "resumed",
        Err(_) => "expired",
    };
    metrics::STARTS.add([resource, outcome], 1);
}

/// Returns the filter for stored custom objects. Of their fields, only the name is the same in all versions.
fn before_conversion(selection: &Selection) -> Result<Arc<Filter>, ApiError> {
    let name = selection.fields.name().map(|name| format!("metadata.name={name}"));
    let selection = Selection {
        fields: FieldSelector::parse(&name.unwrap_or_default())?,
        ..selection.clone()
    };
    Ok(Arc::new(Filter {
        selection,
        ..Filter::default()
    }))
}

fn first_events(
    who: &Identity,
    filter: &Filter,
    request: &rpc::WatchRequest,
    start: Box<Start>,
    items: &Items,
    resumptions: &SharedResumptions,
) -> Result<First, ApiError> {
    let from = request.revision;
    let now = start.state.revision();
    if from == 0 {
        return Ok(First::List(start));
    }
    if from > now {
        let message =
            format!("revision {from} is ahead of the cluster's revision, {now}: the cluster was restored; list again");
        return Err(ApiError::new(Reason::Expired, message));
    }

    authorization::check_resumption(who, &filter.selection, from, &start.state)?;
    let Some(digest) = request.digest.filter(|_| filter.has_digest) else {
        return start.state.since(from).map(First::History);
    };
    let compute = || resumption::changes(filter, &start, from, UidDigest(digest), items);
    let (changes, later) = resumptions.get(&start, from, digest, compute)?;
    let own = changes.iter().filter(|change| change.concerns(who.node()));
    Ok(First::Difference(own.cloned().collect(), later))
}
