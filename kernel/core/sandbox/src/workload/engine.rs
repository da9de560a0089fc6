//! The engine of workloads: WASI 0.2, asynchronous calls, and a pool of instances.
use super::{error::WorkloadError, program::Program};
use crate::{
    cache::{Cache, CompiledCode, digest_of},
    compiler::{CompileError, Compiler, Purpose},
    limiter::{self, Budget},
    ticker::Ticker,
};
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
};
use wasmtime::{Config, Engine, InstanceAllocationStrategy, Module, PoolingAllocationConfig, component::Component};

/// Limit of a component's file in bytes.
const MAX_COMPONENT_BYTES: u64 = 512 << 20;

/// Limits of one component; compilers create one memory and a few tables.
const MEMORIES: u32 = 8;
const TABLES: u32 = 16;

/// Limit of an instance's table elements. Go puts every function of a program into its table.
const TABLE_ELEMENTS: usize = 500_000;

/// Bytes of Wasmtime's own data that an instance may have for each table element. A function in a table takes 32.
const BYTES_PER_ELEMENT: usize = 40;

/// Bytes of an instance's memory that are cleared and reused, which is cheaper than page faults.
const KEPT_BYTES: usize = 128 << 10;

/// Bytes of a filter's memory. The pool reserves only these, and the code checks bounds: with 4 GiB each, the filters of
/// a node would not fit into the 39 bits of address space that some kernels for arm64 have.
pub(super) const FILTER_MEMORY: usize = 64 << 20;

/// Limits of the instances at a time and of their memory. The pool reserves addresses, not memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    instances: u32,
    memory: usize,
    pub(super) table_elements: usize,
    purpose: Purpose,
}

impl Pool {
    /// For an engine that only compiles. It reserves no addresses.
    pub(crate) const NONE: Pool = Pool {
        instances: 0,
        memory: usize::MAX,
        table_elements: TABLE_ELEMENTS,
        purpose: Purpose::Workload,
    };

    /// Creates a pool for this many instances; 0 stands for 32.
    pub fn of(instances: u32) -> Self {
        Pool {
            instances: if instances == 0 { 32 } else { instances.min(1000) },
            ..Pool::NONE
        }
    }

    /// Makes this a pool for filters, and limits the linear memory of all instances together, in bytes. Tables do not
    /// count, so they get the lower limit of plugins.
    pub fn sharing(self, memory: usize) -> Self {
        Pool {
            memory,
            table_elements: limiter::TABLE_ELEMENTS,
            purpose: Purpose::Filter,
            ..self
        }
    }

    pub fn instances(self) -> usize {
        self.instances as usize
    }

    fn config(self) -> PoolingAllocationConfig {
        let (mut pool, instances) = (PoolingAllocationConfig::new(), self.instances);
        pool.total_component_instances(instances)
            .total_core_instances(instances * 32)
            .total_stacks(instances + 1)
            .total_memories(instances + MEMORIES)
            .total_tables(instances * 4 + TABLES)
            .max_memories_per_component(MEMORIES)
            .max_tables_per_component(TABLES)
            .table_elements(self.table_elements)
            .max_core_instance_size(self.table_elements * BYTES_PER_ELEMENT)
            .max_component_instance_size(self.table_elements * BYTES_PER_ELEMENT)
            .max_unused_warm_slots(instances.min(8))
            .linear_memory_keep_resident(KEPT_BYTES)
            .table_keep_resident(16 << 10);
        if self.purpose == Purpose::Filter {
            pool.max_memory_size(FILTER_MEMORY);
        }
        pool
    }
}

pub struct WorkloadEngine {
    engine: Engine,
    ticker: Ticker,
    cache: Cache,
    pool: Pool,
    memory: Budget,
}

/// Returns Wasmtime's configuration for workloads.
pub(crate) fn config(pool: Pool) -> Config {
    let mut config = Config::new();
    // Compiled components do not depend on the pool's sizes. Everything else follows from its purpose.
    if pool.instances > 0 {
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool.config()));
    }
    if pool.purpose == Purpose::Filter {
        config.memory_reservation(FILTER_MEMORY as u64).memory_may_move(false);
    }
    config.epoch_interruption(true);
    config.concurrency_support(false);
    config
}

impl WorkloadEngine {
    /// Creates an engine that compiles in this process and caches compiled workloads in `cache`.
    ///
    /// # Errors
    /// If this machine cannot run Wasmtime.
    pub fn new(cache: Option<PathBuf>, pool: Pool) -> Result<Arc<Self>, WorkloadError> {
        Self::compiled_by(Compiler::default(), cache, pool)
    }

    /// As `new`, with another compiler.
    ///
    /// # Errors
    /// As `new`.
    pub fn compiled_by(compiler: Compiler, cache: Option<PathBuf>, pool: Pool) -> Result<Arc<Self>, WorkloadError> {
        let engine = Engine::new(&config(pool)).map_err(|error| WorkloadError::Engine(format!("{error:#}")))?;
        let ticker = Ticker::start(&engine).map_err(WorkloadError::System)?;
        Ok(Arc::new(WorkloadEngine {
            engine,
            ticker,
            cache: Cache::new(cache, compiler, pool.purpose),
            pool,
            memory: Budget::of(pool.memory),
        }))
    }

    pub(crate) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(crate) fn ticker(&self) -> &Ticker {
        &self.ticker
    }

    pub(crate) fn pool(&self) -> Pool {
        self.pool
    }

    /// Returns the memory budget that all instances share.
    pub(crate) fn memory(&self) -> Budget {
        self.memory.clone()
    }

    /// Returns true if the workload's code is in the cache.
    pub fn has(&self, digest: &str) -> bool {
        self.cached::<Component>(digest).is_some() || self.cached::<Module>(digest).is_some()
    }

    fn cached<C: CompiledCode>(&self, digest: &str) -> Option<C> {
        self.cache.cached(&self.engine, digest)
    }

    /// Loads a workload from a file, whose digest may be known.
    ///
    /// # Errors
    /// If the workload cannot be run.
    pub fn load(self: &Arc<Self>, module: &Path, digest: Option<&str>) -> Result<Program, WorkloadError> {
        if let Some(component) = digest.and_then(|digest| self.cached(digest)) {
            return Program::new(self, &component);
        }
        if let Some(module) = digest.and_then(|digest| self.cached(digest)) {
            return Program::of_module(self, &module);
        }
        self.load_checked(&read(module)?, digest)
    }

    /// Loads a workload from its bytes.
    ///
    /// # Errors
    /// If the workload cannot be run.
    pub fn load_bytes(self: &Arc<Self>, bytes: &[u8]) -> Result<Program, WorkloadError> {
        self.load_checked(bytes, None)
    }

    fn load_checked(self: &Arc<Self>, bytes: &[u8], wanted: Option<&str>) -> Result<Program, WorkloadError> {
        let is_module = match bytes {
            [b'\0', b'a', b's', b'm', version @ ..] => version.starts_with(&[1, 0, 0, 0]),
            _ => return Err(WorkloadError::NotWasm),
        };
        let found = digest_of(bytes);
        if let Some(wanted) = wanted.filter(|wanted| *wanted != found) {
            return Err(WorkloadError::Digest {
                found,
                wanted: wanted.to_owned(),
            });
        }
        if is_module {
            return Program::of_module(self, &self.compiled(bytes, &found)?);
        }
        Program::new(self, &self.compiled(bytes, &found)?)
    }

    fn compiled<C: CompiledCode>(&self, bytes: &[u8], digest: &str) -> Result<C, WorkloadError> {
        let compiled = self.cache.get(&self.engine, bytes, digest);
        compiled.map_err(|error| match error {
            CompileError::Refused(reason) => WorkloadError::Compile(reason),
            CompileError::Failed(reason) => WorkloadError::NotCompiled(reason),
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, WorkloadError> {
    let file = File::open(path).map_err(WorkloadError::Read)?;
    let size = file.metadata().map_err(WorkloadError::Read)?.len();
    let mut bytes = Vec::new();
    file.take(MAX_COMPONENT_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(WorkloadError::Read)?;
    if bytes.len() as u64 > MAX_COMPONENT_BYTES {
        return Err(WorkloadError::TooLarge {
            size: size.max(MAX_COMPONENT_BYTES + 1),
            limit: MAX_COMPONENT_BYTES,
        });
    }
    Ok(bytes)
}
