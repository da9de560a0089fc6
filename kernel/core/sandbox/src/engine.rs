//! The engine of plugins. A loaded plugin is instantiated in microseconds.
//!
//! Keeps the invariant P2 of `docs/internals/plugins.md`.
use crate::{
    CallError, Compiler, Contract, Declaration, Description, Figures, LoadError, Precompiled,
    cache::Cache,
    compiler::{CompileError, Purpose},
    controller::{ControllerPlugin, ControllerWorld},
    conversion::{ConversionPlugin, ConversionWorld},
    instance::{self, Instance, World as _},
    limiter::Limits,
    linked::Linked,
    log::PluginLog,
    scheduler::{SchedulerPlugin, SchedulerWorld},
    ticker::Ticker,
};
use sampan_api::plugin::{World, access::AccessRequest};
use sampan_engine_config::plugin_config;
use serde_json::Value;
use std::{path::PathBuf, sync::Arc, time::Duration};
use wasmtime::{Engine, component::Component};

/// The contracts of this crate's worlds.
const CONTRACTS: [Contract; 3] = [
    SchedulerWorld::CONTRACT,
    ControllerWorld::CONTRACT,
    ConversionWorld::CONTRACT,
];

/// Compiles and runs plugins. Provides no WASI, clock or other import.
pub struct PluginEngine {
    engine: Engine,
    ticker: Arc<Ticker>,
    precompiled: Precompiled,
    cache: Cache,
    contracts: Vec<Contract>,
}

impl PluginEngine {
    /// Creates an engine that compiles in this process and caches compiled plugins in `cache`.
    ///
    /// # Errors
    /// If this machine cannot run Wasmtime.
    pub fn new(cache: Option<PathBuf>) -> wasmtime::Result<Arc<Self>> {
        Self::compiled_by(Compiler::default(), cache, &[])
    }

    /// As `new`, with another compiler, and with further worlds than those of this crate.
    ///
    /// # Errors
    /// As `new`.
    pub fn compiled_by(compiler: Compiler, cache: Option<PathBuf>, worlds: &[Contract]) -> wasmtime::Result<Arc<Self>> {
        let mut config = plugin_config(std::env::consts::ARCH);
        #[cfg(target_os = "linux")]
        config.with_custom_code_memory(Some(Arc::new(crate::precompiled::InPlace)));
        // The error of a trap then refers to the guest's memories, which have the message of its panic.
        config.coredump_on_trap(true);
        let engine = Engine::new(&config)?;
        let ticker = Arc::new(Ticker::start(&engine)?);
        let precompiled = compiler.precompiled();
        let cache = Cache::new(cache, compiler, Purpose::Plugin);
        Ok(Arc::new(PluginEngine {
            engine,
            ticker,
            precompiled,
            cache,
            contracts: [&CONTRACTS[..], worlds].concat(),
        }))
    }

    /// Returns the limits of a world.
    pub fn limits(&self, world: World) -> Limits {
        let contract = self.contracts.iter().find(|one| one.world == world);
        let limits = Limits::default();
        let deadline = contract.map_or(limits.deadline, |contract| contract.deadline);
        Limits { deadline, ..limits }
    }

    pub(crate) fn contracts(&self) -> &[Contract] {
        &self.contracts
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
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
        let component = component(self, bytes, &limits)?;
        let (imports, exports) = names(self, &component);
        let found = Contract::find(&self.contracts, &imports, &exports)?;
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
        let config = if config.is_null() {
            "{}".to_owned()
        } else {
            config.to_string()
        };
        let mut linked = Linked {
            engine: self.engine.clone(),
            ticker: self.ticker.clone(),
            world: contract.world,
            pre: (contract.link)(&self.engine, component)?.into(),
            config,
            limits,
            counters: Arc::default(),
            log: Arc::default(),
        };

        let start = |error| match error {
            CallError::Refused(reason) => LoadError::Configuration { reason },
            error => LoadError::Start(error),
        };
        let declaration = (contract.declare)(&linked).map_err(start)?;

        // The trial is not a use of the plugin.
        linked.counters = Arc::default();
        Ok(Loaded {
            contract,
            linked,
            declaration: Arc::new(declaration),
            imports: names(self, component).0,
        })
    }
}

/// Compiles a component.
///
/// # Errors
/// If the bytes are not a component, or exceed the limit.
pub fn component(engine: &PluginEngine, bytes: &[u8], limits: &Limits) -> Result<Component, LoadError> {
    if bytes.len() > limits.component {
        return Err(LoadError::TooLarge {
            size: bytes.len(),
            limit: limits.component,
        });
    }
    if !bytes.starts_with(b"\0asm") {
        let reason = "no WebAssembly header".to_owned();
        return Err(LoadError::NotAComponent {
            size: bytes.len(),
            reason,
        });
    }
    if bytes.get(4..8) == Some(&[1, 0, 0, 0]) {
        return Err(LoadError::CoreModule);
    }
    engine.component(bytes).map_err(|error| match error {
        CompileError::Refused(reason) => LoadError::NotAComponent {
            size: bytes.len(),
            reason,
        },
        CompileError::Failed(reason) => LoadError::NotCompiled { reason },
    })
}

/// Returns the names of a component's imports and exports.
pub fn names(engine: &PluginEngine, component: &Component) -> (Vec<String>, Vec<String>) {
    let ty = component.component_type();
    let imports = ty.imports(engine.engine()).map(|(name, _)| name.to_owned()).collect();
    let exports = ty.exports(engine.engine()).map(|(name, _)| name.to_owned()).collect();
    (imports, exports)
}

/// A loaded plugin. It is instantiated in microseconds.
pub struct Loaded {
    contract: Contract,
    linked: Linked,
    declaration: Arc<Declaration>,
    imports: Vec<String>,
}

impl Loaded {
    /// Returns the same plugin with figures and a log of its own. It shares the compiled code.
    #[must_use]
    pub fn fork(&self) -> Self {
        Loaded {
            contract: self.contract,
            linked: Linked {
                counters: Arc::default(),
                log: Arc::default(),
                ..self.linked.clone()
            },
            declaration: self.declaration.clone(),
            imports: self.imports.clone(),
        }
    }

    pub fn description(&self) -> &Description {
        &self.declaration.description
    }

    /// Returns the processor time that a call has in a cluster.
    pub fn world_deadline(&self) -> Duration {
        self.contract.deadline
    }

    /// Returns the figures of all instances, those that have ended included.
    pub fn figures(&self) -> Figures {
        self.linked.counters.lock().figures()
    }

    /// Returns what the plugin asks to read and write. `None` if its contract gives it no access.
    pub fn access_request(&self) -> Option<&AccessRequest> {
        self.declaration.access_request.as_ref()
    }

    /// Returns [`Declaration::details`], if they have this type.
    pub fn details<T: 'static>(&self) -> Option<&T> {
        self.declaration.details.as_ref()?.downcast_ref()
    }

    pub fn implements(&self, policy: &str) -> bool {
        self.contract.policy == policy
    }

    pub fn imports(&self, interface: &str) -> bool {
        self.imports.iter().any(|name| name == interface)
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a conversion plugin.
    pub fn conversion(&self) -> Result<ConversionPlugin, CallError> {
        self.instance().map(|instance| ConversionPlugin { instance })
    }

    pub fn log(&self) -> &PluginLog {
        &self.linked.log
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a scheduler.
    pub fn scheduler(&self) -> Result<SchedulerPlugin, CallError> {
        self.instance().map(SchedulerPlugin)
    }

    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is not a controller.
    pub fn controller(&self) -> Result<ControllerPlugin, CallError> {
        self.instance().map(ControllerPlugin)
    }

    /// Creates a configured instance of any world.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is of another world.
    pub fn instance<W: instance::World>(&self) -> Result<Instance<W>, CallError> {
        Instance::new(&self.linked)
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
