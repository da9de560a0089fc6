//! A linked component with its limits, from which instances are created without knowing how the plugin was loaded.
use crate::{figures::Counters, limiter::Limits, log::PluginLog, ticker::Ticker};
use parking_lot::Mutex;
use sampan_api::plugin::World;
use std::{any::Any, sync::Arc};
use wasmtime::Engine;

/// A linked component: the [`Pre`](crate::instance::World::Pre) of its world.
pub type AnyPre = Box<dyn Any + Send + Sync>;

/// A linked component, with all that its instances share.
#[derive(Clone)]
pub(crate) struct Linked {
    pub engine: Engine,
    pub ticker: Arc<Ticker>,
    pub world: World,
    pub pre: Arc<dyn Any + Send + Sync>,
    pub config: String,
    pub limits: Limits,
    pub counters: Arc<Mutex<Counters>>,
    pub log: Arc<PluginLog>,
}
