//! Runs plugin instances within limits. Times and counts calls, and classifies failures.
use crate::{
    CallError, Contract, Declaration, Description, Figures, LoadError,
    call_timer::CallTimer,
    error::bounded,
    figures::InstanceCounters,
    limiter::{Limiter, Limits},
    linked::Linked,
    log::{PendingLines, PluginLog, logging},
    ticker::Ticker,
    trap,
};
use sampan_api::plugin;
use std::sync::Arc;
use wasmtime::{
    Engine, Store, Trap,
    component::{Component, HasSelf, InstancePre, Linker},
};

/// Data of a store: the limiter, the timer of the current call, log lines, and the state of the world's imports.
pub struct Data<T> {
    pub limiter: Limiter,
    timer: CallTimer,
    /// Runs on the thread of a call at each tick that the call meets.
    pub at_tick: fn(),
    pub lines: PendingLines,
    pub imports: T,
}

/// The common interface of all worlds, over their generated types. [`world!`](crate::world) implements it.
pub trait World: Sized {
    const CONTRACT: Contract;

    /// State of the world's imports.
    type Imports: Default + 'static;
    type Pre: Send + Sync + 'static;

    /// Adds the world's imports to the linker.
    fn grant(linker: &mut Linker<Data<Self::Imports>>) -> wasmtime::Result<()>;
    fn check(pre: InstancePre<Data<Self::Imports>>) -> wasmtime::Result<Self::Pre>;
    fn instantiate(pre: &Self::Pre, store: &mut Store<Data<Self::Imports>>) -> wasmtime::Result<Self>;
    fn configure(&self, store: &mut Store<Data<Self::Imports>>, config: &str) -> wasmtime::Result<Result<(), String>>;
    fn describe(&self, store: &mut Store<Data<Self::Imports>>) -> wasmtime::Result<Description>;

    /// Asks the first instance of a plugin about itself.
    fn declare(mut instance: Instance<Self>) -> Result<Declaration, CallError> {
        Ok(Declaration {
            description: instance.describe()?,
            ..Declaration::default()
        })
    }
}

/// Implements [`World`] for the generated types in the module `bindings`. `imports` are allowed besides `logging`. A world
/// that imports functions also gives their state, and how they are linked.
#[macro_export]
macro_rules! world {
    ($world:ident, $pre:ident, policy: $policy:expr, imports: $allowed:expr, deadline_ms: $deadline:expr) => {
        $crate::world!($world, $pre, policy: $policy, imports: $allowed, deadline_ms: $deadline, (), |_| Ok(()));
    };
    ($world:ident, $pre:ident, policy: $policy:expr, imports: $allowed:expr, deadline_ms: $deadline:expr, $imports:ty, $grant:expr) => {
        impl $crate::instance::World for bindings::$world {
            const CONTRACT: $crate::Contract = {
                let allows = |import: &str| import == $crate::LOGGING || <[&str]>::contains(&$allowed, &import);
                let contract = $crate::Contract::new(::sampan_api::plugin::World::$world, $policy, allows);
                contract.called_as::<Self>().with_deadline($deadline)
            };

            type Imports = $imports;
            type Pre = bindings::$pre<$crate::instance::Data<$imports>>;

            fn grant(
                linker: &mut ::wasmtime::component::Linker<$crate::instance::Data<$imports>>,
            ) -> ::wasmtime::Result<()> {
                ($grant)(linker)
            }

            fn check(
                pre: ::wasmtime::component::InstancePre<$crate::instance::Data<$imports>>,
            ) -> ::wasmtime::Result<Self::Pre> {
                bindings::$pre::new(pre)
            }

            fn instantiate(
                pre: &Self::Pre,
                store: &mut ::wasmtime::Store<$crate::instance::Data<$imports>>,
            ) -> ::wasmtime::Result<Self> {
                pre.instantiate(store)
            }

            fn configure(
                &self,
                store: &mut ::wasmtime::Store<$crate::instance::Data<$imports>>,
                config: &str,
            ) -> ::wasmtime::Result<Result<(), String>> {
                self.sampan_lifecycle_lifecycle().call_configure(store, config)
            }

            fn describe(
                &self,
                store: &mut ::wasmtime::Store<$crate::instance::Data<$imports>>,
            ) -> ::wasmtime::Result<$crate::Description> {
                let described = self.sampan_lifecycle_lifecycle().call_describe(store)?;
                Ok($crate::Description::bounded(
                    described.name,
                    described.version,
                    described.summary,
                ))
            }
        }
    };
}

impl Contract {
    /// Returns the contract with the bindings that call its components.
    #[must_use]
    pub const fn called_as<W: World>(mut self) -> Self {
        self.link = |engine, component| Ok(Box::new(prepare::<W>(engine, component)?));
        self.declare = |linked| W::declare(Instance::new(linked)?);
        self
    }
}

/// Links a component to its world's imports.
///
/// # Errors
/// If the component does not implement the world.
fn prepare<W: World>(engine: &Engine, component: &Component) -> Result<W::Pre, LoadError> {
    let link = || {
        let mut linker = Linker::new(engine);
        logging::add_to_linker::<_, HasSelf<PendingLines>>(&mut linker, |data: &mut Data<W::Imports>| &mut data.lines)?;
        W::grant(&mut linker)?;
        W::check(linker.instantiate_pre(component)?)
    };
    link().map_err(|error| LoadError::Contract {
        reason: format!("{error:#}"),
    })
}

/// A configured instance of a world.
pub struct Instance<W: World> {
    pub guarded: LimitedStore<W::Imports>,
    pub world: W,
}

impl<W: World> Instance<W> {
    /// Creates an instance and configures it.
    ///
    /// # Errors
    /// If the instance does not start; `Refused` if it rejects its configuration, or the plugin is of another world.
    pub(crate) fn new(linked: &Linked) -> Result<Self, CallError> {
        let world = linked.world;
        let wanted = W::CONTRACT.world;
        let pre = linked.pre.downcast_ref::<W::Pre>();
        let pre = pre.ok_or_else(|| CallError::Refused(format!("it is for the world {world}, not {wanted}")))?;
        let mut guarded = LimitedStore::new(linked, W::Imports::default());
        let world = guarded.call(|store| W::instantiate(pre, store))?;
        let configured = guarded.call(|store| world.configure(store, &linked.config))?;
        configured.map_err(CallError::refused)?;
        Ok(Instance { guarded, world })
    }

    /// Returns the plugin's description of itself.
    ///
    /// # Errors
    /// If the call fails.
    pub fn describe(&mut self) -> Result<Description, CallError> {
        self.guarded.call(|store| self.world.describe(store))
    }
}

/// A store with limits and statistics.
pub struct LimitedStore<T: 'static> {
    ticker: Arc<Ticker>,
    pub store: Store<Data<T>>,
    pub limits: Limits,
    counters: InstanceCounters,
    /// Each call moves its lines here. Without a log, they wait in the store's data.
    log: Option<Arc<PluginLog>>,
    poisoned: bool,
}

impl<T: 'static> LimitedStore<T> {
    fn new(linked: &Linked, imports: T) -> Self {
        let limits = linked.limits;
        let data = Data {
            limiter: Limiter::new(limits.memory),
            timer: CallTimer::start(limits.deadline),
            at_tick: || {},
            lines: PendingLines::default(),
            imports,
        };
        let mut store = Store::new(&linked.engine, data);
        store.limiter(|data| &mut data.limiter);
        store.set_hostcall_fuel(limits.answer);
        store.epoch_deadline_callback(|mut store| {
            (store.data().at_tick)();
            Ok(store.data_mut().timer.at_tick())
        });
        LimitedStore {
            ticker: linked.ticker.clone(),
            store,
            limits,
            counters: InstanceCounters::new(linked.counters.clone()),
            // The loop of a controller takes the lines itself, since it also writes them to the server's log.
            log: (linked.world != plugin::World::Controller).then(|| linked.log.clone()),
            poisoned: false,
        }
    }

    /// Makes a call within the deadline.
    ///
    /// # Errors
    /// If the call fails. The instance is poisoned then.
    pub fn call<R>(&mut self, call: impl FnOnce(&mut Store<Data<T>>) -> wasmtime::Result<R>) -> Result<R, CallError> {
        if self.poisoned {
            return Err(CallError::Poisoned);
        }
        self.store.data_mut().timer = CallTimer::start(self.limits.deadline);
        let result = {
            let _timed = self.ticker.time();
            self.store.set_epoch_deadline(1);
            self.store.data_mut().limiter.clear_refusal();
            self.store.data_mut().lines.last_error = None;
            call(&mut self.store)
        };
        if let Some(log) = &self.log {
            self.store.data_mut().lines.flush(log);
        }
        let data = self.store.data();
        self.counters
            .count_call(data.timer.elapsed(), data.limiter.used() as u64);
        result.map_err(|error| self.failed(&error))
    }

    fn failed(&mut self, error: &wasmtime::Error) -> CallError {
        self.poisoned = true;
        self.counters.count_trap();
        if self.store.data().limiter.refused() {
            return CallError::Memory(self.limits.memory);
        }
        let text = || {
            bounded(trap::text(
                error,
                &self.store,
                self.store.data().lines.last_error.as_deref(),
            ))
        };
        match error.downcast_ref::<Trap>() {
            Some(Trap::Interrupt) => CallError::Deadline(self.limits.deadline),
            Some(Trap::HostcallFuelExhausted) => {
                let limit = self.limits.answer >> 20;
                CallError::Invalid(format!("it is too large: the limit is {limit} MiB"))
            }
            Some(_) => CallError::Trap(text()),
            None => CallError::Invalid(text()),
        }
    }

    /// Returns the error for an invalid answer and poisons the instance.
    pub fn invalid(&mut self, what: impl std::fmt::Display) -> CallError {
        self.poisoned = true;
        self.counters.count_trap();
        CallError::Invalid(bounded(what.to_string()))
    }

    /// Returns the error for a refusal after which the instance cannot continue, and poisons it.
    pub fn refused_permanently(&mut self, words: String) -> CallError {
        self.poisoned = true;
        CallError::refused(words)
    }

    pub fn figures(&self) -> Figures {
        self.counters.figures()
    }
}
