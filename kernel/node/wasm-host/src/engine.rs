//! The engine of workloads: asynchronous calls, and a pool of instances.
use crate::{
    egress::Egress,
    error::WorkloadError,
    host::{Host, Settings},
    linking::{Linkers, link_error},
    pagemap,
};
use sampan_sandbox::{
    Compiler,
    workload::{self, Budget, Cache, CompileError, CompiledCode, FILTER_MEMORY, Limiter, Purpose, Ticker},
};
use std::{
    future::poll_fn,
    path::PathBuf,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Poll,
    time::Instant,
};
use wasmtime::{
    Enabled, Engine, InstanceAllocationStrategy, Module, PoolingAllocationConfig, ResourcesRequired, Store,
    UpdateDeadline,
    component::{Component, InstancePre, Linker},
};

/// Limits of one component; compilers create one memory and a few tables.
const MEMORIES: u32 = 8;
const TABLES: u32 = 16;

/// Limit of an instance's table elements. Go puts every function of a program into its table.
const TABLE_ELEMENTS: usize = 500_000;

/// Bytes of Wasmtime's own data that an instance may have for each table element. A function in a table takes 32.
const BYTES_PER_ELEMENT: usize = 40;

/// Bytes of an instance's memory that are cleared and reused, which is cheaper than page faults.
const KEPT_BYTES: usize = 128 << 10;

/// The slots of a pool that an instance may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Needs {
    memories: u32,
    tables: u32,
    stacks: u32,
}

impl Needs {
    /// # Errors
    /// If no pool has room for one instance. An engine without a pool says so too, so that a node knows it before the start.
    pub fn of(required: Option<ResourcesRequired>) -> Result<Self, WorkloadError> {
        let (memories, tables, elements) = required.map_or((MEMORIES, TABLES, None), |all| {
            (all.num_memories, all.num_tables, all.max_initial_table_size)
        });
        for (what, count, limit) in [
            ("memories", u64::from(memories), u64::from(MEMORIES)),
            ("tables", u64::from(tables), u64::from(TABLES)),
            ("elements in a table", elements.unwrap_or(0), TABLE_ELEMENTS as u64),
        ] {
            if count > limit {
                let reason = format!("it has {count} {what}, and {limit} are the limit");
                return Err(WorkloadError::Invalid(reason));
            }
        }
        Ok(Needs {
            // The heap of managed objects is a memory too.
            memories: memories + 1,
            tables,
            // Each component of a composition can be suspended on a stack, while the event loop runs on others.
            stacks: memories + 2,
        })
    }

    pub fn max(self, other: Needs) -> Self {
        Needs {
            memories: self.memories.max(other.memories),
            tables: self.tables.max(other.tables),
            stacks: self.stacks.max(other.stacks),
        }
    }
}

/// Limits of the instances at a time and of their memory. The pool reserves addresses, not memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    instances: u32,
    /// The slots for each instance.
    each: Needs,
    memory: usize,
    pub(crate) table_elements: usize,
    pub(crate) purpose: Purpose,
}

impl Pool {
    /// For an engine that only compiles. It reserves no addresses.
    pub const NONE: Pool = Pool {
        instances: 0,
        each: Needs {
            memories: 2,
            tables: 8,
            stacks: 2,
        },
        memory: usize::MAX,
        table_elements: TABLE_ELEMENTS,
        purpose: Purpose::Workload,
    };

    /// Creates a pool for this many common instances; 0 stands for 16.
    pub fn of(instances: u32) -> Self {
        Pool {
            instances: if instances == 0 { 16 } else { instances.min(1000) },
            ..Pool::NONE
        }
    }

    pub(crate) fn fitting(instances: u32, each: Needs) -> Self {
        Pool {
            instances,
            each,
            ..Pool::NONE
        }
    }

    /// Makes this a pool for filters, and limits the linear memory of all instances together, in bytes. Tables do not
    /// count, so they get the lower limit of plugins.
    pub fn sharing(self, memory: usize) -> Self {
        Pool {
            each: Needs {
                memories: 1,
                tables: 4,
                stacks: 1,
            },
            memory,
            table_elements: workload::TABLE_ELEMENTS,
            purpose: Purpose::Filter,
            ..self
        }
    }

    pub fn instances(self) -> usize {
        self.instances as usize
    }

    /// Returns false if each instance maps its own memory. Where addresses are scarce, a workload's memory starts small and
    /// moves when it grows, which it cannot do in a pool.
    fn is_reserved(self) -> bool {
        self.instances > 0 && (self.purpose == Purpose::Filter || !workload::addresses_are_scarce())
    }

    /// Returns the slots for all instances.
    fn total(self) -> Needs {
        Needs {
            memories: self.instances * self.each.memories + MEMORIES,
            tables: self.instances * self.each.tables + TABLES,
            stacks: self.instances * self.each.stacks + 1,
        }
    }

    /// Returns how many instances with these needs fit, or None if there is no limit.
    pub(crate) fn room_for(self, needs: Needs) -> Option<u32> {
        let total = self.total();
        let slots = [
            (total.memories, needs.memories),
            (total.tables, needs.tables),
            (total.stacks, needs.stacks),
        ];
        let room = slots.into_iter().filter_map(|(all, each)| all.checked_div(each));
        self.is_reserved().then(|| room.fold(self.instances, u32::min))
    }

    fn config(self) -> PoolingAllocationConfig {
        let mut pool = PoolingAllocationConfig::new();
        let instances = self.instances;
        let total = self.total();
        pool.total_component_instances(instances)
            .total_core_instances(instances * 32 * self.each.memories)
            .total_gc_heaps(instances)
            .total_stacks(total.stacks)
            .total_memories(total.memories)
            .total_tables(total.tables)
            .max_memories_per_component(MEMORIES)
            .max_tables_per_component(TABLES)
            .table_elements(self.table_elements)
            .max_core_instance_size(self.table_elements * BYTES_PER_ELEMENT)
            .max_component_instance_size(self.table_elements * BYTES_PER_ELEMENT)
            .max_unused_warm_slots(instances.min(8))
            .table_keep_resident(16 << 10);
        if self.purpose == Purpose::Filter {
            pool.max_memory_size(FILTER_MEMORY)
                .linear_memory_keep_resident(KEPT_BYTES);
            return pool;
        }
        pool.max_memories_per_module(MEMORIES).max_tables_per_module(TABLES);
        // Without the scan the first bytes of a memory would be kept, even in an idle pod and if no instance has used them.
        if pagemap::is_available() {
            pool.pagemap_scan(Enabled::Auto).linear_memory_keep_resident(KEPT_BYTES);
        }
        pool
    }
}

/// Wasmtime's engine, with its pool of instances and its cache of compiled code.
pub struct HostEngine {
    engine: Engine,
    ticker: Ticker,
    is_untimed: AtomicBool,
    cache: Cache,
    pool: Pool,
    memory: Budget,
    pub(crate) linkers: Linkers,
    /// All interfaces, if they were linked ahead.
    linker: OnceLock<Linker<Host>>,
}

impl HostEngine {
    /// Creates an engine that caches compiled workloads in `cache`. It starts no thread.
    ///
    /// # Errors
    /// If this machine cannot run Wasmtime.
    pub fn new(
        linkers: Linkers,
        compiler: Compiler,
        cache: Option<PathBuf>,
        pool: Pool,
    ) -> Result<Arc<Self>, WorkloadError> {
        let mut config = workload::config(pool.purpose);
        // Compiled code does not depend on the pool's sizes.
        if pool.is_reserved() {
            config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool.config()));
        }
        let engine = Engine::new(&config).map_err(|error| WorkloadError::Engine(format!("{error:#}")))?;
        let ticker = Ticker::on_demand(&engine);
        Ok(Arc::new(HostEngine {
            engine,
            ticker,
            is_untimed: AtomicBool::new(false),
            cache: Cache::new(cache, compiler, pool.purpose),
            pool,
            memory: Budget::of(pool.memory),
            linkers,
            linker: OnceLock::new(),
        }))
    }

    /// Creates the engine that the forks of this process use as a [`Spare`](crate::Spare).
    ///
    /// # Errors
    /// As `new`.
    pub fn for_spares(linkers: Linkers, cache: PathBuf) -> Result<Arc<Self>, WorkloadError> {
        let engine = Self::new(linkers, Compiler::default(), Some(cache), Pool::of(0))?;
        let linker = (linkers.all_interfaces)(&engine.engine).map_err(link_error)?;
        engine.linker.get_or_init(|| linker);
        Ok(engine)
    }

    /// Returns None unless the interfaces that were linked ahead are all that a component needs.
    pub(crate) fn link_ahead(&self, component: &Component) -> Option<InstancePre<Host>> {
        self.linker.get()?.instantiate_pre(component).ok()
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Runs a call of an instance, which gets ticks while it computes and none while it waits.
    pub(crate) async fn timed<T>(&self, call: impl Future<Output = wasmtime::Result<T>>) -> wasmtime::Result<T> {
        let mut call = pin!(call);
        if self.is_untimed.load(Relaxed) {
            return call.await;
        }
        let timed = poll_fn(|context| match self.ticker.try_time() {
            Ok(_timed) => call.as_mut().poll(context),
            Err(error) => Poll::Ready(Err(wasmtime::format_err!(
                "cannot start the thread that times it: {error}"
            ))),
        });
        timed.await
    }

    /// Runs trusted components without ticks, and so without the ticker's thread.
    pub(crate) fn untimed<T>(&self, work: impl FnOnce() -> T) -> T {
        self.is_untimed.store(true, Relaxed);
        let output = work();
        self.is_untimed.store(false, Relaxed);
        output
    }

    pub(crate) fn pool(&self) -> Pool {
        self.pool
    }

    /// Returns the memory budget that all instances share.
    pub(crate) fn memory(&self) -> Budget {
        self.memory.clone()
    }

    /// Returns true if the workload's code is in the cache, and marks it as used.
    pub fn has(&self, digest: &str) -> bool {
        let cache = &self.cache;
        let engine = &self.engine;
        cache.cached::<Component>(engine, digest).is_some() || cache.cached::<Module>(engine, digest).is_some()
    }

    pub(crate) fn cached<C: CompiledCode>(&self, digest: &str) -> Option<C> {
        // A wake must not wait for a stalled disk, and the agent pins the code of dormant pods.
        let is_for_spares = self.linker.get().is_some();
        if is_for_spares {
            return self.cache.peek(&self.engine, digest);
        }
        self.cache.cached(&self.engine, digest)
    }

    pub(crate) fn compiled<C: CompiledCode>(&self, bytes: &[u8], digest: &str) -> Result<C, WorkloadError> {
        self.cache.get(&self.engine, bytes, digest).map_err(compile_error)
    }

    pub(crate) fn compiled_for(&self, tenant: &str, bytes: &[u8], digest: &str) -> Result<Component, WorkloadError> {
        let compiled = self.cache.get_for_tenant(&self.engine, bytes, digest, tenant);
        compiled.map_err(compile_error)
    }
}

fn compile_error(error: CompileError) -> WorkloadError {
    match error {
        CompileError::Refused(reason) => WorkloadError::Compile(reason),
        CompileError::Failed(reason) => WorkloadError::NotCompiled(reason),
    }
}

impl Settings {
    /// Creates a store for an instance that may run until `until`.
    ///
    /// # Errors
    /// If a mount cannot be opened.
    pub(crate) fn store(
        self: &Arc<Self>,
        engine: &HostEngine,
        until: Option<Instant>,
    ) -> Result<Store<Host>, WorkloadError> {
        let late = move || until.is_some_and(|until| Instant::now() >= until);
        self.store_with(engine, Egress::network(self, None), late)
    }

    /// Creates a store for an instance with the given egress. The instance is stopped once `late` returns true.
    ///
    /// # Errors
    /// If a mount cannot be opened.
    pub(crate) fn store_with(
        self: &Arc<Self>,
        engine: &HostEngine,
        way: Egress,
        late: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<Store<Host>, WorkloadError> {
        let limiter = Limiter::sharing(self.memory, engine.memory()).with_table_elements(engine.pool().table_elements);
        let mut store = Store::new(engine.engine(), Host::new(self, way, limiter)?);
        store.limiter(|host| &mut host.limiter);
        // With each tick the instance yields to others on this thread.
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(move |_| {
            Ok(if late() {
                UpdateDeadline::Interrupt
            } else {
                UpdateDeadline::Yield(1)
            })
        });
        Ok(store)
    }
}
