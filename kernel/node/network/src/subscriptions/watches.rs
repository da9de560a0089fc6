//! Runs the watches of a node, and starts them again when a resource is wanted whole, or no longer.
use crate::subscriptions::{
    peers::PeerSelection,
    pods::{JoinedPods, SOURCES},
    resources::{PODS, SLICES, fields, partial_resources},
    update::{Subscriber, Update},
};
use futures::{StreamExt, future::OptionFuture};
use sampan_api::rpc::Selection;
use sampan_client::{ControlPlane, WatchEvent, watch_projected};
use sampan_tasks::supervision::{spawn_loop, supervised};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};
use tokio_stream::{StreamMap, wrappers::ReceiverStream};

/// Time for which a change waits for its peers. It may also close access, so it then applies without them.
const MAX_HOLD: Duration = Duration::from_secs(5);

type Revisions = ReceiverStream<Vec<WatchEvent>>;

/// The watches of a node. They end when this is dropped.
pub struct Subscriptions {
    follower: Follower,
    runtime: Handle,
    /// For each task, those of its resources that are wanted whole.
    tasks: BTreeMap<String, watch::Sender<BTreeSet<String>>>,
}

impl Subscriptions {
    /// Starts to follow the [`partial_resources`]. Must be called within a tokio runtime.
    pub fn start(plane: ControlPlane, node: &str, subscriber: Subscriber) -> Self {
        let mut subscriptions = Subscriptions {
            follower: Follower {
                plane,
                node: node.to_owned(),
                subscriber,
                whole: BTreeSet::new(),
            },
            runtime: Handle::current(),
            tasks: BTreeMap::new(),
        };
        partial_resources().for_each(|resource| subscriptions.want(resource));
        subscriptions
    }

    /// Follows a resource, if it is not followed yet.
    pub fn want(&mut self, resource: &str) {
        let task = task_of(resource);
        if !self.tasks.contains_key(task) {
            let whole = self.tasks.entry(task.to_owned()).or_default().subscribe();
            let following = self.follower.clone().run(task.to_owned(), whole);
            self.runtime.spawn(supervised(following));
        }
    }

    /// Asks for all objects and fields of one of the [`partial_resources`], or ends that. [`Update::Whole`] follows them.
    pub fn set_whole(&self, resource: &str, is_whole: bool) {
        let Some(task) = self.tasks.get(task_of(resource)) else {
            return;
        };
        task.send_if_modified(|whole| {
            if is_whole {
                whole.insert(resource.to_owned())
            } else {
                whole.remove(resource)
            }
        });
    }
}

fn task_of(resource: &str) -> &str {
    if SOURCES.contains(&resource) { PODS } else { resource }
}

#[derive(Clone)]
struct Follower {
    plane: ControlPlane,
    node: String,
    subscriber: Subscriber,
    whole: BTreeSet<String>,
}

impl Follower {
    async fn run(mut self, task: String, mut whole: watch::Receiver<BTreeSet<String>>) {
        loop {
            self.whole.clone_from(&whole.borrow_and_update());
            tokio::select! {
                () = self.follow(&task) => return,
                changed = whole.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn follow(&self, task: &str) {
        if task == PODS {
            return Box::pin(self.follow_pods()).await;
        }
        let mut revisions = self.watch_resource(task);
        while let Some(events) = revisions.next().await {
            self.send(Update::of(task, events));
        }
    }

    async fn follow_pods(&self) {
        let follower = self.clone();
        let subscriber = Arc::new(move |update| follower.send(update));
        let mut pods = JoinedPods::new(&self.node, self.whole.contains(PODS), subscriber);
        let mut sources = StreamMap::from_iter(SOURCES.map(|resource| (resource, self.watch_resource(resource))));
        let mut peers = StreamMap::<PeerSelection, Revisions>::new();
        let mut deadline = None;
        loop {
            tokio::select! {
                Some((resource, events)) = sources.next() => pods.take_source(resource, events),
                Some((selection, events)) = peers.next() => pods.take_peers(selection, events),
                Some(()) = OptionFuture::from(deadline.map(sleep_until)) => pods.release(),
                else => return,
            }
            deadline = pods
                .is_holding()
                .then(|| deadline.unwrap_or_else(|| Instant::now() + MAX_HOLD));
            self.watch_peers(pods.selections(), &mut peers);
        }
    }

    fn watch_peers(&self, mut wanted: BTreeSet<&PeerSelection>, open: &mut StreamMap<PeerSelection, Revisions>) {
        for unwanted in Vec::from_iter(open.keys().filter(|one| !wanted.remove(*one)).cloned()) {
            open.remove(&unwanted);
        }
        for missing in wanted {
            open.insert(missing.clone(), self.watch(missing.to_rpc(), fields(PODS)));
        }
    }

    fn watch_resource(&self, resource: &str) -> Revisions {
        let all = Selection::of(resource);
        match resource {
            _ if self.whole.contains(resource) => self.watch(all, Vec::new()),
            PODS => self.watch(all.with_fields(format!("spec.nodeName={}", self.node)), Vec::new()),
            _ => self.watch(all, fields(resource)),
        }
    }

    /// Starts a watch, which ends when its stream is dropped.
    fn watch(&self, selection: Selection, fields: Vec<String>) -> Revisions {
        let (sender, receiver) = mpsc::channel(16);
        // Slices are large and change often, so they are worth a second copy.
        let patches = selection.resource == SLICES;
        spawn_loop(watch_projected(self.plane.clone(), selection, fields, patches, sender));
        receiver.into()
    }

    fn send(&self, update: Update) {
        let listed = match &update {
            Update::Revision { resource, events } if matches!(events.last(), Some(WatchEvent::Synced(_))) => {
                self.whole.get(resource)
            }
            _ => None,
        };
        (self.subscriber)(update);
        if let Some(resource) = listed {
            (self.subscriber)(Update::Whole(resource.clone()));
        }
    }
}
