//! Events that informers and plugins pass to the network controller from other threads.
use super::{
    failures::PluginFailure,
    registry::{LoadError, PluginKey},
};
use sampan_client::WatchEvent;
use sampan_sandbox::Loaded;
use std::sync::Arc;

pub enum PluginEvent {
    /// The objects of a resource have changed. The controller reconciles only between revisions: within one, a slot
    /// may have no active plugin.
    Revision { resource: String, events: Vec<WatchEvent> },
    /// A requested plugin was loaded, or cannot be loaded.
    Loaded {
        name: String,
        plugin_key: PluginKey,
        result: Result<Box<Loaded>, LoadError>,
    },
    /// A plugin has failed that another thread called.
    Failed(PluginFailure),
}

/// Delivers events to the controller. After it has stopped they are dropped.
#[derive(Clone)]
pub struct EventSink(pub Arc<dyn Fn(PluginEvent) + Send + Sync>);

impl EventSink {
    pub fn send(&self, event: PluginEvent) {
        (self.0)(event);
    }
}
