//! The engine of plugins. A loaded plugin is instantiated in microseconds.
//!
//! Keeps the invariant P2 of `docs/internals/plugins.md`.
use crate::{
    CallError, Compiler, Description, Figures, LoadError, Precompiled,
    admission::{AdmissionPlugin, AdmissionWorld, Rule},
    cache::Cache,
    compiler::{CompileError, Purpose},
    controller::{ControllerPlugin, ControllerWorld},
    conversion::{ConversionPlugin, ConversionWorld},
    figures::{Counters, InstanceCounters},
    ingress::{IngressPlugin, IngressWorld},
    inspect::{self, Contract},
    instance::{self, Instance},
    ipam::{IpamPlugin, IpamWorld},
    log::{LOGGING, PluginLog},
    network::{NetworkPlugin, NetworkWorld},
    precompiled::InPlace,
    scheduler::{FormerWorld, SchedulerPlugin, SchedulerWorld},
    storage::{StoragePlugin, StorageWorld},
    ticker::Ticker,
};
use parking_lot::Mutex;
use sampan_api::plugin::{World, access::AccessRequest};
use sampan_engine_config::plugin_config;
use serde_json::Value;
use std::{path::PathBuf, sync::Arc, time::Duration};
use wasmtime::{Engine, component::Component};

/// Limits of a plugin.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Processor time of one call. On a busy machine, up to ten times as much may elapse.
    pub deadline: Duration,
    /// Bytes of linear memory.
    pub memory: usize,
    /// Bytes that the plugin may return from one call.
    pub answer: usize,
    /// Size of the component in bytes.
    pub component: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            deadline: Duration::from_millis(200),
            memory: 256 << 20,
            answer: 16 << 20,
            component: 64 << 20,
        }
    }
}

impl Limits {
    /// Returns the limits of a world. Schedulers, IPAM, admission and conversion plugins have less time: pods and clients
    /// wait for them. Other plugins may receive many changes at once.
    pub fn for_world(world: World) -> Self {
        match world {
            World::Scheduler | World::Ipam | World::Admission | World::Conversion => Limits::default(),
            World::Controller | World::Network | World::Ingress | World::Filter | World::Storage => Limits {
                deadline: Duration::from_secs(1),
                ..Limits::default()
            },
        }
    }
}

/// Compiles and runs plugins. Provides no WASI, clock or other import.
pub struct PluginEngine {
    engine: Engine,
    ticker: Ticker,
    precompiled: Precompiled,
    cache: Cache,
}

impl PluginEngine {
    /// Creates an engine that compiles in this process and caches compiled plugins in `cache`.
    ///
    /// # Errors
    /// If this machine cannot run Wasmtime.
    pub fn new(cache: Option<PathBuf>) -> wasmtime::Result<Arc<Self>> {
        Self::compiled_by(Compiler::default(), cache)
    }

    /// As `new`, with another compiler.
    ///
    /// # Errors
    /// As `new`.
    pub fn compiled_by(compiler: Compiler, cache: Option<PathBuf>) -> wasmtime::Result<Arc<Self>> {
        let mut config = plugin_config(std::env::consts::ARCH);
        config.with_custom_code_memory(Some(Arc::new(InPlace)));
        // The error of a trap then refers to the guest's memories, which have the message of its panic.
        config.coredump_on_trap(true);
        let engine = Engine::new(&config)?;
        let ticker = Ticker::start(&engine)?;
        let precompiled = compiler.precompiled();
        let cache = Cache::new(cache, compiler, Purpose::Plugin);
        Ok(Arc::new(PluginEngine {
            engine,
            ticker,
            precompiled,
            cache,
        }))
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn ticker(&self) -> &Ticker {
        &self.ticker
    }

    /// Returns the components that the binary contains.
    pub fn precompiled(&self) -> Precompiled {
        self.precompiled
    }

    /// Returns a component from the binary or the cache, or compiles it.
    pub(crate) fn component(&self, bytes: &[u8]) -> Result<Component, CompileError> {
        let digest = self.precompiled.digest_of(bytes);
        match self.precompiled.component(&self.engine, &digest) {
            Some(component) => Ok(component),
            None => self.cache.get(&self.engine, bytes, &digest),
        }
    }

    /// Wakes all callers that wait for a compilation and refuses later ones: the process is about to end.
    pub fn close(&self) {
        self.cache.close();
    }

    pub fn is_closed(&self) -> bool {
        self.cache.is_closed()
    }

    /// Compiles or maps a component, links it, and starts it once with its configuration to read its description.
    ///
    /// # Errors
    /// If the component is not a plugin of this world, or does not start.
    pub fn load(
        self: &Arc<Self>,
        world: World,
        bytes: &[u8],
        config: &Value,
        limits: Limits,
    ) -> Result<Loaded, LoadError> {
        let component = inspect::component(self, bytes, &limits)?;
        let (imports, exports) = inspect::names(self, &component);
        let found = inspect::contract(&imports, &exports)?;
        if found.world != world {
            return Err(LoadError::WrongWorld {
                found: found.world.to_string(),
                wanted: world.to_string(),
            });
        }
        self.load_component(found, &component, config, limits)
    }

    pub(crate) fn load_component(
        self: &Arc<Self>,
        contract: Contract,
        component: &Component,
        config: &Value,
        limits: Limits,
    ) -> Result<Loaded, LoadError> {
        let world = contract.world;
        let pre = match world {
            World::Scheduler if contract.is_former() => {
                Pre::FormerScheduler(instance::prepare::<FormerWorld>(self, component)?)
            }
            World::Scheduler => Pre::Scheduler(instance::prepare::<SchedulerWorld>(self, component)?),
            World::Controller => Pre::Controller(instance::prepare::<ControllerWorld>(self, component)?),
            World::Network => Pre::Network(instance::prepare::<NetworkWorld>(self, component)?),
            World::Ingress => Pre::Ingress(instance::prepare::<IngressWorld>(self, component)?),
            World::Admission => Pre::Admission(instance::prepare::<AdmissionWorld>(self, component)?),
            World::Conversion => Pre::Conversion(instance::prepare::<ConversionWorld>(self, component)?),
            World::Ipam => Pre::Ipam(instance::prepare::<IpamWorld>(self, component)?),
            World::Storage => Pre::Storage(instance::prepare::<StorageWorld>(self, component)?),
            // Filters run on nodes, as workloads. Here it is enough that they compile and that their imports are
            // allowed.
            World::Filter => Pre::Filter,
        };
        let config = if config.is_null() {
            "{}".to_owned()
        } else {
            config.to_string()
        };
        let mut loaded = Loaded {
            engine: self.clone(),
            pre,
            config,
            limits,
            counters: Arc::default(),
            description: Description::default(),
            access_request: None,
            admission_rules: Vec::new(),
            log: Arc::default(),
            imports_logging: inspect::names(self, component).0.iter().any(|name| name == LOGGING),
        };
        let start = |error| match error {
            CallError::Refused(reason) => LoadError::Configuration { reason },
            error => LoadError::Start(error),
        };
        let mut access_request = None;
        let described = match world {
            World::Scheduler => loaded.scheduler().and_then(|mut plugin| plugin.describe()),
            World::Controller => loaded.controller().and_then(|mut plugin| {
                access_request = Some(plugin.access_request()?);
                plugin.predicates()?;
                plugin.0.describe()
            }),
            World::Network => loaded.network().and_then(|mut plugin| plugin.instance.describe()),
            World::Ingress => loaded.ingress().and_then(|mut plugin| plugin.instance.describe()),
            World::Admission => loaded.admission().and_then(|mut plugin| {
                loaded.admission_rules = plugin.rules()?;
                plugin.instance.describe()
            }),
            World::Ipam => loaded.ipam().and_then(|mut plugin| plugin.instance.describe()),
            World::Conversion => loaded.conversion().and_then(|mut plugin| plugin.instance.describe()),
            World::Storage => loaded.storage().and_then(|mut plugin| plugin.instance.describe()),
            World::Filter => Ok(Description::default()),
        };
        loaded.description = described.map_err(start)?;
        loaded.access_request = access_request;
        // The trial is not a use of the plugin.
        loaded.counters = Arc::default();
        Ok(loaded)
    }
}

enum Pre {
    FormerScheduler(<FormerWorld as instance::World>::Pre),
    Scheduler(<SchedulerWorld as instance::World>::Pre),
    Controller(<ControllerWorld as instance::World>::Pre),
    Network(<NetworkWorld as instance::World>::Pre),
    Ingress(<IngressWorld as instance::World>::Pre),
    Admission(<AdmissionWorld as instance::World>::Pre),
    Conversion(<ConversionWorld as instance::World>::Pre),
    Ipam(<IpamWorld as instance::World>::Pre),
    Storage(<StorageWorld as instance::World>::Pre),
    Filter,
}

impl Pre {
    /// Returns the error for a plugin that is used as one of another world.
    fn is_not(&self, wanted: World) -> CallError {
        let world = match self {
            Pre::FormerScheduler(_) | Pre::Scheduler(_) => World::Scheduler,
            Pre::Controller(_) => World::Controller,
            Pre::Network(_) => World::Network,
            Pre::Ingress(_) => World::Ingress,
            Pre::Admission(_) => World::Admission,
            Pre::Conversion(_) => World::Conversion,
            Pre::Ipam(_) => World::Ipam,
            Pre::Storage(_) => World::Storage,
            Pre::Filter => World::Filter,
        };
        CallError::Refused(format!("it is for the world {world}, not {wanted}"))
    }
}

/// A loaded plugin. It is instantiated in microseconds.
pub struct Loaded {
    engine: Arc<PluginEngine>,
    pre: Pre,
    config: String,
    limits: Limits,
    counters: Arc<Mutex<Counters>>,
    description: Description,
    access_request: Option<AccessRequest>,
    admission_rules: Vec<Rule>,
    log: Arc<PluginLog>,
    imports_logging: bool,
}

impl Loaded {
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// Returns the figures of all instances, those that have ended included.
    pub fn figures(&self) -> Figures {
        self.counters.lock().figures()
    }

    /// Returns what a controller asks to read and write. `None` for plugins of other worlds.
    pub fn access_request(&self) -> Option<&AccessRequest> {
        self.access_request.as_ref()
    }

    /// Returns the requests that an admission plugin reviews.
    pub fn admission_rules(&self) -> &[Rule] {
        &self.admission_rules
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not an admission plugin.
    pub fn admission(&self) -> Result<AdmissionPlugin, CallError> {
        match &self.pre {
            Pre::Admission(pre) => self.instance(pre).map(|instance| AdmissionPlugin { instance }),
            other => Err(other.is_not(World::Admission)),
        }
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a conversion plugin.
    pub fn conversion(&self) -> Result<ConversionPlugin, CallError> {
        match &self.pre {
            Pre::Conversion(pre) => self.instance(pre).map(|instance| ConversionPlugin { instance }),
            other => Err(other.is_not(World::Conversion)),
        }
    }

    pub fn log(&self) -> &PluginLog {
        &self.log
    }

    /// Returns true if the plugin imports `logging` and is no controller. Servers below feature level 11 cannot load it.
    pub fn logs_in_other_world(&self) -> bool {
        self.imports_logging && !matches!(self.pre, Pre::Controller(_))
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a scheduler.
    pub fn scheduler(&self) -> Result<SchedulerPlugin, CallError> {
        match &self.pre {
            Pre::FormerScheduler(pre) => self.instance(pre).map(SchedulerPlugin::first),
            Pre::Scheduler(pre) => self.instance(pre).map(SchedulerPlugin::second),
            other => Err(other.is_not(World::Scheduler)),
        }
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a controller.
    pub fn controller(&self) -> Result<ControllerPlugin, CallError> {
        match &self.pre {
            Pre::Controller(pre) => self.instance(pre).map(ControllerPlugin),
            other => Err(other.is_not(World::Controller)),
        }
    }

    /// Creates a configured instance. Call `start` before any other method.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a network plugin.
    pub fn network(&self) -> Result<NetworkPlugin, CallError> {
        match &self.pre {
            Pre::Network(pre) => self.instance(pre).map(NetworkPlugin::new),
            other => Err(other.is_not(World::Network)),
        }
    }

    /// Creates a configured instance. Call `start` before any other method.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not an ingress plugin.
    pub fn ingress(&self) -> Result<IngressPlugin, CallError> {
        match &self.pre {
            Pre::Ingress(pre) => self.instance(pre).map(IngressPlugin::new),
            other => Err(other.is_not(World::Ingress)),
        }
    }

    /// Creates a configured instance. Call `start` before any other method.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not an IPAM plugin.
    pub fn ipam(&self) -> Result<IpamPlugin, CallError> {
        match &self.pre {
            Pre::Ipam(pre) => self.instance(pre).map(IpamPlugin::new),
            other => Err(other.is_not(World::Ipam)),
        }
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a storage driver.
    pub fn storage(&self) -> Result<StoragePlugin, CallError> {
        match &self.pre {
            Pre::Storage(pre) => self.instance(pre).map(|instance| StoragePlugin { instance }),
            other => Err(other.is_not(World::Storage)),
        }
    }

    fn instance<W: instance::World>(&self, pre: &W::Pre) -> Result<Instance<W>, CallError> {
        let counters = InstanceCounters::new(self.counters.clone());
        // The loop of a controller takes the lines itself, since it also writes them to the server's log.
        let log = (!matches!(self.pre, Pre::Controller(_))).then(|| self.log.clone());
        Instance::new(&self.engine, pre, &self.config, self.limits, counters, log)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_instances_fit_into_39_bits_on_arm64() {
        let engine = Engine::new(&plugin_config("aarch64")).unwrap();
        let reservation = engine.get_memory_reservation();
        assert!(reservation >= Limits::default().memory as u64);
        assert!(1000 * (reservation + 2 * engine.get_memory_guard_size()) < 3 << 37);
    }
}
