//! Events that informers and plugins pass to the network controller from other threads.
use sampan_client::WatchEvent;
use sampan_node_plugins::Assignments;
use std::sync::Arc;

pub enum PluginEvent {
    /// The objects of a resource have changed. The controller reconciles only between revisions.
    Revision { resource: String, events: Vec<WatchEvent> },
    /// All objects and fields of this resource have arrived.
    Whole(String),
    /// While this is true, policies or their peers are missing.
    AwaitsPeers(bool),
    /// The Plugin objects have changed, or a plugin was loaded.
    Assigned(Arc<Assignments>),
    /// A plugin has failed that another thread called, so another must be started.
    Failed,
}

/// Delivers events to the controller. After it has stopped they are dropped.
#[derive(Clone)]
pub struct EventSink(pub Arc<dyn Fn(PluginEvent) + Send + Sync>);

impl EventSink {
    pub fn send(&self, event: PluginEvent) {
        (self.0)(event);
    }
}
